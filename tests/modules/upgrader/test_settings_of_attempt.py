"""An attempt is ended by the settings under which it began, though its owner names another target by now."""

from collections.abc import Callable
from pathlib import Path

import msgspec
import pytest

from modules.upgrader.host.host import Host
from modules.upgrader.host.lock import Holder, held
from modules.upgrader.host.names import unit_key
from modules.upgrader.tool.attempts import settle
from modules.upgrader.tool.executor import UpgradeExecutor
from modules.upgrader.tool.record import Record, load_record, save_record
from modules.upgrader.tool.recovery import at_boot
from modules.upgrader.tool.reexec import request_of
from modules.upgrader.tool.request import write_request
from tests.fakes.memory_host import FILE, NEW, OLD, TREE, MemoryHost

KEY = "6b1f-0"


def settled(host: Host) -> None:
    with held(host.layout.lock, Holder()):
        settle(host)


def untold(root: Path) -> MemoryHost:
    """An upgrade of a tree whose verdict stands, and whose tool was killed before anybody was told."""
    host = MemoryHost(root, target=TREE)
    host.files.directory(host.layout.etc)
    write_request(host.files, host.layout, request_of(host.order(), host.config))
    tool = UpgradeExecutor(host, KEY, Record(order=host.order()))
    assert tool.run().ok
    assert host.layout.link
    assert host.layout.tool_link
    assert host.layout.tool_link.readlink() != host.layout.link.readlink(), "that belongs to the telling"
    return host


@pytest.mark.parametrize("end", [at_boot, settled], ids=["at boot", "by the next tool"])
def test_a_verdict_is_told_by_the_settings_of_its_attempt(
    tmp_path: Path, end: Callable[[Host], object], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("os.fsync", lambda _: None)
    host = untold(tmp_path)
    today = msgspec.structs.replace(host.config, target=FILE)
    end(Host(today, files=host.files, services=host.memory))
    record = load_record(host.layout, KEY)
    assert record
    assert record.told
    assert host.layout.report.exists()
    assert host.layout.link
    assert host.layout.tool_link
    assert host.layout.tool_link.readlink() == host.layout.link.readlink(), "tools start from what has proved itself"


def test_a_request_of_another_root_is_nobodys_settings(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A host is a directory in tests and demos; what its request says of another place is not gone by."""
    monkeypatch.setattr("os.fsync", lambda _: None)
    host = MemoryHost(tmp_path)
    elsewhere = msgspec.structs.replace(host.config, root="/")
    write_request(host.files, host.layout, request_of(host.order(), elsewhere))
    record = Record(order=host.order())
    save_record(host.files, host.layout, KEY, record)
    host.files.directory(host.layout.etc)
    settled(host)
    assert host.layout.request(unit_key("6b1f", 0)).exists()
    assert host.memory.running == NEW
    assert OLD in host.memory.starts

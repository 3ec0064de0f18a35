"""Tests that an attempt finishes with the settings it started with, even if the target has been reconfigured."""

from collections.abc import Callable
from pathlib import Path

import msgspec
import pytest

from modules.upgrader.attempt.record import Record, load_record, save_record
from modules.upgrader.attempt.request import request_of, write_request
from modules.upgrader.host.host import Host
from modules.upgrader.host.lock import Holder, take_lock
from modules.upgrader.host.names import unit_key
from modules.upgrader.keadm.attempts import executor_of, finish_interrupted
from modules.upgrader.keadm.recovery import at_boot
from tests.support.fakes.memory_host import FILE, NEW, OLD, TREE, MemoryHost

KEY = "6b1f-0"


def settled(host: Host) -> None:
    with take_lock(host.layout.lock, Holder()):
        finish_interrupted(host)


def host_with_unreported_result(root: Path) -> MemoryHost:
    """Return a host whose directory upgrade has a result, but whose keadm was killed before reporting it."""
    host = MemoryHost(root, target=TREE)
    host.files.directory(host.layout.etc)
    write_request(host.files, host.layout, request_of(host.plan(), host.config))
    tool = executor_of(host, KEY, Record(plan=host.plan()))
    assert tool.run().ok
    assert host.layout.link
    assert host.layout.tool_link
    assert host.layout.tool_link.readlink() != host.layout.link.readlink(), "that belongs to the telling"
    return host


@pytest.mark.parametrize("end", [at_boot, settled], ids=["at boot", "by the next tool"])
def test_result_is_reported_with_the_original_settings(
    tmp_path: Path, end: Callable[[Host], object], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("os.fsync", lambda _: None)
    host = host_with_unreported_result(tmp_path)
    today = msgspec.structs.replace(host.config, target=FILE)
    end(Host(today, files=host.files, services=host.memory))
    record = load_record(host.layout, KEY)
    assert record
    assert record.reported
    assert host.layout.report.exists()
    assert host.layout.link
    assert host.layout.tool_link
    assert host.layout.tool_link.readlink() == host.layout.link.readlink(), "tools start from what has proved itself"


def test_request_settings_for_another_root_are_ignored(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """In tests and demos a host is a directory, and a request must not redirect keadm to another root."""
    monkeypatch.setattr("os.fsync", lambda _: None)
    host = MemoryHost(tmp_path)
    elsewhere = msgspec.structs.replace(host.config, root="/")
    write_request(host.files, host.layout, request_of(host.plan(), elsewhere))
    record = Record(plan=host.plan())
    save_record(host.files, host.layout, KEY, record)
    host.files.directory(host.layout.etc)
    settled(host)
    assert host.layout.request(unit_key("6b1f", 0)).exists()
    assert host.memory.running == NEW
    assert OLD in host.memory.starts

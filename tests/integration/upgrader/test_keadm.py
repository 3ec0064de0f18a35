"""keadm with real executables, both working and faulty, which it identifies by inode and reported version."""

import json
import re
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest

from modules.upgrader.host.host import Host
from modules.upgrader.keadm import main
from tests.support.fakes.edge_host import NEW, OLD, EdgeHost
from tests.support.servers.standins import Variant, standin
from tests.support.tools.waiting import wait_until


@pytest.fixture
def edge(tmp_path: Path) -> Iterator[EdgeHost]:
    made = EdgeHost(tmp_path / "host", soak=0.6)
    start = ("{executable}", "--state", "{root}/var/lib/kubeedge")
    target = msgspec.structs.replace(made.config.target, format="elf", start=start)
    made.config = msgspec.structs.replace(made.config, target=target)
    made.host = Host(made.config)
    assert made.layout.database
    made.layout.database.unlink()
    made.install(standin(OLD).read_bytes())
    made.start()
    yield made
    made.end()


def upgrade(edge: EdgeHost) -> int:
    settings = edge.root / "edge.yaml"
    section = {
        "root": str(edge.root),
        "serviceManager": "process",
        "soak": "600ms",
        "stopTimeout": "1s",
        "target": {"start": edge.config.target.start},
        "images": {"layout": str(edge.images.directory), "registry": False},
    }
    settings.write_text(json.dumps({"upgrader": section}))
    return main(["upgrade", "edge", "--toVersion", NEW, "--force", "--settings", str(settings)])


def test_upgraded_program_runs_from_installed_file(edge: EdgeHost) -> None:
    program = standin(NEW)
    edge.offer(program.read_bytes())
    assert upgrade(edge) == 0
    status = edge.host.services.status(edge.host.service)
    assert edge.host.running(status) == NEW
    assert Path(f"/proc/{status.pid}/exe").read_bytes() == program.read_bytes()
    assert edge.starts() == [OLD, NEW]


@pytest.mark.parametrize(
    ("variant", "reason"),
    [
        (Variant.CRASHING, rf"{NEW} exited with code 1 after \d"),
        (Variant.DYING, rf'{NEW} exited with code 1 after [\d.]+ s: "fatal error: out of memory"'),
        (Variant.LYING, f"edgecore runs v0.0.0-lie, not {NEW}"),
    ],
)
def test_faulty_program_is_rolled_back(edge: EdgeHost, variant: Variant, reason: str) -> None:
    lives = {"lives": "300ms"} if variant is Variant.DYING else {}
    edge.offer(standin(NEW, variant, **lives).read_bytes())  # type: ignore[arg-type]
    assert upgrade(edge) == 1
    assert re.match(reason, str(edge.report()["errorMessage"]))
    assert edge.runs() == OLD
    assert edge.starts() == [OLD, NEW, OLD]


def test_running_program_replaced_on_disk_is_not_mistaken_for_new_version(edge: EdgeHost) -> None:
    """The file was replaced while the process ran, so `--version` on its path would give the wrong version."""
    edge.host.files.install(standin(NEW), edge.layout.executable)
    status = edge.host.services.status(edge.host.service)
    assert status.active
    assert not edge.host.runs_installed(status)
    wait_until(lambda: edge.host.installed() == NEW, "the new file's word")

"""keadm with the layout of a K3s agent, which runs from an unpacked copy of itself."""

import json
import os
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest

from modules.upgrader.host.host import Host
from modules.upgrader.keadm import main
from tests.support.fakes.edge_host import NEW, OLD, EdgeHost
from tests.support.servers.standins import Variant, standin
from tests.support.tools.waiting import wait_until
from tests.support.upgrader.k3s import STATE, TARGET


def k3s(version: str, variant: Variant = Variant.UNPACKING) -> bytes:
    return standin(version, variant).read_bytes()


@pytest.fixture
def edge(tmp_path: Path) -> Iterator[EdgeHost]:
    made = EdgeHost(tmp_path / "host", soak=0.6, target=msgspec.structs.replace(TARGET, database="/unused"))
    assert made.layout.database
    made.layout.database.unlink()
    made.config = msgspec.structs.replace(made.config, target=TARGET)
    made.host = Host(made.config)
    made.layout = made.host.layout
    made.install(k3s(OLD))
    made.host.services.start(made.host.service)
    try:
        wait_for_copy(made)
        yield made
    finally:
        made.host.services.stop(made.host.service)


def upgrade(edge: EdgeHost, new: bytes) -> int:
    edge.images.add(NEW, [{"/bin/k3s": new}])
    settings = edge.root / "edge.yaml"
    target = {
        "executable": TARGET.executable,
        "imagePath": TARGET.image_path,
        "runsFrom": TARGET.runs_from,
        "config": TARGET.config,
        "database": "",
        "service": TARGET.service,
        "start": TARGET.start,
    }
    section = {
        "root": str(edge.root),
        "serviceManager": "process",
        "soak": "600ms",
        "stopTimeout": "1s",
        "target": target,
        "images": {"layout": str(edge.images.directory), "registry": False},
    }
    settings.write_text(json.dumps({"upgrader": section}))
    return main(["upgrade", "edge", "--toVersion", NEW, "--force", "--settings", str(settings)])


def wait_for_copy(edge: EdgeHost) -> Path:
    """Wait until the program has unpacked itself, which is after its service is up, and return the copy's path."""
    link = Path(f"/proc/{edge.host.services.status(edge.host.service).pid}/exe")
    wait_until(lambda: STATE in os.path.realpath(link), "it runs from its copy", 10)
    return link.readlink()


def running(edge: EdgeHost) -> tuple[str, str]:
    """Return the running executable's path below the root, and the version that it reports."""
    place = str(wait_for_copy(edge)).removeprefix(str(edge.root))
    return place, edge.host.running(edge.host.services.status(edge.host.service))


def test_upgrade_is_verified_by_reported_version(edge: EdgeHost) -> None:
    assert running(edge) == (f"{STATE}/data/{OLD}/bin/k3s", OLD)
    assert upgrade(edge, k3s(NEW)) == 0
    assert running(edge) == (f"{STATE}/data/{NEW}/bin/k3s", NEW)
    assert edge.host.runs_installed(edge.host.services.status(edge.host.service))


def test_a_copy_of_the_old_version_does_not_count_as_the_new_one(edge: EdgeHost) -> None:
    """The program was replaced, but its process was not restarted."""
    edge.host.files.install(standin(NEW, Variant.UNPACKING), edge.layout.executable)
    status = edge.host.services.status(edge.host.service)
    assert edge.host.running(status) == OLD
    assert not edge.host.runs_installed(status)


def test_crashing_version_is_rolled_back(edge: EdgeHost) -> None:
    assert upgrade(edge, k3s(NEW, Variant.CRASHING)) == 1
    assert running(edge) == (f"{STATE}/data/{OLD}/bin/k3s", OLD)
    assert edge.layout.executable.read_bytes() == k3s(OLD)
    assert str(edge.report()["errorMessage"]).startswith(f"{NEW} exited with code 1")


def test_process_from_unexpected_path_is_rejected(edge: EdgeHost) -> None:
    elsewhere = msgspec.structs.replace(TARGET, runs_from=("/opt/*/bin/k3s",))
    host = Host(msgspec.structs.replace(edge.config, target=elsewhere))
    assert not host.runs_installed(host.services.status(host.service))


@pytest.mark.parametrize("is_running", [True, False])
def test_data_directory_behind_a_link(edge: EdgeHost, tmp_path: Path, is_running: bool) -> None:
    edge.host.services.stop(edge.host.service)
    (tmp_path / "disk/var/lib").mkdir(parents=True)
    link = edge.root / "var/lib/rancher"
    link.symlink_to(link.rename(tmp_path / "disk/var/lib/rancher"))
    if is_running:
        edge.host.services.start(edge.host.service)
        wait_for_copy(edge)
    assert upgrade(edge, k3s(NEW, Variant.CRASHING)) == 1
    assert edge.report()["success"], "the rollback is verified"
    assert upgrade(edge, k3s(NEW)) == 0
    assert running(edge) == (f"{tmp_path}/disk{STATE}/data/{NEW}/bin/k3s", NEW)

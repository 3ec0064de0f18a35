"""Tests the single-file keadm on a host whose /tmp is mounted noexec, where it must unpack itself elsewhere."""

from collections.abc import Iterator

import pytest

from tests.support.hosts.edge import NEW, OLD
from tests.support.hosts.forge import HostFactory
from tests.support.hosts.shipped import Bare
from tests.support.servers.images import OciLayout, installation_package
from tests.support.servers.shipped import edge_file
from tests.support.servers.standins import edgecore
from tests.support.tools.waiting import wait_until

# After a source change, the first test runs the build.
pytestmark = [pytest.mark.exhaustive, pytest.mark.timeout(900)]
IMAGES = "/var/lib/images"


@pytest.fixture
def host(forge: HostFactory) -> Iterator[Bare]:
    """Yield a booted host with EdgeCore and the single-file keadm only."""
    made = Bare(forge.machine(), edgecore(OLD))
    keadm = made.machine.path("/usr/local/bin/keadm")
    keadm.write_bytes(edge_file().read_bytes())
    keadm.chmod(0o755)
    made.owner_allows({"soak": "1s", "images": {"registry": False, "layout": IMAGES}})
    OciLayout(made.machine.path(IMAGES)).add(NEW, installation_package(edgecore(NEW)))
    made.machine.sync()
    made.machine.boot()
    yield made
    made.machine.remove()


def test_single_file_keadm_upgrades_and_rolls_back(host: Bare) -> None:
    for directory in ("/tmp", "/var/tmp"):
        host.machine.run("mount", "-t", "tmpfs", "-o", "noexec,nosuid,nodev", "tmpfs", directory)
    done = host.machine.try_run("/usr/local/bin/keadm", "upgrade", "edge", "--force", "--toVersion", NEW, timeout=120)
    assert done.returncode == 0, done.stderr + host.explain()
    assert host.running() == NEW
    done = host.machine.try_run("/usr/local/bin/keadm", "rollback", "edge", timeout=120)
    assert done.returncode == 0, done.stderr + host.explain()
    assert host.running() == OLD
    wait_until(lambda: not list(host.machine.path("/var/lib").glob(".beehive-*")), "its unpacked files are removed", 60)

"""Today's keadm undoes an upgrade of packages that a released one has made. `tests/compat` has the other shapes."""

import pytest

from tests.compat.released import WITH_KINDS, Released
from tests.support.hosts.edge import NEW, OLD
from tests.support.hosts.packages import DebHost

pytestmark = [pytest.mark.exhaustive, pytest.mark.history, pytest.mark.timeout(1200)]
SOURCE = "/opt/beehive"


@pytest.fixture
def host(forge):
    host = DebHost(forge)
    yield host
    host.machine.remove()


@pytest.mark.parametrize("release", WITH_KINDS, ids=str)
def test_upgrade_of_a_release_is_undone(host, tmp_path, release):
    machine = host.machine
    machine.binds["/opt/released"] = Released(release, tmp_path / "source").directory
    machine.boot()
    host.publish(OLD)
    host.index()
    host.install("broker", OLD)
    host.publish(NEW)
    host.index()
    machine.run("mount", "--bind", "/opt/released", SOURCE)
    code, output = host.upgrade(NEW)
    assert host.state() == {NEW}, output
    machine.run("umount", "--lazy", SOURCE)
    host.withdraw(OLD)
    host.index()

    code, output = host.keadm("rollback", "edge")

    assert code == 0, output
    assert host.state() == {OLD}

"""A power loss during a configuration update leaves a running service and a good file, on ext4 under systemd."""

from pathlib import Path

import pytest

from modules.upgrader.attempt.request import AttemptRequest, settings_of, write_request
from modules.upgrader.host.files import Files
from modules.upgrader.kinds.configuration.plan import ConfigPlan, Location
from tests.support.hosts.cuts import SOAK, is_boundary, is_settled, moments
from tests.support.hosts.database import damage
from tests.support.hosts.edge import OLD, Edge
from tests.support.servers.standins import edgecore
from tests.support.tools.waiting import wait_until

FILE = f"""edgecoreVersion: {OLD}
# This host may share the machine's ports.
modules:
  edged:
    enable: false
  deviceTwin:
    dmiSockPath: /run/old.sock
"""


class Good(Edge):
    """A host whose keadm is asked to move EdgeCore's socket."""

    socket = "/run/new.sock"

    def put_in_place(self, program: Path) -> None:
        super().put_in_place(edgecore(OLD))
        self.layout.config.write_text(FILE)

    def ask(self, new: Path, **_: str) -> None:
        config = ConfigPlan(
            fields={"modules.deviceTwin.dmiSockPath": self.socket}, location=Location(path=self.target.config)
        )
        request = AttemptRequest(
            job="tune", uid=self.uid, attempt=0, from_version=OLD, to_version=OLD, digest="",
            work="ConfigUpdate", details=config, settings=settings_of(self.config),
        )  # fmt: skip
        write_request(Files(), self.layout, request)


class Bad(Good):
    """EdgeCore exits, because it cannot create this socket."""

    socket = "/missing/new.sock"


def assert_recovers(forge, cut) -> str:
    """Boot the disk as the power loss left it, and return the socket that is in use afterwards."""
    host = cut.shape(forge.machine(cut.disk), soak=SOAK)
    try:
        host.machine.boot()
        wait_until(lambda: is_settled(host), f"the end of the attempt, cut {cut.name}", 60, seen=host.explain)
        record = host.record()
        socket = host.socket if record and cut.shape is Good else "/run/old.sock"
        assert host.layout.config.read_text() == FILE.replace("/run/old.sock", socket), (cut, host.explain())
        # EdgeCore leaves the other socket behind if it has started once before the update was resumed.
        assert host.machine.run("sh", "-c", "ls -t /run/old.sock /run/new.sock 2>/dev/null; true").split()[0] == socket
        assert not record or (record.result.ok, record.result.code) == (True, "RolledBack" * (cut.shape is Bad))
        assert not list(host.layout.config.parent.glob(".*"))
        assert not damage(host.layout.database)
        return socket
    finally:
        host.machine.remove()


def is_at_the_file(cut) -> bool:
    return cut.name.startswith("after") and "rename" in cut.name and "edgecore.yaml" in cut.name


@pytest.mark.parametrize("shape", [Good, Bad])
def test_power_loss_just_after_the_file_is_replaced(forge, shape):
    cuts = [cut for cut in moments(forge, shape.__name__, edgecore(OLD), is_at_the_file, shape) if cut.disk.exists()]
    ends = [assert_recovers(forge, cut) for cut in cuts]
    assert ends == {Good: ["/run/new.sock"], Bad: ["/run/old.sock"] * 2}[shape]


@pytest.mark.exhaustive
@pytest.mark.timeout(1500)
@pytest.mark.parametrize("shape", [Good, Bad])
def test_power_loss_around_every_write(forge, shape):
    def chosen(cut) -> bool:
        return is_boundary(cut) or "edgecore.yaml" in cut.name

    cuts = moments(forge, shape.__name__, edgecore(OLD), chosen, shape)
    assert len([assert_recovers(forge, cut) for cut in cuts if cut.disk.exists()]) > 15

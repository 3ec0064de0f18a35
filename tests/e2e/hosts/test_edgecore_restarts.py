"""keadm keeps the Pods' volumes from the EdgeCore stand-in, and does not stop one that could not start again."""

import json
import sqlite3
import uuid
from contextlib import closing

import pytest
from msgspec.structs import replace

from modules.upgrader.config import Target
from tests.support.contracts.edgecore import MISTAKES, VolumeContract, make_volume
from tests.support.hosts.edge import NEW, OLD, Edge
from tests.support.hosts.network import Network
from tests.support.servers.standins import edgecore
from tests.support.tools.waiting import wait_until

UID = "uid-of-the-till"
CONFIG = "modules:\n  edgeHub:\n    enable: false\n"
DROP_IN = "/etc/systemd/system/edgecore.service.d/fault.conf"


class EdgeWithPod(Edge):
    target = Target()

    def put_in_place(self, program):
        super().put_in_place(program)
        self.machine.network = Network()

    def begin_upgrade(self):
        self.offer(edgecore(NEW))
        self.ask(edgecore(NEW), uid=str(uuid.uuid4()))
        self.upgrade()

    def upgraded(self):
        self.begin_upgrade()
        return self.until_result(180).result

    def has_mounts(self):
        return UID in self.machine.run("cat", "/proc/1/mountinfo")

    def lists_pod(self):
        request = r"exec 3<>/dev/tcp/127.0.0.1/10350; printf 'GET /pods HTTP/1.0\r\n\r\n' >&3; cat <&3"
        return UID in self.machine.try_run("bash", "-c", request).stdout

    def run_before_start(self, command):
        self.machine.path(DROP_IN).parent.mkdir(exist_ok=True)
        self.machine.path(DROP_IN).write_text(f"[Service]\nExecStartPre={command}\n")
        self.machine.run("systemctl", "daemon-reload")


@pytest.fixture
def host(edge):
    def prepare(unbooted):
        unbooted.layout.config.write_text(CONFIG)
        pod = {"metadata": {"namespace": "shop", "name": "till", "uid": UID}, "status": {"phase": "Running"}}
        with closing(sqlite3.connect(unbooted.layout.database)) as database, database:
            database.execute("DROP TABLE IF EXISTS meta")
            database.execute("CREATE TABLE meta (key, type, value)")
            database.execute("INSERT INTO meta VALUES ('shop/pod/till', 'pod', ?)", (json.dumps(pod),))
        make_volume(unbooted.machine, UID)

    booted = edge(edgecore(NEW), old=edgecore(OLD), shape=EdgeWithPod, soak=2, prepare=prepare)
    assert booted.running() == OLD
    return booted


@pytest.fixture
def orders(host):
    """Return a file in the Pod's emptyDir, once EdgeCore's first start has replaced that volume."""
    file = host.machine.path(f"/var/lib/kubelet/pods/{UID}/volumes/kubernetes.io~empty-dir/data/orders")
    wait_until(lambda: not file.exists() and file.parent.exists(), "a plain start empties the volume", 60)
    return make_volume(host.machine, UID)


class TestStandIn(VolumeContract):
    @pytest.fixture
    def machine(self, host):
        return host.machine


def test_volume_survives_an_upgrade_in_which_keadm_is_killed(host, orders):
    host.begin_upgrade()
    wait_until(host.has_mounts, "the volume is protected", 60, seen=host.explain)
    host.machine.kill_main(host.unit)
    record = host.until_result(180)

    assert record.result.step == "Upgrade", host.explain()
    assert record.ignored_probes == ("pods",), "this host has no container runtime"
    assert orders.exists()
    assert not host.has_mounts()


def test_volume_survives_a_crash_and_a_restart_after_the_upgrade(host, orders):
    host.upgraded()
    host.machine.run("systemctl", "start", "beehive-edge")

    for command in (("kill", "--signal=KILL"), ("restart",)):
        starts = len(host.starts())
        host.machine.run("systemctl", *command, "edgecore")
        wait_until(lambda before=starts: len(host.starts()) > before, "EdgeCore starts again", 60, seen=host.explain)
        wait_until(host.lists_pod, "EdgeCore has loaded the Pod", 60, pause=0.5)
        wait_until(lambda: not host.has_mounts(), "the agent removes the mount", 120, pause=0.5, seen=host.explain)

        assert orders.exists()


def test_nothing_is_mounted_while_no_agent_could_remove_it(host, orders):
    host.upgraded()
    host.machine.run("systemctl", "stop", "beehive-edge")

    host.machine.run("systemctl", "restart", "edgecore")

    assert not host.has_mounts()


@pytest.mark.exhaustive
def test_agent_releases_the_volume_once_a_broken_edgecore_is_repaired(host, orders):
    host.run_before_start("/bin/test -e /repaired")
    assert host.upgraded().code == "RollbackFailed"
    assert host.has_mounts()

    host.machine.path("/repaired").touch()
    host.machine.run("systemctl", "restart", "edgecore", "beehive-edge")
    wait_until(lambda: not host.has_mounts(), "the agent removes the mount", 120, pause=0.5, seen=host.explain)

    assert orders.exists()


@pytest.mark.exhaustive
def test_volume_that_is_lost_all_the_same_fails_the_upgrade(host, orders):
    host.run_before_start(f"-/bin/umount /var/lib/kubelet/pods/{UID}/plugins/kubernetes.io~empty-dir")

    result = host.upgraded()

    assert result.code == "RolledBack"
    assert "deleted volumes" in result.reason


def test_unprotected_volume_refuses_an_upgrade_but_no_rollback(host, orders):
    host.machine.run("mount", "--bind", "/bin/false", "/bin/mount")

    assert "podProbe: false" in host.upgraded().reason
    assert host.starts() == [OLD]

    host.target = replace(host.target, pod_probe=False)
    assert host.upgraded().step == "Upgrade"
    host.machine.run("keadm", "rollback", "edge", timeout=180)
    assert host.running() == OLD


def test_edgecore_that_could_not_start_again_is_refused_unless_it_is_down(host):
    host.layout.config.write_text(MISTAKES["clusterDNS of type []string"])
    assert "would not start: cannot unmarshal" in host.upgraded().reason
    assert "clusterDNS" in host.machine.try_run("beehive", "edge", "doctor").stdout

    host.layout.config.write_text(CONFIG)
    host.machine.run("sh", "-c", "cp /bin/sleep /kubelet; systemd-run -p Type=exec /kubelet infinity")
    assert "would not start beside kubelet" in host.upgraded().reason
    assert host.starts() == [OLD]

    host.machine.run("systemctl", "stop", "edgecore")
    assert "a kubelet runs" in host.upgraded().reason

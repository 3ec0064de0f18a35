"""How EdgeCore and KubeEdge's keadm behave around an upgrade; the stand-ins and the real programs both pass this.

Every program runs in a network namespace without a route, and in a mount namespace with private /etc, /var, /run and
/usr/local/bin. A subclass supplies the fixture ``programs``: a function from a name and a version to an executable.
"""

import os
import shutil
import socket
import sqlite3
import subprocess
from contextlib import closing

import pytest
import yaml

from beehive.errors import RejectedError
from modules.clients.file_digests import digest_of
from modules.upgrader.config import Config, Target
from modules.upgrader.host.backups.backup import load_backup
from modules.upgrader.host.backups.backup_writer import make_backup
from modules.upgrader.host.files import Files
from modules.upgrader.host.kubernetes.edgecore_start import find_rejection
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.program import buildinfo
from modules.upgrader.host.program.keadm import is_upstream_keadm
from modules.upgrader.host.program.version_probe import version_of, version_of_running
from modules.upgrader.redaction import with_cause
from tests.support.hosts.network import Network
from tests.support.tools.waiting import wait_until

OLD, NEW = "v1.22.2", "v1.23.1"
_ENTER = """
root=$1; shift
for place in etc var run usr/local/bin; do mount --bind "$root/$place" "/$place"; done
exec "$@"
"""
# Without a container runtime or a hub, only EdgeCore's local modules can run.
_CONFIG = """apiVersion: edgecore.config.kubeedge.io/v1alpha2
kind: EdgeCore
edgecoreVersion: v1.22.2
modules:
  deviceTwin:
    dmiSockPath: /etc/kubeedge/dmi.sock
  edgeHub:
    enable: false
  edged:
    enable: false
  eventBus:
    enable: false
"""
MISTAKES = {
    "clusterDNS of type []string": "modules:\n  edged:\n    tailoredKubeletConfig:\n      clusterDNS: 192.0.2.10\n",
    "websocket.enable and quic.enable": "modules:\n  edgeHub:\n    quic:\n      enable: true\n",
}
"""Settings with which EdgeCore does not start, by a part of its error."""


class IsolatedHost:
    """A directory that KubeEdge's programs see as their host."""

    def __init__(self, root, programs):
        self.root, self.programs, self.network = root, programs, Network()
        self.layout = Layout(Config(root=str(root)))
        self.dmi = self.layout.etc / "dmi.sock"
        self._started = []
        # EdgeCore refuses to start while it sees a kubelet, and another test may be running one.
        self.environment = {"CHECK_EDGECORE_ENVIRONMENT": "false"}
        for place in ("etc/kubeedge/config", "var/lib/kubeedge", "run", "usr/local/bin"):
            (root / place).mkdir(parents=True)
        self.layout.config.write_text(_CONFIG)
        self.layout.config.chmod(0o600)
        with closing(sqlite3.connect(self.layout.database)) as database:
            database.execute("CREATE TABLE owner (value TEXT)")

    def start(self, name, version, *arguments):
        command = ["unshare", "--mount", "--propagation=private", "/bin/sh", "-euc", _ENTER, "sh", self.root]
        with (self.root / "log").open("ab") as log:
            process = self.network.call(
                subprocess.Popen,
                [*command, self.programs(name, version), *arguments],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env={"PATH": os.environ["PATH"], **self.environment},
            )
        self._started.append(process)
        return process

    def serve(self, version, *arguments):
        """Start EdgeCore and wait until this process answers on dmi.sock."""
        process = self.start("edgecore", version, *arguments)
        wait_until(lambda: self.dmi_owner() == process.pid, "EdgeCore answers on dmi.sock", 60, seen=self.log)
        return process

    def dmi_owner(self):
        directory = os.open(self.dmi.parent, os.O_PATH)  # the full path may be too long for a socket address
        try:
            with socket.socket(socket.AF_UNIX) as client:
                if client.connect_ex(f"/proc/self/fd/{directory}/{self.dmi.name}"):
                    return None
                return client.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED)
        finally:
            os.close(directory)

    def log(self):
        return (self.root / "log").read_text()

    def stop(self):
        for process in self._started:
            process.kill()
            process.wait()


class EdgeCoreContract:
    @pytest.fixture
    def host(self, tmp_path, programs):
        made = IsolatedHost(tmp_path / "host", programs)
        yield made
        made.stop()
        made.network.close()

    @pytest.mark.parametrize("version", [OLD, NEW])
    @pytest.mark.parametrize("name", ["edgecore", "keadm"])
    def test_the_version_is_in_the_build_information(self, programs, name, version):
        with programs(name, version).open("rb") as file:
            assert buildinfo.read_build_info(file.fileno()).kubeedge_version() == version
        assert is_upstream_keadm(programs(name, version)) is (name == "keadm")

    @pytest.mark.parametrize("version", [OLD, NEW])
    @pytest.mark.parametrize("name", ["edgecore", "keadm"])
    def test_without_linker_flags_the_sandbox_finds_the_version(self, host, monkeypatch, name, version):
        """A build with -trimpath also has no linker flags in its build information."""
        monkeypatch.setattr(buildinfo.BuildInfo, "kubeedge_version", lambda _: "")
        assert host.network.call(version_of, host.programs(name, version), 60) == version

    def test_the_version_flag_starts_a_second_edgecore_and_our_query_does_not(self, host):
        first = host.serve(OLD)
        assert version_of_running(first.pid, Target(), host.layout.executable, 60) == OLD
        assert host.dmi_owner() == first.pid
        second = host.start("edgecore", OLD, "--version")
        wait_until(lambda: host.dmi_owner() != first.pid, "the first loses dmi.sock", 60, seen=host.log)
        assert host.log().count(f"] Version: {OLD}") == 2
        second.kill()
        second.wait()
        assert (first.poll(), host.dmi_owner()) == (None, None)

    def test_without_its_configuration_it_exits_and_names_no_version(self, host):
        host.layout.config.unlink()
        assert host.start("edgecore", NEW, "--version").wait(60) == 1
        assert NEW not in host.log()

    def test_it_accepts_good_settings_in_the_sandbox_and_leaves_the_running_one_alone(self, host):
        running = host.serve(OLD)
        settings = f"{_CONFIG}database:\n  dataSource: /dev/null\n".encode()

        rejection = host.network.call(find_rejection, host.programs("edgecore", OLD), settings, 60)

        assert rejection is None
        assert host.dmi_owner() == running.pid

    @pytest.mark.parametrize("error", MISTAKES)
    def test_the_sandbox_and_a_failed_start_both_name_a_mistake(self, host, error):
        host.layout.config.write_text(MISTAKES[error])

        rejection = host.network.call(find_rejection, host.programs("edgecore", NEW), MISTAKES[error].encode(), 60)
        exit_code = host.start("edgecore", NEW).wait(60)

        assert error in rejection
        assert exit_code == 1
        assert error in with_cause("it exited", host.log().splitlines())

    def test_it_starts_beside_a_kubelet_only_if_it_is_told_to(self, host):
        kubelet = shutil.copy("/bin/cat", host.root / "kubelet")
        with subprocess.Popen([kubelet], stdin=subprocess.PIPE):
            host.serve(OLD)
            host.stop()
            host.environment = {}
            exit_code = host.start("edgecore", OLD).wait(60)

        assert exit_code == 1
        assert "kubelet" in with_cause("it exited", host.log().splitlines())

    def test_a_new_version_rewrites_the_configuration_and_migrates_the_database(self, host):
        host.serve(OLD)
        host.stop()
        before = digest_of(host.layout.database)
        host.serve(NEW)
        assert yaml.safe_load(host.layout.config.read_text())["edgecoreVersion"] == NEW
        wait_until(lambda: digest_of(host.layout.database) != before, "the database changes", 60, seen=host.log)

    def test_a_backup_that_keadm_overwrote_stays_usable_unless_it_is_damaged(self, host):
        layout = host.layout
        shutil.copy(host.programs("edgecore", OLD), layout.executable)
        ours = make_backup(Files(), layout, OLD)
        layout.config.write_text(f"{_CONFIG}# edited\n")
        with closing(sqlite3.connect(layout.database)) as database, database:
            database.execute("INSERT INTO owner VALUES ('newer')")
        assert host.start("keadm", OLD, "backup", "edge").wait(60) == 0, host.log()
        found = load_backup(layout, OLD)
        assert found.executable == ours.executable
        assert found.file("config").sha256 == digest_of(layout.config) != ours.file("config").sha256
        assert found.file("database").sha256 == digest_of(layout.database) != ours.file("database").sha256

        os.truncate(layout.database, 5000)  # as if copied in the middle of a write
        assert host.start("keadm", OLD, "backup", "edge").wait(60) == 0, host.log()
        with pytest.raises(RejectedError, match=r"damaged: edgecore\.db"):
            load_backup(layout, OLD)


def make_volume(machine, uid):
    """Give a Pod's directory an emptyDir with its marker, as a kubelet does, and return a file in it."""
    for place in ("plugins/kubernetes.io~empty-dir/data/ready", "volumes/kubernetes.io~empty-dir/data/orders"):
        file = machine.path(f"/var/lib/kubelet/pods/{uid}/{place}")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.touch()
    return file


class VolumeContract:
    """The order of steps on which the protection of volumes rests. `machine` is a booted host that runs EdgeCore."""

    def test_a_volume_of_an_unknown_pod_is_deleted_unless_its_marker_is_read_only(self, machine):
        machine.run("systemctl", "stop", "edgecore")
        exposed = make_volume(machine, "exposed")
        protected = make_volume(machine, "protected")
        markers = "/var/lib/kubelet/pods/protected/plugins/kubernetes.io~empty-dir"
        machine.run("mount", "-o", "bind,ro", markers, markers)

        def has_given_up():
            lines = machine.journal("-u", "edgecore").splitlines()
            return any(markers in line and "read-only file system" in line for line in lines)

        machine.run("systemctl", "start", "edgecore")
        wait_until(lambda: not exposed.exists(), "the exposed volume is deleted", 120)
        wait_until(has_given_up, "the other teardown fails", 120, pause=0.5)

        assert protected.exists()
        machine.run("umount", "--lazy", markers)
        wait_until(lambda: not protected.exists(), "the released volume is deleted", 180)

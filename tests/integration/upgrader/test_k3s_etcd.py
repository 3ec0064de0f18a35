"""A stand-in for a K3s server that runs real etcd: an older one as Kubernetes 1.33, and 3.6 as 1.34."""

import json
import shutil
import subprocess

import pytest

from beehive.config import Source, load
from modules.upgrader.attempt.hosts import Hosts
from modules.upgrader.attempt.record import all_records
from modules.upgrader.config import Config
from modules.upgrader.host.kubernetes.etcd_data import cluster_version
from modules.upgrader.keadm import main
from tests.support.servers.build import ETCD, ETCDCTL, ETCDUTL, OLD_ETCD, build
from tests.support.servers.images import OciLayout
from tests.support.servers.processes import free_ports
from tests.support.servers.store import etcdctl
from tests.support.tools.waiting import wait_until

pytestmark = [pytest.mark.timeout(900)]
OLD, NEW = "v1.33.6+k3s1", "v1.34.1+k3s1"
_K3S = """#!/bin/sh
case $1 in
--version) echo "k3s version {version} (0)"; exit;;
etcd-snapshot) mkdir -p {db}/snapshots; {ctl} snapshot save {db}/snapshots/pre-upgrade-server-$$; exit 0;;
esac
{before}
setpriv --pdeathsig KILL {etcd} --data-dir={db}/etcd --unsafe-no-fsync --log-level=error {flags} &
member=$!
trap 'kill $member; wait $member; exit 0' TERM
until {ctl} put {version} ran; do kill -0 $member || exit 1; done
{after}
wait $member
"""


class Server:
    def __init__(self, root, old):
        self.root, self.db = root, root / "var/lib/rancher/k3s/server/db"
        self.url, self._peer = (f"http://127.0.0.1:{port}" for port in free_ports(2))
        self.peers = (f"--initial-advertise-peer-urls={self._peer}", f"--initial-cluster=default={self._peer}")
        self.images = OciLayout(root / "images")
        script = f"{build(ETCDCTL)} --endpoints={self.url} get x && test ! -e {root}/unwell"
        target = {"format": "any", "runsFrom": [], "soak": "1s", "startTimeout": "20s"}
        target["probes"] = [{"name": "serves", "command": ["/bin/sh", "-c", script]}]
        section = {"root": str(root), "serviceManager": "process", "targets": {"k3s": target}}
        text = json.dumps({"upgrader": section | {"images": {"layout": str(root / "images"), "registry": False}}})
        (root / "edge.yaml").write_text(text)
        self.host = Hosts(load({"upgrader": Config}, Source(text=text))["upgrader"]).get("k3s")
        self.host.layout.executable.parent.mkdir(parents=True)
        self.host.layout.executable.write_bytes(self.program(OLD, old))
        self.host.layout.executable.chmod(0o755)

    def program(self, version, etcd, before="", after=""):
        flags = f"--listen-client-urls={self.url} --advertise-client-urls={self.url} --listen-peer-urls={self._peer}"
        values = {"db": self.db, "ctl": f"{build(ETCDCTL)} --endpoints={self.url}", "etcd": build(etcd)}
        flags = " ".join((flags, *self.peers))
        return _K3S.format(version=version, before=before, after=after, flags=flags, **values).encode()

    def start(self):
        self.host.services.start(self.host.service)
        wait_until(lambda: self.data() and self.keys(), "etcd serves", 60)

    def keys(self):
        return etcdctl((f"--endpoints={self.url}", "get", "--prefix", "v", "--keys-only")).split()

    def data(self):
        return cluster_version(self.db / "etcd/member")

    def pid(self):
        status = self.host.services.status(self.host.service)
        return status.active and status.pid

    def keadm(self, action, *words):
        return main([action, "edge", "--target", "k3s", *words, "--settings", str(self.root / "edge.yaml")])

    def upgrade(self, version=NEW, etcd=ETCD, **manner):
        self.images.add(version.replace("+", "-"), [{"/opt/k3s": self.program(version, etcd, **manner)}])
        return self.keadm("upgrade", "--toVersion", version, "--force")


@pytest.fixture
def server(tmp_path, request):
    made = Server(tmp_path, getattr(request, "param", OLD_ETCD))
    try:
        made.start()
        yield made
    finally:
        made.host.services.stop(made.host.service)


@pytest.mark.exhaustive
def test_requested_rollback_is_refused_and_the_procedure_works(server, capsys):
    assert (server.data(), server.upgrade()) == ((3, 5), 0)
    wait_until(lambda: server.data() == (3, 6), "the cluster's version rises", 60)
    pid, (snapshot,) = server.pid(), (server.db / "snapshots").iterdir()
    assert server.keadm("rollback") != 0
    assert f"--cluster-reset-restore-path={snapshot}" in capsys.readouterr().err
    assert server.upgrade(OLD, OLD_ETCD) != 0
    assert (server.pid(), server.host.installed_or_none()) == (pid, NEW)

    assert server.keadm("rollback", "--historical-version", OLD, "--for-restore") == 0
    assert (server.pid(), server.host.installed_or_none()) == (False, OLD)
    tried = subprocess.run([server.host.layout.executable, "server"], capture_output=True, text=True, check=False)
    assert "invalid downgrade" in tried.stderr, "the refusal was needed"
    shutil.rmtree(server.db / "etcd")
    restore = [build(ETCDUTL), "snapshot", "restore", snapshot, f"--data-dir={server.db}/etcd", *server.peers]
    subprocess.run(restore, check=True, capture_output=True)
    server.start()
    assert server.keys() == [OLD]


@pytest.mark.exhaustive
@pytest.mark.parametrize("crashes", [False, True])
def test_failed_server_keeps_the_program_that_can_read_its_data(server, capsys, crashes):
    crash = f"until grep -qa clusterVersion3.6 {server.db}/etcd/member/snap/db; do sleep 1; done; sleep 1; exit 1"
    assert server.upgrade(before=f"touch {server.root}/unwell", after=crash if crashes else "") != 0
    stderr = capsys.readouterr().err
    assert f"etcd's data is at 3.6, which {OLD} cannot read" in stderr
    assert str(next((server.db / "snapshots").iterdir())) in stderr
    assert server.host.installed_or_none() == NEW
    assert crashes or server.keys() == [OLD, NEW]


@pytest.mark.exhaustive
def test_server_that_fails_before_the_data_changes_is_rolled_back(server):
    assert server.upgrade(before="exit 1") == 1
    assert (server.host.installed_or_none(), server.keys()) == (OLD, [OLD])


@pytest.mark.parametrize("server", [ETCD], indirect=True)
def test_rollback_depends_on_whether_the_version_was_seen_running_on_such_data(server, capsys):
    assert (server.data(), server.upgrade(), server.keadm("rollback")) == ((3, 6), 0, 0)
    forget = f"rm -rf {server.host.layout.state}/snapshots; exit 1"
    assert server.upgrade("v1.34.2+k3s1", before=forget) != 0
    assert "etcd's data is at 3.6" in capsys.readouterr().err
    result = list(all_records(server.host.layout).values())[-1].result
    assert (result.code, "--cluster-reset" in result.log[-2]) == ("RollbackFailed", True)
    assert server.keadm("rollback", "--historical-version", OLD) != 0
    assert server.host.installed_or_none() == "v1.34.2+k3s1"
    assert server.keadm("rollback", "--historical-version", OLD, "--for-restore") == 0
    assert (server.pid(), server.host.installed_or_none()) == (False, OLD)
    database = server.db / "etcd/member/snap/db"
    for damaged in (database.read_bytes()[:8192], b"\xff" * 20000, b""):
        database.write_bytes(damaged)
        assert server.data() is None

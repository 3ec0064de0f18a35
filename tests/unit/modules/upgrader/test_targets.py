"""A host with several targets: each has its own images, backups and records, and they share the lock."""

import json
import sqlite3
from contextlib import closing

import msgspec
import pytest

from beehive.api.nodes.inventory import TargetInfo
from beehive.config import Duration
from beehive.messages.host import GetHostState, HostDescribed
from beehive.messages.uplink import CloudReached
from modules.upgrader.attempt.hosts import Hosts
from modules.upgrader.attempt.phases import Phase
from modules.upgrader.attempt.record import Record, all_records, open_records, prune_records, save_record
from modules.upgrader.config import NamedTarget
from modules.upgrader.host.lock import Holder, take_lock
from modules.upgrader.keadm import main
from modules.upgrader.versions import datastore
from tests.support.fakes.edge_host import NEW, OLD, program
from tests.support.fakes.peers import alone
from tests.support.samples.health import WELL
from tests.support.tools.waiting import wait_until
from tests.support.upgrader.driver import after_exit, done, upgrader

IMAGE = "docker.io/rancher/k3s-upgrade"
OTHER_UID = "7c2e3d45-0000-4000-8000-000000000000"
DATA, ENVIRONMENT = "var/lib/rancher/k3s", "etc/systemd/system/k3s.service.env"
IN_SNAPSHOTS = 'mkdir -p "$6/server/db/snapshots"; cd "$6/server/db/snapshots"'


def k3s(
    version,
    *,
    manner=":",
    snapshot=f'echo "$@" >> "$6/snapshots.log"; {IN_SNAPSHOTS}; echo x > pre-upgrade-a-1; exit 0',
):
    """Return a script in K3s' place, which also answers `etcd-snapshot`."""
    head, rest = program(version, manner=manner).split(b"\n", 1)
    return b"\n".join((head, f'if [ "$1" = etcd-snapshot ]; then {snapshot}; fi'.encode(), rest))


class TwoTargets:
    """A host whose default target is EdgeCore, and which also runs a K3s server."""

    def __init__(self, edge, old=None):
        self.edge, self.root = edge, edge.root
        start = ("{executable}", "server", "--log", f"{{root}}/{DATA}/none")
        entry = NamedTarget(format="any", runs_from=(), start=start, soak=Duration(0.2), start_timeout=Duration(5))
        edge.config = msgspec.structs.replace(edge.config, targets={"k3s": entry})
        self.k3s = Hosts(edge.config).get("k3s")
        for directory in (f"{DATA}/server/db", "etc/systemd/system"):
            (self.root / directory).mkdir(parents=True)
        (self.root / ENVIRONMENT).write_text("K3S_TOKEN=old\n")
        self.k3s.layout.executable.write_bytes(old or k3s(OLD))
        self.k3s.layout.executable.chmod(0o755)
        self.k3s.services.start(self.k3s.service)
        wait_until(self.starts, "the start of K3s")

    def offer(self, content):
        self.edge.images.add(NEW, [{"/opt/k3s": content, "/usr/local/bin/edgecore": program(NEW)}])

    def starts(self):
        log = self.root / DATA / "starts.log"
        return [line.split()[0] for line in log.read_text().splitlines()] if log.exists() else []

    def keadm(self, *arguments):
        settings = msgspec.json.decode(msgspec.json.encode(self.edge.config, enc_hook=Duration.formatted))
        (self.root / "edge.yaml").write_text(json.dumps({"upgrader": settings}))
        return main([*arguments, "--settings", str(self.root / "edge.yaml")])

    def upgrade(self):
        return self.keadm("upgrade", "edge", "--target", "k3s", "--toVersion", NEW, "--force")


@pytest.fixture
def host(edge):
    made = TwoTargets(edge())
    made.offer(k3s(NEW))
    return made


async def test_job_upgrades_only_its_target_and_reports_the_inventory(host):
    async with alone(upgrader(host.edge)) as peers:
        peers.publish(CloudReached(url="wss://cloud"))
        first = await peers.receive(HostDescribed)
        assert first.default_target == "edgecore"
        assert first.targets == (
            TargetInfo(name="edgecore", version=OLD, shown_by_node=True, backups=(), health=WELL),
            TargetInfo(name="k3s", version=OLD, shown_by_node=True, kubernetes=True, backups=(), health=WELL),
        )
        for step in ("Check", "BackUp", "Upgrade"):
            ended = await done(peers, step, target="k3s", image=IMAGE)
            assert ended.ok, ended
        assert [one.version for one in peers.all_of(HostDescribed)[-1].targets] == [OLD, NEW]
        await after_exit(peers)
        state = await peers.ask(GetHostState(), 30)
    assert (host.starts(), host.edge.starts()) == ([OLD, NEW], [OLD])
    assert (state.last.target, [one.version for one in state.targets]) == ("k3s", [OLD, NEW])
    assert (host.root / "etc/kubeedge/targets/k3s/backup" / OLD / "k3s").is_file()
    assert not host.edge.layout.backups.exists()
    assert not host.edge.layout.report.exists(), "EdgeCore would take it for the result of its own upgrade"


async def test_refusals_change_nothing(host):
    async with alone(upgrader(host.edge)) as peers:
        unknown = await done(peers, "Check", target="kubelet")
        assert (unknown.code, "it has edgecore, k3s" in unknown.reason) == ("NoSuchTarget", True)
        assert "upgrader.targets.k3s.allow" in (await done(peers, "Check", target="k3s")).reason
        assert "upgrader.images.allow" in (await done(peers, "Check", image=IMAGE)).reason
        with take_lock(host.edge.layout.lock, Holder(job="other", uid=OTHER_UID, step="Upgrade")):
            assert (await done(peers, "Check", target="k3s", image=IMAGE)).code == "Busy"
    assert (host.starts(), host.edge.starts()) == ([OLD], [OLD])


def test_same_versions_of_two_targets_have_separate_backups(host):
    assert host.upgrade() == 0
    assert host.keadm("upgrade", "edge", "--toVersion", NEW, "--force") == 0
    assert host.keadm("rollback", "edge", "--target", "k3s") == 0
    assert (host.starts(), host.edge.starts()) == ([OLD, NEW, OLD], [OLD, NEW])
    assert host.k3s.layout.executable.read_bytes() == k3s(OLD)
    prune_records(host.k3s.files, host.k3s.layout, 0)
    assert (len(all_records(host.k3s.layout)), len(all_records(host.edge.layout))) == (0, 1)


def test_rollback_restores_the_environment_file(host):
    host.offer(k3s(NEW, manner=f"echo K3S_TOKEN=new > {host.root / ENVIRONMENT}; exit 1"))
    assert host.upgrade() == 1
    assert (host.root / ENVIRONMENT).read_text() == "K3S_TOKEN=old\n"


def test_recovery_finds_the_target_of_an_attempt_without_its_request(host):
    assert host.upgrade() == 0
    ((key, record),) = all_records(host.k3s.layout).items()

    interrupted = Record(plan=record.plan, phase=Phase.UNDO_STOP, number=1, target="k3s", began=1.0)
    save_record(host.k3s.files, host.k3s.layout, key, interrupted)
    host.k3s.files.remove_tree(host.k3s.layout.requests)
    assert host.keadm("recover", "edge") == 0
    assert not open_records(host.edge.layout)
    assert (host.starts(), host.edge.starts()) == ([OLD, NEW, OLD], [OLD])


def test_server_with_etcd_takes_a_snapshot_first(host, capsys):
    (host.root / DATA / "server/db/etcd/member").mkdir(parents=True)
    host.offer(k3s(NEW, snapshot="exit 9"))
    assert host.upgrade() == 0
    taken = (host.root / DATA / "snapshots.log").read_text()
    assert taken == f"etcd-snapshot save --name pre-upgrade --data-dir {host.root / DATA}\n"
    assert "a snapshot of the datastore was taken" in capsys.readouterr().out


def test_failed_snapshot_prevents_the_upgrade(edge, capsys):
    host = TwoTargets(edge(), old=k3s(OLD, snapshot="echo no space left; exit 1"))
    host.offer(k3s(NEW))
    (host.root / DATA / "server/db/etcd/member").mkdir(parents=True)
    assert host.upgrade() == 1
    stderr = capsys.readouterr().err
    assert "the snapshot of the datastore failed" in stderr
    assert "no space left" in stderr
    assert "nothing was changed" in stderr
    assert host.starts() == [OLD]


@pytest.mark.parametrize("leaves", [":", ": > pre-upgrade-a-2", "echo x > pre-upgrade-a-2.part", "echo x > other-a-2"])
def test_command_that_succeeds_without_a_snapshot_prevents_the_upgrade(edge, capsys, leaves):
    host = TwoTargets(edge(), old=k3s(OLD, snapshot=f"{IN_SNAPSHOTS}; {leaves}; exit 0"))
    host.offer(k3s(NEW))
    for directory in ("etcd/member", "snapshots"):
        (host.root / DATA / "server/db" / directory).mkdir(parents=True)
    (host.root / DATA / "server/db/snapshots/pre-upgrade-a-1").write_text("of an earlier upgrade")
    assert (host.upgrade(), host.starts()) == (1, [OLD])
    assert "the snapshot of the datastore failed: no new file is in" in capsys.readouterr().err


def test_snapshot_is_found_in_the_servers_own_directory(edge, capsys):
    host = TwoTargets(edge(), old=k3s(OLD, snapshot='echo x > "$6/pre-upgrade-a-1.zip"; exit 0'))
    host.offer(k3s(NEW))
    (host.root / DATA / "server/db/etcd/member").mkdir(parents=True)
    host.k3s.layout.config.parent.mkdir(parents=True)
    host.k3s.layout.config.write_text(f"etcd-snapshot-dir: /{DATA}")
    assert host.upgrade() == 0
    assert f"{DATA}/pre-upgrade-a-1.zip" in capsys.readouterr().out


@pytest.mark.slow
def test_verified_upgrade_removes_our_snapshots_that_no_way_back_needs(edge):
    def release(version, manner=":"):
        return k3s(version, manner=manner, snapshot=f"{IN_SNAPSHOTS}; echo x > pre-upgrade-{version}-$$; exit 0")

    def upgrade(version, manner=":"):
        host.edge.images.add(version, [{"/opt/k3s": release(version, manner)}])
        code = host.keadm("upgrade", "edge", "--target", "k3s", "--toVersion", version, "--force")
        return code, sorted(path.name.split("-")[2] for path in snapshots.iterdir())

    host = TwoTargets(edge(), old=release("v1.31.1"))
    snapshots = host.root / DATA / "server/db/snapshots"
    for directory in (snapshots, host.root / DATA / "server/db/etcd/member"):
        directory.mkdir(parents=True)
    (snapshots / "pre-upgrade-admin-1").write_text("taken by hand")

    assert upgrade("v1.31.2") == (0, ["admin", "v1.31.1"])
    assert upgrade("v1.31.3", manner="exit 1") == (1, ["admin", "v1.31.1", "v1.31.2"])
    assert upgrade("v1.32.1") == (0, ["admin", "v1.31.2"])
    assert upgrade("v1.32.2") == (0, ["admin", "v1.31.2", "v1.32.1"])
    assert upgrade("v1.32.3") == (0, ["admin", "v1.31.2", "v1.32.2"])
    assert "pre-upgrade-v1.31.2" in datastore.procedure(host.k3s, "v1.31.2")[2]
    assert upgrade("v1.33.1") == (0, ["admin", "v1.32.3"])
    assert datastore.procedure(host.k3s, "v1.31.2")[2].endswith("=SNAPSHOT")


async def test_rollback_job_fails_its_check_if_etcd_could_not_start(host, monkeypatch):
    (host.root / DATA / "server/db/etcd/member").mkdir(parents=True)
    monkeypatch.setattr("modules.upgrader.versions.datastore.cluster_version", lambda _: (3, 6))
    async with alone(upgrader(host.edge)) as peers:
        for step in ("Check", "BackUp", "Upgrade"):
            assert (await done(peers, step, target="k3s", image=IMAGE)).ok
        await after_exit(peers)
        ended = await done(peers, "Check", uid=OTHER_UID, target="k3s", version=OLD, rollback=True)
    assert (ended.ok, host.starts()) == (False, [OLD, NEW])
    assert ended.reason.endswith("--for-restore and pre-upgrade-a-1")


def test_server_with_sqlite_gets_a_copy_instead(host):
    with closing(sqlite3.connect(host.root / DATA / "server/db/state.db")) as database:
        database.executescript("CREATE TABLE kine (name); INSERT INTO kine VALUES ('a')")
    assert host.upgrade() == 0
    with closing(sqlite3.connect(host.root / DATA / "server/db/snapshots/pre-upgrade-state.db")) as copy:
        assert copy.execute("SELECT name FROM kine").fetchall() == [("a",)]
    assert not (host.root / DATA / "snapshots.log").exists()


def test_server_with_an_external_datastore_says_that_it_took_none(host, capsys):
    (host.root / DATA / "server/db/etcd").mkdir()  # A server with --disable-etcd has this directory too.
    assert host.upgrade() == 0
    assert "no snapshot was taken, because the datastore is not on this host" in capsys.readouterr().out

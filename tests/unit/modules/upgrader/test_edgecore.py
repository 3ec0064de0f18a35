"""EdgeCore keeps its Pods, its settings and its place in the cluster through upgrades, rollbacks and updates."""

import contextlib
import itertools
import sqlite3
from types import SimpleNamespace

import pytest
import yaml

from beehive.api.remarks import find_warnings
from beehive.errors import RejectedError, UnavailableError
from modules.upgrader.attempt import verify
from modules.upgrader.attempt.record import all_records
from modules.upgrader.config import Config
from modules.upgrader.host.health.probes import HTTP, LEASE, ProbeSpec
from modules.upgrader.keadm.attempts import run_attempt
from modules.upgrader.versions import planning
from modules.upgrader.versions.restore import notes_on_paths
from tests.support.fakes.memory_host import NEW, OLD, Killed, MemoryHost
from tests.support.upgrader.updates import preview_of

KUBELET = "modules.edged.tailoredKubeletConfig"


@pytest.fixture(autouse=True)
def quick(monkeypatch):
    monkeypatch.setattr("os.fsync", lambda _: None)
    monkeypatch.setattr("os.sync", lambda: None)


def store(path, pod, renewed):
    """Write a database with one Pod, and with a table that is named after it, as a version's own schema would be."""
    path.unlink()
    with contextlib.closing(sqlite3.connect(path)) as database, database:
        database.execute("CREATE TABLE meta (key TEXT PRIMARY KEY, type TEXT, value TEXT)")
        database.execute(f"CREATE TABLE of_{pod} (value)")
        database.execute("INSERT INTO meta VALUES (?, 'pod', '{}')", (pod,))
        if renewed:
            database.execute("INSERT INTO meta VALUES ('kube-node-lease/lease/edge-7', 'lease', ?)", (renewed,))


def stored(host):
    query = "SELECT key FROM meta WHERE type = 'pod' UNION SELECT name FROM sqlite_master WHERE name LIKE 'of%'"
    with contextlib.closing(sqlite3.connect(host.layout.database)) as database:
        return {name for (name,) in database.execute(query)}


@pytest.fixture
def edge(tmp_path, monkeypatch):
    """Return a factory of hosts whose new version calls `on_start` with the host."""
    numbers = itertools.count()

    def make(manner="migrates", on_start=lambda host: store(host.layout.database, "new", "later")):
        host = MemoryHost(tmp_path / str(next(numbers)), f"{NEW} {manner}")
        store(host.layout.database, "old", "earlier")
        monkeypatch.setattr("tests.support.fakes.memory_host.migrate", lambda _, ran: ran == NEW and on_start(host))
        return host

    return make


def warnings(host):
    *_, record = all_records(host.layout).values()
    return find_warnings("; ".join(notes_on_paths(host.layout, record)))


def test_automatic_rollback_restores_the_schema_and_keeps_the_pods(edge):
    host = edge("crash")
    assert run_attempt(host, host.plan()).code == "RolledBack"
    assert (stored(host), warnings(host)) == ({"new", "of_old"}, [])


def test_requested_rollback_keeps_the_pods_wherever_keadm_is_killed(edge):
    for step in itertools.count(0, 3):
        host = edge()
        run_attempt(host, host.plan())
        plan = planning.rollback(host, "back", NEW, OLD)
        host.files.kill_before = len(host.files.steps) + step
        try:
            run_attempt(host, plan)
        except Killed:
            run_attempt(host, plan)
        assert (host.memory.running, stored(host)) == (OLD, {"new", "of_old"}), step
        if host.files.kill_before >= 0:
            break


@pytest.mark.parametrize(
    "damage",
    [lambda path: path.write_text("rubbish"), lambda path: store(path, "new", None), lambda path: path.unlink()],
)
def test_damaged_database_is_rewound_with_a_warning(edge, damage):
    host = edge("crash", lambda host: damage(host.layout.database))
    assert run_attempt(host, host.plan()).code == "RolledBack"
    assert stored(host) == {"old", "of_old"}
    assert "Pods" in warnings(host)[0]


def test_nothing_is_kept_of_a_version_that_never_reached_cloudcore(edge):
    host = edge("crash", lambda host: store(host.layout.database, "new", "earlier"))
    run_attempt(host, host.plan())
    assert (stored(host), warnings(host)) == ({"old", "of_old"}, [])


def test_upgrade_puts_back_the_zero_values_that_edgecore_drops(edge):
    rewritten = f"edgecoreVersion: {NEW}\nmodules: {{edgeHub: {{messageQPS: 9}}}}\n"
    host = edge(on_start=lambda host: host.layout.config.write_text(rewritten))
    host.layout.config.write_text("modules: {edgeHub: {RotateCertificates: false, messageQPS: 0, token: '', gone: 0}}")
    assert run_attempt(host, host.plan()).step == "Upgrade"
    assert yaml.safe_load(host.layout.config.read_text()) == {
        "edgecoreVersion": NEW,
        "modules": {"edgeHub": {"messageQPS": 9, "rotateCertificates": False}},
    }


@pytest.mark.parametrize(
    ("field", "refused", "accepted"),
    [
        (f"{KUBELET}.readOnlyPort", "0", "10351"),
        (f"{KUBELET}.address", "192.0.2.1", "0.0.0.0"),
        ("modules.edgeHub", "{enable:false}", "{enable:true}"),
        ("modules.edged.enable", "false", "null"),
        ("database.dataSource", "/other.db", "file:/var/lib/kubeedge/edgecore.db?_busy_timeout=9"),
    ],
)
def test_update_must_leave_edgecore_running_this_nodes_pods(tmp_path, field, refused, accepted):
    host = MemoryHost(tmp_path)
    preview_of(host, {field: accepted})
    with pytest.raises(RejectedError, match=f"{field}.*this Node's Pods"):
        preview_of(host, {field: refused})


@pytest.mark.parametrize(("kind", "outage", "passes"), [(LEASE, 45, True), (LEASE, 120, False), (HTTP, 45, False)])
def test_edgecore_gets_time_to_reconnect_during_its_soak(monkeypatch, kind, outage, passes):
    slept = []

    def probe(_):
        if 5 < sum(slept) < 5 + outage:
            raise UnavailableError("no answer")

    monkeypatch.setattr(verify, "time", SimpleNamespace(monotonic=lambda: sum(slept), sleep=slept.append))
    monkeypatch.setattr(verify, "_check", lambda *_: None)
    host = SimpleNamespace(config=Config(), prober=lambda _: probe, soak=lambda: 30)
    health = verify._Health(host, NEW, [ProbeSpec("it", kind, ())], None)
    health.wait_until_passing()
    with contextlib.nullcontext() if passes else pytest.raises(RejectedError, match="no answer"):
        health.soak()

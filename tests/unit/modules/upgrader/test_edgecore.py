"""EdgeCore keeps its Pods, its settings and its place in the cluster through upgrades, rollbacks and updates."""

import contextlib
import itertools
import json
import os
import sqlite3
from types import SimpleNamespace

import pytest
import yaml

from beehive.api.objects.remarks.text import read_remarks
from beehive.errors import RejectedError, UnavailableError
from modules.upgrader.attempt import verify
from modules.upgrader.attempt.kind import Outcome
from modules.upgrader.attempt.record import all_records
from modules.upgrader.attempt.remarks import all_remarks
from modules.upgrader.attempt.runner import KeadmRunner
from modules.upgrader.config import Config
from modules.upgrader.host.backups import covered
from modules.upgrader.host.health.probes import HTTP, LEASE, ProbeSpec
from modules.upgrader.keadm.attempts import run_attempt
from modules.upgrader.pods.desired import read_node
from modules.upgrader.versions import planning
from modules.upgrader.versions.restore import Restore
from tests.support.fakes.memory_host import NEW, OLD, Killed, MemoryHost
from tests.support.upgrader.broker import last_notes
from tests.support.upgrader.messages import find_warnings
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
    return find_warnings("; ".join(last_notes(host)))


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


def execute(host, statement, *values):
    with contextlib.closing(sqlite3.connect(host.layout.database)) as database, database:
        database.execute(statement, values)


def set_pod(host, name, phase, **metadata):
    pod = {"metadata": {"namespace": "shop", "name": name, "uid": name, **metadata}, "status": {"phase": phase}}
    execute(host, "REPLACE INTO meta VALUES (?, 'pod', ?)", name, json.dumps(pod))
    execute(host, "UPDATE meta SET value = value || '+' WHERE type = 'lease'")


@pytest.mark.parametrize(("versions", "newest"), [(("9", "10"), "null"), (("10", "9"), "default")])
def test_node_that_edgecore_has_stored_twice_is_read_from_its_newest_copy(edge, versions, newest):
    host = edge()
    for namespace, version in zip(("default", "null"), versions, strict=True):
        node = {"metadata": {"name": "edge-7", "resourceVersion": version, "labels": {"copy": namespace}}}
        execute(host, "INSERT INTO meta VALUES (?, 'node', ?)", f"{namespace}/node/edge-7", json.dumps(node))

    assert read_node(host.layout.database).metadata.labels == {"copy": newest}


def run_pod(host, name, kind="empty-dir"):
    """Give the host a running Pod, and return its volume."""
    host.layout.config.write_text("modules: {edged: {rootDirectory: /edged}}")
    set_pod(host, name, "Running")
    volume = host.layout.below(f"/edged/pods/{name}/volumes/kubernetes.io~{kind}/data")
    volume.mkdir(parents=True)
    os.utime(volume.parent, (1, 1))
    return volume


def remake(volume):
    volume.rmdir()
    volume.mkdir()


def test_status_names_the_failed_probe_and_its_error_beside_long_remarks(edge):
    host = edge("crash", lambda host: remake(volume))
    volume = run_pod(host, "agent-with-a-long-name-x")
    run_attempt(host, host.plan())
    *_, record = all_records(host.layout).values()
    note = "replaced files are in /var/lib/beehive/upgrader/replaced/rollback-2"
    runner = SimpleNamespace(host=host, step=None, _notes=lambda *_: [])
    error = "EdgeCore has not renewed its Node Lease since it started"
    cause = f"v1.23.1 did not pass probe lease within upgrader.probing.timeout (90 s): {error}"
    reason = KeadmRunner._full_reason(
        runner, Outcome(reason=cause, remarks=(*read_remarks(note), *record.remarks)), record
    )
    assert reason.startswith("v1.23.1 did not pass probe lease")
    assert f": {error}; {note}; volumes emptied, so recreate Pod shop/agent-with-a-long-name-x" in reason


def reported(host):
    """Return the warnings that are left in the job's status beside a long cause."""
    *_, record = all_records(host.layout).values()
    runner = SimpleNamespace(host=host, step=None, _notes=lambda *_: [])
    return find_warnings(
        KeadmRunner._full_reason(
            runner, Outcome(reason="cause " * 40, remarks=all_remarks(host.layout, record)), record
        )
    )


@pytest.mark.parametrize("manner", ["migrates", "crash"])
@pytest.mark.parametrize(
    ("kind", "change", "status", "expected"),
    [
        ("empty-dir", remake, {"phase": "Running"}, ["volumes emptied, so recreate Pod shop/till"]),
        ("configmap", remake, {"phase": "Running"}, ["volumes emptied, so recreate Pod shop/till"]),
        ("empty-dir", os.rmdir, {"phase": "Failed"}, ["failed since the restart: Pod shop/till"]),
        ("empty-dir", lambda volume: (volume / "file").touch(), {"phase": "Running"}, []),
        ("empty-dir", os.rmdir, {"phase": "Succeeded"}, []),
        ("empty-dir", os.rmdir, {"phase": "Failed", "deletionTimestamp": "now"}, []),
        ("csi", remake, {"phase": "Running"}, []),
    ],
)
def test_result_names_only_the_pods_that_the_restart_has_harmed(edge, manner, kind, change, status, expected):
    host = edge(manner, lambda host: (change(volume), set_pod(host, "till", **status)))
    volume = run_pod(host, "till", kind)
    run_pod(host, "unharmed")
    set_pod(host, "failed-before", "Failed")
    run_attempt(host, host.plan())
    assert reported(host) == expected


@pytest.mark.parametrize("when", ["before", "after"])
@pytest.mark.parametrize(
    "damage",
    [
        lambda host: execute(host, "ALTER TABLE meta RENAME TO objects"),
        lambda host: execute(host, "UPDATE meta SET value = '[' WHERE key = 'till'"),
        lambda host: execute(host, "UPDATE meta SET value = '{}' WHERE key = 'till'"),
        lambda host: execute(host, "UPDATE meta SET value = json_array(json(value)) WHERE key = 'till'"),
        lambda host: execute(host, "UPDATE meta SET value = json_remove(value, '$.status') WHERE key = 'till'"),
        lambda host: host.layout.database.write_text("rubbish"),
    ],
)
def test_result_says_if_the_pods_could_not_be_checked(edge, when, damage):
    host = edge(on_start=lambda host: when == "after" and damage(host))
    run_pod(host, "till")
    if when == "before":
        damage(host)
    assert run_attempt(host, host.plan()).ok
    assert reported(host) == ["Pods not checked for lost volumes: EdgeCore's database is unreadable"]


@pytest.mark.parametrize("value", ["OK", "[]", "{}", None])
def test_other_row_is_ignored_if_every_pod_on_the_disk_is_known(edge, value):
    host = edge(on_start=lambda host: (remake(volume), set_pod(host, "till", "Running")))
    volume = run_pod(host, "till")
    execute(host, "INSERT INTO meta VALUES ('shop/pod', 'pod', ?)", value)
    assert run_attempt(host, host.plan()).ok
    assert reported(host) == ["volumes emptied, so recreate Pod shop/till"]


@pytest.mark.parametrize(("actual", "expected"), [("20", []), ("25", ["device twins were rewound"])])
def test_rollback_says_if_it_rewinds_device_twins_even_beside_long_pod_names(edge, actual, expected):
    def on_start(host):
        execute(host, "UPDATE device_twin SET actual = ?", actual)
        for volume in volumes:
            remake(volume)

    host = edge("crash", on_start)
    volumes = [run_pod(host, letter * 200) for letter in "abc"]
    for table in ("device", "device_attr", "device_twin"):
        execute(host, f"CREATE TABLE {table} (id, deviceid, name, value, expected, actual)")
    execute(host, "INSERT INTO device_twin (deviceid, name, actual) VALUES ('oven', 'heat', '20')")
    run_attempt(host, host.plan())
    *of_twins, of_pods = reported(host)
    assert of_twins == expected
    assert of_pods.endswith("aaa and 2 more")


def test_database_behind_an_untrusted_symlink_is_rewound_with_a_warning(edge, monkeypatch):
    host = edge("crash")
    keep_pods = Restore._keep_pods

    def with_untrusted_link(restore):
        with monkeypatch.context() as patch:
            patch.setattr(type(covered.disk_of(host.layout)), "untrusted_link", lambda _, path: path)
            return keep_pods(restore)

    monkeypatch.setattr(Restore, "_keep_pods", with_untrusted_link)
    run_attempt(host, host.plan())
    assert stored(host) == {"old", "of_old"}
    assert "Pods" in reported(host)[0]


@pytest.mark.parametrize("cause", ["panic: no certificate", "fatal error: concurrent map writes"])
@pytest.mark.parametrize("later", [[], ["cannot open the database"]])
def test_reason_quotes_the_cause_of_go_stacks_that_end_the_log(edge, monkeypatch, cause, later):
    log = ["starting", cause, "", "goroutine 1 [running]:", *["main.run()", "\t/src/main.go:7 +0x1d"] * 200, *later]
    host = edge("crash")
    monkeypatch.setattr(host, "log_tail", lambda _, lines: log[-lines:])
    assert run_attempt(host, host.plan()).reason.endswith(f'"{later[0] if later else cause}"')


@pytest.mark.parametrize("field", ["tlsCertFile", "tlsPrivateKeyFile"])
def test_job_can_set_the_fields_of_kubeedges_main_branch(tmp_path, field):
    host = MemoryHost(tmp_path)
    host.layout.executable.write_text(f"{NEW} good")

    preview = preview_of(host, {f"modules.serviceBus.{field}": "/etc/bus.pem"})

    assert preview.restarts
    assert f"not verified: that EdgeCore {NEW} has the field modules.serviceBus.{field}" in preview.caveats

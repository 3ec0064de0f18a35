"""Every way back keeps the rows of EdgeCore's database, with the schemas that v1.22.2 and v1.23.1 really make."""

import contextlib
import itertools
import sqlite3

import pytest
from msgspec.structs import replace

from modules.upgrader.attempt.record import all_records
from modules.upgrader.keadm.attempts import run_attempt
from modules.upgrader.versions import planning
from tests.support.fakes.memory_host import NEW, OLD, Killed, MemoryHost

OLD_SCHEMA = """
CREATE TABLE device (id varchar(64) NOT NULL PRIMARY KEY, name text, description text, state text, last_online text);
CREATE TABLE device_attr (id integer NOT NULL PRIMARY KEY AUTOINCREMENT, deviceid text, name text, description text,
    value text, optional bool, attr_type text, metadata text);
CREATE TABLE device_twin (id integer NOT NULL PRIMARY KEY AUTOINCREMENT, deviceid text, name text, description text,
    expected text, actual text, expected_meta text, actual_meta text, expected_version text, actual_version text,
    optional bool, attr_type text, metadata text);
CREATE TABLE sub_topics (topic text NOT NULL PRIMARY KEY);
CREATE TABLE target_urls (url text NOT NULL PRIMARY KEY);
CREATE TABLE meta (key varchar(256) NOT NULL PRIMARY KEY, type varchar(32) NOT NULL DEFAULT '', value text);
CREATE TABLE meta_v2 (key varchar(256) NOT NULL PRIMARY KEY, groupversionresource varchar(256) NOT NULL DEFAULT '',
    namespace varchar(256) NOT NULL DEFAULT '', name varchar(256) NOT NULL DEFAULT '',
    resourceversion bigint unsigned NOT NULL DEFAULT 0, value text);
"""
MIGRATION = """
ALTER TABLE meta RENAME TO former;
CREATE TABLE meta (key varchar(256) NOT NULL PRIMARY KEY, type text, value text);
INSERT INTO meta SELECT * FROM former;
DROP TABLE former;
ALTER TABLE meta_v2 ADD group_version_resource text;
ALTER TABLE meta_v2 ADD resource_version integer;
"""
"""What v1.23.1 makes of that. It also changes declared types, to ones that SQLite treats alike."""
RENEWAL = "UPDATE meta SET value = value || '+' WHERE type = 'lease';"
QUERIES = {
    "pods": "SELECT substr(key, 13) FROM meta WHERE type = 'pod' AND value = '{}'",
    "meta_v2": "SELECT name FROM meta_v2 WHERE groupversionresource = '/v1, Resource=pods' AND resourceversion = 7",
    "device": "SELECT name FROM device",
    "device_attr": "SELECT value FROM device_attr",
    "device_twin": "SELECT actual FROM device_twin WHERE optional = 1",
    "sub_topics": "SELECT topic FROM sub_topics",
    "target_urls": "SELECT url FROM target_urls",
}
"""For each table, the names that the old version finds in it."""
SAVED, PRESENT = {"lasting", "deleted"}, {"lasting", "added"}


def adding(name, columns="groupversionresource, resourceversion"):
    return f"""
    INSERT INTO meta VALUES ('default/pod/{name}', 'pod', '{{}}'), ('default/device/{name}', 'device', '{{}}');
    INSERT INTO meta_v2 (key, namespace, name, {columns})
        VALUES ('{name}', 'default', '{name}', '/v1, Resource=pods', 7);
    INSERT INTO device (id, name) VALUES ('default/{name}', '{name}');
    INSERT INTO device_attr (deviceid, value) VALUES ('default/{name}', '{name}');
    INSERT INTO device_twin (deviceid, actual, optional) VALUES ('default/{name}', '{name}', 1);
    INSERT INTO sub_topics VALUES ('{name}');
    INSERT INTO target_urls VALUES ('{name}');
    """


WORK = f"""{MIGRATION} {RENEWAL} {adding("added", "group_version_resource, resource_version")}
DELETE FROM meta WHERE key LIKE '%deleted';
DELETE FROM meta_v2 WHERE key = 'deleted';
DELETE FROM device WHERE name = 'deleted';
DELETE FROM device_attr WHERE value = 'deleted';
DELETE FROM device_twin WHERE actual = 'deleted';
DELETE FROM sub_topics WHERE topic = 'deleted';
DELETE FROM target_urls WHERE url = 'deleted';
"""
"""What the new version does after its first start."""


def execute(host, script):
    with contextlib.closing(sqlite3.connect(host.layout.database)) as database:
        database.executescript(script)


def select(host, query):
    with contextlib.closing(sqlite3.connect(host.layout.database)) as database:
        return {value for (value,) in database.execute(query)}


def found(host):
    return {table: select(host, query) for table, query in QUERIES.items()}


def everywhere(names):
    return dict.fromkeys(QUERIES, names)


def losses(host, uid):
    (record,) = (record for record in all_records(host.layout).values() if record.plan.uid == uid)
    return {remark.code for remark in record.remarks} & {"PodsRewound", "TwinsRewound"}


@pytest.fixture
def edge(tmp_path, monkeypatch):
    """Return a factory of hosts. The new version runs the script at its first start."""
    monkeypatch.setattr("os.fsync", lambda _: None)
    monkeypatch.setattr("os.sync", lambda: None)
    numbers = itertools.count()

    def make(manner, script=WORK):
        host = MemoryHost(tmp_path / str(next(numbers)), f"{NEW} {manner}")
        host.layout.database.unlink()
        lease = "INSERT INTO meta VALUES ('kube-node-lease/lease/edge-7', 'lease', '1');"
        execute(host, f"BEGIN; {OLD_SCHEMA} {lease} {adding('lasting')} {adding('deleted')} COMMIT;")
        scripts = {NEW: script}
        monkeypatch.setattr(
            "tests.support.fakes.memory_host.migrate", lambda _, version: execute(host, scripts.pop(version, ""))
        )
        return host

    return make


def way_back(host, *, keeps_data):
    return replace(planning.rollback(host, "back", NEW, OLD), keeps_data=keeps_data)


def test_automatic_rollback_keeps_every_table_in_the_old_schema(edge):
    host = edge("crash")
    schema = select(host, "SELECT sql FROM sqlite_master")
    plan = host.plan()

    assert run_attempt(host, plan).code == "RolledBack"

    assert found(host) == everywhere(PRESENT)
    assert select(host, "SELECT sql FROM sqlite_master") == schema
    assert losses(host, plan.uid) == set()


@pytest.mark.parametrize("keeps_data", [True, False])
def test_requested_rollback_keeps_every_table_wherever_keadm_is_killed(edge, keeps_data):
    for step in itertools.count(0, 11):
        host = edge("migrates")
        run_attempt(host, host.plan())
        plan = way_back(host, keeps_data=keeps_data)
        host.files.kill_before = len(host.files.steps) + step

        with contextlib.suppress(Killed):
            run_attempt(host, plan)
        run_attempt(host, plan)

        assert (host.memory.running, found(host), losses(host, "back")) == (OLD, everywhere(PRESENT), set()), step
        if host.files.kill_before >= 0:
            break


@pytest.mark.parametrize("keeps_data", [True, False])
def test_old_version_finds_the_resource_version_that_the_new_one_has_updated(edge, keeps_data):
    update = "UPDATE meta_v2 SET group_version_resource = groupversionresource, resource_version = 9"
    host = edge("migrates", f"{WORK} {update} WHERE key = 'lasting';")
    run_attempt(host, host.plan())

    run_attempt(host, way_back(host, keeps_data=keeps_data))

    assert select(host, "SELECT resourceversion FROM meta_v2 WHERE key = 'lasting'") == {9}


@pytest.mark.parametrize("keeps_data", [True, False])
def test_revert_keeps_what_the_old_version_has_received_before_it_failed(edge, keeps_data, monkeypatch):
    host = edge("migrates")
    run_attempt(host, host.plan())
    boot = host.memory.boot

    def boot_deaf_old_version():
        boot()
        if host.memory.running == OLD:
            host.memory.serving = False
            if "late" not in found(host)["device"]:
                execute(host, RENEWAL + adding("late"))

    monkeypatch.setattr(host.memory, "boot", boot_deaf_old_version)

    run_attempt(host, way_back(host, keeps_data=keeps_data))

    assert host.memory.running == NEW
    assert found(host) == everywhere({*PRESENT, "late"})
    assert select(host, "SELECT name FROM meta_v2 WHERE resource_version = 7") == {*PRESENT, "late"}
    assert losses(host, "back") == set()


TWINS = ("device", "device_attr", "device_twin")


@pytest.mark.parametrize(
    ("damage", "differences", "expected_losses"),
    [
        ("DROP TABLE sub_topics", {"sub_topics": SAVED}, set()),
        ("DROP TABLE device", {"device": SAVED}, {"TwinsRewound"}),
        ("ALTER TABLE device_twin RENAME actual TO reported", {"device_twin": SAVED}, {"TwinsRewound"}),
        ("UPDATE device_twin SET optional = 'yes', actual = '?'", {"device_twin": {"lasting"}}, {"TwinsRewound"}),
        ("UPDATE meta_v2 SET resource_version = 'new'", {"meta_v2": {"lasting"}}, set()),
        ("UPDATE meta_v2 SET resource_version = -1", {"meta_v2": {"lasting"}}, set()),
        ("UPDATE meta SET value = x'6b387300' WHERE type = 'pod'", {"pods": {"lasting"}}, {"PodsRewound"}),
        ("UPDATE meta SET value = NULL WHERE key LIKE '%pod/lasting'", {}, {"PodsRewound"}),
        ("UPDATE meta SET type = NULL WHERE key LIKE '%pod/lasting'", {}, {"PodsRewound"}),
        (";".join(f"DELETE FROM {table}" for table in TWINS), {key: {"lasting"} for key in TWINS}, {"TwinsRewound"}),
    ],
)
def test_damaged_rows_return_to_the_backup_and_the_others_are_kept(edge, damage, differences, expected_losses):
    host = edge("crash", WORK + damage)
    plan = host.plan()

    assert run_attempt(host, plan).code == "RolledBack"

    assert found(host) == everywhere(PRESENT) | differences
    assert select(host, "SELECT key FROM meta WHERE type = 'pod' AND value IS NOT '{}'") == set()
    assert select(host, "SELECT id FROM device_twin WHERE optional IS NOT 1") == set()
    assert losses(host, plan.uid) == expected_losses


def test_restore_of_a_database_that_was_moved_away_brings_only_the_backup(edge):
    host = edge("migrates")
    run_attempt(host, host.plan())
    host.layout.database.unlink()

    run_attempt(host, way_back(host, keeps_data=False))

    assert found(host) == everywhere(SAVED)
    assert losses(host, "back") == {"PodsRewound", "TwinsRewound"}

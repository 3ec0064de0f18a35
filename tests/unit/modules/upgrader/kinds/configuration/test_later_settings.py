"""The rollback of an upgrade keeps what later configuration updates have set, or names what it has undone."""

import itertools

import pytest
from msgspec.structs import replace

from modules.upgrader.attempt.record import load_record
from modules.upgrader.attempt.remarks import ON_SETTINGS
from modules.upgrader.host.services.service import Status
from modules.upgrader.keadm import dry_run
from modules.upgrader.keadm.attempts import run_attempt
from modules.upgrader.versions import planning
from tests.support.fakes.memory_host import FILE, K3S, NEW, OLD, Killed, MemoryHost
from tests.support.upgrader.migrations import migrating
from tests.support.upgrader.updates import run_update

TARGETS = {
    "file": (FILE, "modules.edgeHub.projectID"),
    "drop-in": (replace(K3S, config_fields=("*",)), "node-name"),
    "saved drop-in": (replace(K3S, config_fields=("*",), files=(f"{K3S.config}.d/*",)), "node-name"),
}
NOTES = {"good": "kept later settings", "modern": "undid later settings, because the rollback failed with them"}


@pytest.fixture(autouse=True)
def quick(monkeypatch):
    monkeypatch.setattr("os.fsync", lambda _: None)


def settings(host):
    return "".join(path.read_text() for path in sorted(host.layout.config.parent.rglob("*.yaml")))


def upgraded_and_updated(root, kind, value):
    """Return a host whose old version exits if its files say `modern`, and the plan of its rollback."""
    target, field = TARGETS[kind]
    host = MemoryHost(root, target=target)
    boot = host.memory.boot

    def read_and_boot():
        boot()
        if host.installed() == OLD and "modern" in settings(host):
            host.memory.running, host.memory._last = "", Status(exit_code=1)

    host.memory.boot = read_and_boot
    assert not run_update(host, {field: "first"}, "first")[0].code
    with migrating(lambda: host.layout.config.write_text(f"migrated: 1\n{host.layout.config.read_text()}")):
        assert not run_attempt(host, host.plan()).code
    assert not run_update(host, {field: value})[0].code
    return host, planning.rollback(host, "back", NEW, OLD)


def assert_rolled_back(host, kind, value):
    record = load_record(host.layout, "back-0")
    assert (record.result.ok, record.result.reason, host.memory.running) == (True, "", OLD)
    assert settings(host).split()[-1] == ("good" if value == "good" else "first")
    assert "migrated" not in settings(host)
    assert "; ".join(map(str, record.remarks_with(*ON_SETTINGS))) == f"{NOTES[value]}: {TARGETS[kind][1]}"


@pytest.mark.parametrize("value", NOTES)
@pytest.mark.parametrize("kind", TARGETS)
def test_fields_are_kept_if_the_old_version_starts_with_them(tmp_path, kind, value):
    host, plan = upgraded_and_updated(tmp_path, kind, value)
    assert f"if {OLD} works with it: {TARGETS[kind][1]}" in "\n".join(dry_run.rollback(host, OLD))
    run_attempt(host, plan)
    assert_rolled_back(host, kind, value)


@pytest.mark.parametrize("kind", TARGETS)
def test_rollback_that_fails_either_way_leaves_the_fields(tmp_path, kind):
    host, plan = upgraded_and_updated(tmp_path, kind, "good")
    before, host.memory.in_vain = settings(host), [OLD, OLD]
    run_attempt(host, plan)
    assert (host.memory.running, settings(host)) == (NEW, before)
    assert not load_record(host.layout, "back-0").remarks_with(*ON_SETTINGS)


@pytest.mark.exhaustive
@pytest.mark.timeout(900)
@pytest.mark.parametrize(("kind", "value"), [("file", "good"), ("drop-in", "modern")])
def test_keadm_may_be_killed_at_any_step(tmp_path, kind, value):
    for step in itertools.count():
        host, plan = upgraded_and_updated(tmp_path / str(step), kind, value)
        host.disk.kill_before = len(host.disk.steps) + step
        try:
            run_attempt(host, plan)
        except Killed:
            run_attempt(host, plan)
            assert_rolled_back(host, kind, value)
        else:
            break
    assert step > 30

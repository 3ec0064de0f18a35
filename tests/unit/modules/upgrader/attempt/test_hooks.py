"""keadm runs a target's hooks, which are real commands here, and reboots an in-memory host."""

import time
from pathlib import Path
from unittest import mock

import pytest
from msgspec.structs import replace

from beehive import config as configuration
from beehive.config import Duration
from beehive.errors import ConfigError, UnavailableError
from modules.upgrader.agent.inventory import Describer
from modules.upgrader.attempt.deferral import DeferredError
from modules.upgrader.attempt.hosts import Hosts
from modules.upgrader.attempt.record import Record, all_records, load_record
from modules.upgrader.config import Config, Hook, Hooks, NamedTarget, from_json, to_json
from modules.upgrader.versions import planning
from tests.support.fakes.memory_host import FILE, KUBELET, NEW, OLD, MemoryHost
from tests.support.upgrader.booting import KEY, reboot_job, run

POINTS = ("before_stop", "after_install", "after_start", "after_rollback")
NOTE = 'echo "$UPGRADE_HOOK $(cut -d" " -f1 {executable})" >> {root}/ran'


@pytest.fixture(autouse=True)
def quick(monkeypatch, caplog):
    monkeypatch.setattr("os.fsync", lambda _: None)
    monkeypatch.setattr("os.sync", lambda: None)
    caplog.set_level("CRITICAL", logger="beehive.tool")


def shell(script, timeout=60):
    return Hook(run=("sh", "-c", script), timeout=Duration(timeout))


def hooked(root, new=f"{NEW} good", target=FILE, reboot="Never", **scripts):
    """Return a host whose hooks note their point and the installed version, and then run the given script."""
    hooks = Hooks(**{point: (shell(f"{NOTE}; {scripts.get(point, ':')}"),) for point in POINTS})
    return MemoryHost(root, new, target=replace(target, hooks=hooks, reboot=reboot))


def ran(host):
    path = host.layout.root / "ran"
    return path.read_text().splitlines() if path.exists() else []


@pytest.mark.parametrize("target", [FILE, KUBELET], ids=["stopped", "replaced while it runs"])
def test_hooks_surround_an_upgrade(tmp_path, target):
    host = hooked(tmp_path, target=target)
    assert run(host).step == "Upgrade"
    assert ran(host) == [f"beforeStop {OLD}", f"afterInstall {NEW}", f"afterStart {NEW}"]
    assert host.memory.starts == [OLD, NEW]


def test_hook_gets_the_attempt_in_its_environment_and_text_stays_text(tmp_path):
    show = Hook(run=("sh", "-c", 'env | grep ^UPGRADE_ | sort > {root}/env; echo "$0" >> {root}/env', "{version}; $x"))
    host = MemoryHost(tmp_path, target=replace(FILE, hooks=Hooks(before_stop=(show,))))
    run(host)
    assert (tmp_path / "env").read_text().splitlines() == [
        "UPGRADE_ACTION=Upgrade", "UPGRADE_ATTEMPT=0", f"UPGRADE_FROM_VERSION={OLD}", "UPGRADE_HOOK=beforeStop",
        "UPGRADE_JOB=north", "UPGRADE_TARGET=edgecore", f"UPGRADE_TO_VERSION={NEW}", f"{NEW}; $x",
    ]  # fmt: skip


def test_failed_before_stop_touches_nothing_and_shows_its_output_without_secrets(tmp_path):
    host = hooked(tmp_path, before_stop="echo password=hunter2hunter2; echo the arm is moving >&2; exit 4")
    result = run(host)
    assert (result.code, result.to_version) == ("HookFailed", OLD)
    assert result.reason == 'beforeStop hook sh exited with code 4: "the arm is moving"; nothing was changed'
    assert result.log[-1] == "beforeStop: the arm is moving"
    assert "hunter2" not in host.layout.record(KEY).read_text()
    assert (ran(host), host.memory.starts) == ([f"beforeStop {OLD}"], [OLD])


@pytest.mark.parametrize(
    ("hook", "message"),
    [(shell("sleep 60", timeout=0.1), "timed out after 0.1 s"), (Hook(run=("/no/park",)), "/no/park cannot be run")],
)
def test_hook_that_hangs_or_is_missing_fails(tmp_path, hook, message):
    result = run(MemoryHost(tmp_path, target=replace(FILE, hooks=Hooks(before_stop=(hook,)))))
    assert (result.code, message in result.reason) == ("HookFailed", True)


def test_deferred_attempt_leaves_no_record_and_begins_again(tmp_path):
    host = hooked(tmp_path, before_stop="test -e {root}/idle || { echo shift ends at six; exit 75; }")
    with pytest.raises(DeferredError) as deferred:
        run(host)
    assert deferred.value.line == "shift ends at six"
    assert (all_records(host.layout), host.layout.report.exists(), host.memory.starts) == ({}, False, [OLD])
    (tmp_path / "idle").touch()
    assert run(host).step == "Upgrade"


def test_what_an_earlier_hook_prepared_is_reversed_if_a_later_one_defers(tmp_path):
    hooks = Hooks(before_stop=(shell(NOTE), shell("exit 75")), after_rollback=(shell(NOTE),))
    host = MemoryHost(tmp_path, target=replace(FILE, hooks=hooks))
    with pytest.raises(DeferredError):
        run(host)
    assert ran(host) == [f"beforeStop {OLD}", f"afterRollback {OLD}"]


def test_failed_migration_is_rolled_back_with_its_data(tmp_path):
    host = hooked(
        tmp_path, after_install="echo half > {root}/var/lib/kubeedge/edgecore.db; echo no such table; exit 75"
    )
    result = run(host)
    assert (result.code, "afterInstall: no such table" in result.log) == ("RolledBack", True)
    assert host.layout.database.read_text() == "data of the owner"
    assert ran(host) == [f"beforeStop {OLD}", f"afterInstall {NEW}", f"afterRollback {OLD}"]
    assert host.memory.starts == [OLD, OLD]


def test_failed_after_start_prepares_for_the_stop_again(tmp_path):
    host = hooked(tmp_path, after_start="exit 1", before_stop=f"grep -q {OLD} {{executable}}")
    assert run(host).code == "RolledBack"
    assert ran(host)[2:] == [f"afterStart {NEW}", f"beforeStop {NEW}", f"afterRollback {OLD}"]


def test_failed_after_rollback_is_reported_with_its_command(tmp_path):
    hooks = Hooks(after_rollback=(Hook(run=("false", "a b")),))
    host = MemoryHost(tmp_path, f"{NEW} crash", target=replace(FILE, hooks=hooks))
    result = run(host)
    assert (result.code, host.memory.running) == ("RollbackFailed", OLD)
    assert result.reason.endswith("to fix: false with its arguments in upgrader.target.hooks.afterRollback")


@pytest.mark.parametrize("is_down", [False, True])
def test_hook_prevents_a_requested_rollback_only_of_a_healthy_service(tmp_path, is_down):
    host = hooked(tmp_path, before_stop=f"grep -q {OLD} {{executable}}")
    run(host)
    host.memory.running = "" if is_down else NEW
    result = run(host, Record(plan=planning.rollback(host, "77", NEW, OLD)), "77-0")
    expected = ("RolledBack", OLD) if is_down else ("HookFailed", NEW)
    assert (result.code, result.to_version) == expected
    assert host.memory.running == result.to_version


@pytest.mark.parametrize(("new", "reboot"), [("good", "Never"), ("crash", "Always")])
def test_power_cut_at_any_step_never_starts_a_version_without_its_migration(tmp_path, new, reboot):
    for step in range(0, 1000, 2):
        host = hooked(tmp_path / str(step), f"{NEW} {new}", reboot=reboot)
        host.files.directory(host.layout.etc)
        host.disk.kill_before = len(host.disk.steps) + step
        started = host.memory.boot

        def start(host=host, started=started):
            assert host.installed() == OLD or f"afterInstall {NEW}" in ran(host)
            started()

        host.memory.boot = start
        result = run(host)
        last = f"afterStart {NEW}" if new == "good" else f"afterRollback {OLD}"
        assert (result.ok, ran(host)[-1], host.memory.running) == (True, last, last.split()[1]), step
        assert host.memory.reboots <= 2 * (reboot == "Always")
        if len(host.disk.steps) < step:
            break
    assert 40 < step < 900


@pytest.mark.parametrize(
    ("reboot", "new", "hook", "reboots_made", "runs"),
    [
        ("Always", "good", ":", 1, NEW),
        ("Always", "crash", ":", 2, OLD),
        ("Always", "good", "exit 1", 0, OLD),
        ("IfRequired", "good", ":", 0, NEW),
        ("IfRequired", "good", "mkdir {root}/run; touch {root}/run/reboot-required", 1, NEW),
        ("Never", "good", "mkdir {root}/run; touch {root}/run/reboot-required", 0, NEW),
    ],
)
def test_host_reboots_at_most_once_each_way(tmp_path, reboot, new, hook, reboots_made, runs):
    host = hooked(tmp_path, f"{NEW} {new}", reboot=reboot, after_install=hook)
    assert run(host).ok
    assert (host.memory.reboots, host.memory.running) == (reboots_made, runs)


def test_reboot_that_does_not_happen_is_no_success(tmp_path):
    host = hooked(tmp_path, reboot="Always")
    host.config, host.memory.reboot = replace(host.config, reboot_timeout=Duration(0.01)), lambda: None
    result = run(host)
    assert (result.code, host.memory.running) == ("RolledBack", OLD)
    assert "did not go down" in result.reason


@pytest.mark.parametrize("name", ["needs-restarting", "dnf"])
@pytest.mark.parametrize(
    ("script", "pending"),
    [("echo Reboot is required to fully utilize these updates.; exit 1", True), ("exit 1", None), ("exit 0", False)],
)
def test_needs_restarting_is_asked_and_its_failure_is_never_a_no(tmp_path, name, script, pending):
    host = hooked(tmp_path, reboot="IfRequired")
    for place in (f"usr/bin/{name}", "var/lib/rpm/Packages"):
        (tmp_path / place).parent.mkdir(parents=True)
        (tmp_path / place).touch(0o755)
    (tmp_path / "usr/bin" / name).write_text(f"#!/bin/sh\n{script}\n")
    described = Describer(Hosts(host.config, host)).describe()
    assert (described.reboot_pending, described.reboot_unknown) == (pending is True, pending is None)
    assert (run(host).ok, host.memory.reboots) == (True, int(pending is not False))


def test_false_request_for_a_reboot_expires_and_the_next_one_has_its_time(tmp_path, monkeypatch):
    host, program = hooked(tmp_path), tmp_path / "usr/bin/needs-restarting"
    program.parent.mkdir(parents=True)
    program.touch(0o755)
    describer = Describer(Hosts(host.config, host))

    def an_hour_later(script):
        program.write_text(f"#!/bin/sh\n{script}\n")
        clock = time.monotonic
        monkeypatch.setattr(time, "monotonic", lambda: clock() + 3600)
        described = describer.describe()
        return described.reboot_pending, described.reboot_asked_at > 0

    yes = "echo Reboot is required; exit 1"
    answers = [an_hour_later(script) for script in (yes, "exit 2", yes, "exit 0", yes)]
    assert answers == [(True, False), (False, False), (True, False), (False, False), (True, True)]


def test_reboot_job_runs_the_hooks_and_is_no_upgrade(tmp_path):
    host = hooked(tmp_path)
    assert reboot_job(host).step == "Upgrade"
    assert reboot_job(host).ok
    assert (host.memory.reboots, ran(host)) == (1, [f"beforeStop {OLD}", f"afterStart {OLD}"])
    assert (all_records(host.layout), host.layout.report.exists()) == ({}, False)


def test_reboot_job_names_a_target_that_it_did_not_verify(tmp_path):
    host = hooked(tmp_path)
    host.services.stop(host.service)
    result = reboot_job(host)
    assert (result.ok, result.reason) == (True, "did not verify targets that were not healthy before: edgecore")


def test_reboot_job_names_a_probe_that_already_failed(tmp_path):
    host = hooked(tmp_path)
    host.memory.serving = False
    result = reboot_job(host)
    assert (result.ok, result.reason) == (True, "ignored probes that already failed before: edgecore/healthz")


def test_target_with_a_failing_probe_must_still_run_after_the_reboot(tmp_path):
    host = hooked(tmp_path)
    host.config = replace(host.config, start_timeout=Duration(0.01))
    host.memory.serving = False
    host.memory.in_vain = [OLD]
    assert reboot_job(host).code == "RebootFailed"


def test_reboot_job_does_not_take_an_unknown_status_for_a_stopped_target(tmp_path):
    host = hooked(tmp_path)
    host.memory.status = mock.Mock(side_effect=UnavailableError("systemctl show timed out"))
    assert (reboot_job(host).code, host.memory.reboots, ran(host)) == ("RebootFailed", 0, [])


def test_reboot_job_fails_if_a_target_does_not_return(tmp_path):
    host = hooked(tmp_path)
    host.config = replace(host.config, start_timeout=Duration(0.01))
    host.memory.in_vain = [OLD]
    result = reboot_job(host)
    assert (result.code, result.reason) == ("RebootFailed", "edgecore was healthy before the reboot and is not now")
    assert host.memory.reboots == 1


@pytest.mark.parametrize(("attempt", "code"), [(run, "RolledBack"), (reboot_job, "RebootFailed")])
def test_boot_id_that_never_changes_causes_no_loop(tmp_path, attempt, code):
    host = hooked(tmp_path, reboot="Always")
    host.boot = lambda: "the same"
    result = attempt(host)
    assert (result.code, host.memory.reboots, ran(host)[-1]) == (code, 1, f"afterRollback {OLD}")
    assert "the boot ID has not changed" in result.reason


def test_hook_defers_or_prevents_a_reboot_job(tmp_path):
    host = hooked(tmp_path, before_stop="exit $(cat {root}/code)")
    (tmp_path / "code").write_text("75")
    with pytest.raises(DeferredError):
        reboot_job(host)
    (tmp_path / "code").write_text("1")
    assert (reboot_job(host).code, host.memory.reboots) == ("HookFailed", 0)


@pytest.mark.parametrize("attempt", [run, reboot_job])
def test_inhibitor_defers_before_any_hook_runs(tmp_path, attempt):
    host = hooked(tmp_path, reboot="Always")
    (tmp_path / "inhibitors").write_text("a flash")
    with pytest.raises(DeferredError, match="a flash"):
        attempt(host)
    assert (ran(host), load_record(host.layout, KEY), host.memory.starts) == ([], None, [OLD])
    (tmp_path / "inhibitors").unlink()
    assert (attempt(host).step, host.memory.reboots) == ("Upgrade", 1)


def test_inhibitor_does_not_defer_an_upgrade_that_needs_no_reboot(tmp_path):
    host = hooked(tmp_path, reboot="IfRequired")
    (tmp_path / "inhibitors").write_text("a flash")
    assert run(host).step == "Upgrade"


def test_inhibitor_that_comes_during_the_hooks_defers_a_reboot_job_and_reverses_them(tmp_path):
    host = hooked(tmp_path, before_stop="echo a flash > {root}/inhibitors")
    with pytest.raises(DeferredError, match="a flash"):
        reboot_job(host)
    assert (ran(host), host.memory.reboots) == ([f"beforeStop {OLD}", f"afterRollback {OLD}"], 0)


@pytest.mark.parametrize(
    ("point", "hook_code", "code", "reboots_made"),
    [("after_install", 0, "RolledBack", 0), ("after_start", 1, "RollbackFailed", 1)],
)
def test_inhibitor_that_outlasts_the_wait_is_never_overridden(tmp_path, point, hook_code, code, reboots_made):
    host = hooked(tmp_path, reboot="Always", **{point: f"echo a flash > {{root}}/inhibitors; exit {hook_code}"})
    host.config = replace(host.config, reboot_timeout=Duration(0.03))
    result = run(host)
    assert (result.code, host.memory.reboots, host.memory.running) == (code, reboots_made, OLD)
    assert "not rebooted within 0 s: a flash" in result.reason


def test_settings_reach_keadm():
    hooks = Hooks(before_stop=(Hook(run=("park",), timeout=Duration(120)),))
    config = Config(
        targets={"kubelet": NamedTarget(hooks=hooks, reboot="IfRequired", ignore_preflight_errors=("Swap",))}
    )
    assert from_json(to_json(config)) == config


@pytest.mark.parametrize(
    ("hooks", "message"),
    [
        ({"beforeStop": [{"run": []}]}, "beforeStop hook 1 has no command"),
        ({"beforStop": [{"run": ["park"]}]}, "beforStop"),
        ({"afterStart": [{"run": "resume --all"}]}, "run"),
    ],
)
def test_bad_hook_is_refused(tmp_path: Path, hooks, message):
    path = tmp_path / "edge.yaml"
    path.write_text(str({"upgrader": {"targets": {"kubelet": {"hooks": hooks}}}}))
    with pytest.raises(ConfigError, match=message):
        configuration.load({"upgrader": Config}, configuration.read_source(path))

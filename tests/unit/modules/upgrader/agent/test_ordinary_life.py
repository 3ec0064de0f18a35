"""The agent's health monitor on a model of systemd: restarts by design, boots, shutdowns and other changes."""

import json
import signal

import pytest

from modules.upgrader.host.services.run_ends import read_ends
from tests.support.upgrader.ordinary_life import ALWAYS, CASES
from tests.support.year.machine import Machine


@pytest.fixture
def machine(tmp_path):
    return Machine(tmp_path)


@pytest.mark.parametrize("is_observed", [True, False], ids=["each step is observed", "all between two observations"])
@pytest.mark.parametrize("case", CASES.values(), ids=CASES)
def test_end_of_a_run(machine, case, is_observed):
    unit = machine.unit
    for step in case.steps:
        if step.startswith("exit"):
            unit.exit(int(step.split()[1]), restarts=ALWAYS in case.unit)
        elif step.startswith("SIG"):
            unit.die_of(signal.Signals[step], restarts=ALWAYS in case.unit)
        elif step == "hang":
            unit.kill_after_stop_timeout()
        elif step == "time limit":
            unit.reach_time_limit()
        else:
            unit.request_stop(case.kill_signal)
        machine.now += 1
        if is_observed:
            machine.wait(15)
        if unit.awaits_restart or step in ("restart", "hang"):
            unit.run()
    health = machine.wait(900)
    assert tuple(end.cause.value for end in unit.ends(machine.service._host.service)) == case.causes
    assert (health.state, bool(health.failure)) == (case.state, bool(case.failure))
    assert health.failure.startswith(case.failure)
    counted = machine.ask().counts.since
    assert (counted.exits, counted.restarts) == case.interruptions


def test_service_that_exits_every_hour_by_design_never_fails(machine):
    for _ in range(5):
        machine.unit.exit(0)
        machine.unit.run()
        health = machine.wait(3600)
    assert (health.state, health.failure) == ("Healthy", "")


def test_restart_that_the_journal_does_not_explain_is_a_failure(machine):
    machine.unit.exit(0)
    machine.unit.run()
    machine.unit._journal.clear()
    assert machine.wait(60).failure == "exited, and was restarted"


@pytest.mark.parametrize("is_clean", [True, False])
def test_first_start_after_a_boot_may_fail_but_a_later_crash_counts(machine, is_clean):
    machine.reboot(is_clean=is_clean)
    machine.unit.exit(1)
    health = machine.wait(15)
    assert (health.state, health.host) == ("Unknown", "Recovering" if is_clean else "UncleanBoot")
    machine.unit.run()
    health = machine.wait(300)
    assert (health.state, health.failure, health.host) == ("Healthy", "", "Up")
    machine.service.start_agent()
    assert machine.wait(300).failure == "", "a restarted agent does not count it either"
    machine.unit.exit(1)
    assert machine.wait(15).failure == "exited with code 1"


@pytest.mark.parametrize("way", ["is never started", "stays down", "keeps crashing"])
def test_target_that_does_not_recover_from_a_boot_has_failed(machine, way):
    machine.reboot(starts=way != "is never started")
    failures = []
    for _ in range(10):
        if machine.unit.is_running:
            machine.unit.exit(1, restarts=way == "keeps crashing")
        if machine.unit.awaits_restart:
            machine.unit.run()
        failures.append(bool(machine.wait(15).failure))
    assert (any(failures[:6]), failures[-1]) == (False, True)


@pytest.mark.parametrize("recovers", [True, False])
def test_change_of_another_target_gives_this_one_time_to_recover(machine, recovers):
    machine.unit.exit(1)
    machine.service.record_change("v1.0.0", "v2.0.0", target="runtime")
    assert machine.wait(30).host == "Recovering"
    if recovers:
        machine.unit.run()
    expected = "" if recovers else "did not recover within 90 s of another change on the host: exited with code 1"
    assert machine.wait(300).failure == expected


@pytest.mark.parametrize("recovers", [True, False])
def test_reboot_job_is_a_failure_only_if_the_target_does_not_recover(machine, recovers):
    machine.service.observe(is_changing=True)
    machine.reboot()
    machine.unit.exit(1)
    machine.now += 60
    assert machine.service.observe(is_changing=True).host == "Recovering"
    machine.service.record_change("", "", work="Reboot")
    machine.wait(60)
    if recovers:
        machine.unit.run()
    health = machine.wait(300)
    assert (health.is_working, health.failure.startswith("did not recover within 90 s")) == (recovers, not recovers)


def test_own_change_gives_a_target_no_such_time(machine):
    machine.service.record_change("v1.1.0", "v1.2.0")
    machine.wait(15)
    machine.unit.exit(1)
    assert machine.wait(15).failure == "exited with code 1"


def test_crash_during_a_shutdown_is_no_failure(machine):
    machine.unit.is_host_stopping = True
    machine.unit.exit(1, restarts=False)
    assert machine.wait(15).failure == ""


@pytest.mark.parametrize("is_clean", [True, False])
def test_crash_counts_although_a_boot_follows_before_the_next_observation(machine, is_clean):
    machine.unit.exit(3)
    machine.reboot(is_clean=is_clean)
    if is_clean:
        machine.unit._earlier_journal.clear()
    assert machine.wait(300).failure.startswith("exited with code 3")
    assert machine.ask().counts.failures == 1


def test_failed_first_start_stays_excused_after_the_next_boot(machine):
    for seconds in (15, 300, 300):
        machine.reboot(is_clean=False)
        machine.unit.exit(1)
        machine.unit.run()
        assert machine.wait(seconds).failure == ""


@pytest.mark.parametrize("is_clean", [True, False])
def test_repeated_boots_are_counted_and_are_no_failure(machine, is_clean):
    for _ in range(3):
        machine.reboot(is_clean=is_clean)
        assert machine.wait(600).failure == ""
    since = machine.ask().counts.since
    assert (since.shutdowns, since.unclean_boots, since.restarts) == ((3, 0, 0) if is_clean else (0, 3, 0))


@pytest.mark.parametrize("event", ["nothing", "boot", "new session", "planned restart", "other change", "shutdown"])
def test_answer_says_since_when_nothing_has_disturbed_the_host(machine, event):
    before = machine.now
    if event == "boot":
        machine.reboot()
    elif event == "new session":
        machine.service.monitor.note_session()
    elif event == "planned restart":
        machine.unit.reach_time_limit()
        machine.unit.run()
    elif event == "other change":
        machine.service.record_change("v1.0.0", "v2.0.0", target="runtime")
    machine.unit.is_host_stopping = event == "shutdown"
    machine.wait(300)
    assert (machine.ask().steady_since >= before) is (event != "nothing")


def test_journal_lines_that_are_not_understood_are_left_out():
    entry = {"MESSAGE": "a.service: Succeeded.", "INVOCATION_ID": "1", "__MONOTONIC_TIMESTAMP": "2000000"}
    lines = ["{", json.dumps(entry | {"MESSAGE": [1, 2]}), json.dumps({"MESSAGE": "Stopping"}), json.dumps(entry)]
    assert [(end.run, end.cause.value, end.at) for end in read_ends("a.service", lines)] == [("1", "exited", 2.0)]

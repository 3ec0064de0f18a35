"""A release fails only on evidence against it. Each rule is tested with ordinary life and with a bad release."""

from itertools import pairwise

import pytest

from beehive_cli.job import explain
from beehive_cli.rollout import actions, render
from tests.support.fakes.jobs import NEW, OLD
from tests.support.rollouts.cases import (
    HEALTHY,
    REGISTRY_DOWN,
    SOAK,
    STOPPED,
    broker,
    completed,
    fleet,
    soaking,
    start,
)
from tests.support.rollouts.hosts import BROKER, Program
from tests.support.rollouts.simulation import HOLD, RolloutSimulation
from tests.support.samples.noderollouts import REST

NIGHT = 12 * 3600
DAY = 86400
HALF = {"failureTolerate": "50%"}


def test_stage_that_is_undone_shows_no_time_left():
    sim = soaking()
    assert "left)" in "".join(render.overview(sim.rollout, sim.now, None))

    sim.patch(actions.undo(sim.rollout))
    sim.run()

    assert "left)" not in "".join(render.overview(sim.rollout, sim.now, None))


# ---- hosts that are away --------------------------------------------------------------------------------------------


@pytest.mark.parametrize("has_crashed", [False, True])
@pytest.mark.parametrize(("shuts_down", "reason"), [(True, "NodesAway"), (False, "HealthUnknown")])
def test_night_off_pauses_the_soak_and_the_host_is_judged_when_it_returns(shuts_down, reason, has_crashed):
    sim = soaking()
    sim.run(SOAK / 2)
    sim.leave("a", shuts_down=shuts_down)
    sim.run()
    sim.run(NIGHT)
    assert (sim.status.reason, sim.status.waits[-1].nodes, sim.status.stages[0].soak_end_time) == (reason, ("a",), None)
    assert "left)" not in "".join(render.overview(sim.rollout, sim.now - NIGHT, None))
    if has_crashed:
        broker(sim).crash(sim.now, restarts=True)
    sim.come_back("a")
    sim.run()
    sim.run(SOAK / 2 - 200 + (0 if shuts_down else SOAK))  # A new host is not expected to lose its power.
    assert sim.status.reason == ("NodesUnhealthy" if has_crashed else "Soaking")
    sim.run(200)
    assert sim.versions(BROKER) == {OLD if has_crashed else NEW: 4}


@pytest.mark.parametrize(("away", "reason"), [(NIGHT, "AllStagesPassed"), (2 * DAY, "HealthUnknown")])
def test_host_keeps_its_proof_while_it_is_off_for_no_longer_than_usual(away, reason):
    sim = soaking(stage={"approval": "Manual"})
    sim.run(SOAK)
    sim.leave("a", shuts_down=True)
    sim.run()
    sim.annotate(actions.approve(sim.rollout, "canary"))
    sim.run(away)
    assert (sim.status.reason, bool(sim.started_in("rest"))) == (reason, away == NIGHT)
    sim.come_back("a")
    sim.run()
    assert sim.status.phase == "Completed"


def test_usual_absence_is_no_proof():
    """Unlike a host that leaves in the hour after its upgrade, this one raises no doubt. It has only run too little."""
    sim = soaking(stage={"soakSeconds": 6 * 3600})
    sim.run(2 * 3600)
    sim.leave("a", shuts_down=True)
    sim.run()
    sim.run(NIGHT)
    assert (sim.status.reason, sim.started_in("rest")) == ("NodesAway", [])
    sim.come_back("a")
    sim.run()
    assert (sim.status.reason, sim.started_in("rest")) == ("Soaking", [])
    sim.run(4 * 3600 + 600)
    assert sim.status.phase == "Completed"


def test_canaries_need_not_be_online_together():
    sim = soaking("ab")
    sim.leave("b", shuts_down=True)
    sim.run()
    sim.run(2 * SOAK)
    sim.leave("a", shuts_down=True)
    sim.run()
    sim.come_back("b")
    sim.run()
    assert sim.status.reason == "Soaking"
    sim.run(SOAK)
    assert sim.status.phase == "Completed"


def test_time_in_which_the_cloud_was_off_with_its_hosts_does_not_count():
    sim = soaking()
    sim.run(SOAK / 2)
    sim.leave("a", shuts_down=True)
    sim.now += NIGHT
    sim.come_back("a")
    sim.leads_since = sim.now
    sim.run()
    sim.run(SOAK / 2 - 200)
    assert sim.status.reason == "Soaking"
    sim.run(200)
    assert sim.status.phase == "Completed"


@pytest.mark.parametrize("before", [0, 2000])
def test_power_cuts_hold_up_a_release_only_if_they_are_new(before):
    sim = soaking()
    sim.hosts["a"].past = {"seconds": 21 * DAY, "unclean_boots": before}
    for _ in range(9):
        sim.run(SOAK / 3)
        sim.leave("a")
        sim.come_back("a")
        sim.run()
    assert (sim.status.reason, sim.status.failure) == ("AllStagesPassed" if before else "HealthUnknown", None)
    assert (
        "a has had 9 unclean boots since the upgrade, and none in the 21 days before" in sim.status.waiting
    ) is not bool(before)


def test_hosts_that_were_away_make_up_for_it_although_another_has_soaked_in_full():
    sim = soaking("ab")
    sim.leave("b", shuts_down=True)
    sim.run()
    sim.run(NIGHT)
    sim.come_back("b")
    sim.run()
    assert (sim.status.reason, sim.started_in("rest")) == ("Soaking", [])
    sim.run(SOAK)
    assert sim.status.phase == "Completed"


def test_stage_passes_without_the_hosts_that_it_tolerates_only_if_one_has_soaked_in_full():
    sim = soaking("ab", template=HALF)
    sim.leave("a", shuts_down=True)
    sim.run()
    sim.run(SOAK / 2)
    sim.come_back("a")
    sim.leave("b", shuts_down=True)
    sim.run()
    sim.run(SOAK * 0.75)
    assert sim.status.reason == "Soaking"
    sim.run(SOAK * 0.25)
    assert (sim.status.phase, sim.status.stages[0].not_observed[-4:]) == ("Completed", "on b")


def test_release_that_cuts_the_network_after_each_boot_never_soaks():
    sim = soaking()
    for _ in range(8):
        sim.run(SOAK / 4)
        sim.leave("a")
        sim.run()
        sim.run(NIGHT)
        sim.come_back("a")
        sim.run()
    assert (sim.status.reason, sim.status.failure, sim.started_in("rest")) == ("HealthUnknown", None, [])
    assert sim.status.waiting.endswith(
        "no history to compare with; if that is their habit, end the soak: beehive rollout promote north"
    )
    sim.annotate(actions.promote(sim.rollout))
    sim.run()
    assert sim.status.phase == "Completed"


def test_large_stage_remembers_a_sample_of_its_hosts(monkeypatch):
    monkeypatch.setattr("modules.rollout.plan.soaks.verdicts._MAX_REMEMBERED", 8)
    sim = RolloutSimulation(32)
    sim.apply(template={"target": BROKER, "concurrency": 32}, stages=[{**REST, "soakSeconds": SOAK}])
    sim.run()
    for name in sim.nodes:
        sim.leave(name, shuts_down=True)
    sim.run()
    sim.run(NIGHT)
    for name in sim.nodes:
        sim.come_back(name)
    sim.run()
    assert (sim.status.reason, 0 < len(sim.status.stages[0].soaks) <= 16) == ("Soaking", True)
    sim.run(SOAK)
    assert sim.status.phase == "Completed"


def test_stage_goes_on_without_an_absent_host_that_is_held():
    sim = soaking("ab")
    sim.leave("b")
    sim.run(SOAK)
    assert sim.status.reason == "HealthUnknown"
    sim.set_annotation("b", HOLD, "sent for repair")
    sim.run()
    assert sim.status.phase == "Completed"


# ---- silence uses the tolerance -------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("shuts_down", "after", "started"), [(False, 0, 3), (True, 0, 3), (False, 7200, 3), (True, 7200, 10)]
)
def test_no_node_starts_while_more_upgraded_hosts_are_unusually_absent_than_are_tolerated(shuts_down, after, started):
    sim = RolloutSimulation(10)
    sim.apply(template={"target": BROKER, "timeoutSeconds": DAY}, onFailure="RollBack")
    while len(sim.started) < 3:
        sim.turn()
    sim.now += after
    gone = [start.node for start in sim.started[:2]]
    for name in gone:
        sim.leave(name, shuts_down=shuts_down)
    sim.run()
    sim.run(NIGHT)
    assert (len(sim.started), sim.status.failure) == (started, None)
    sim.come_back(gone[0])
    sim.run()
    assert sim.status.phase == "Completed"


@pytest.mark.parametrize("outcome", ["upgraded", "rolled back", "never begun"])
def test_host_that_falls_silent_during_its_upgrade_is_judged_by_what_it_reports(outcome):
    sim = fleet()
    sim.slow.add("a")
    start(sim).report_progress("a")
    sim.leave("a")
    sim.run(NIGHT)
    assert (sim.status.reason, sim.status.failed, sim.started_in("rest")) == ("HealthUnknown", 0, [])
    sim.slow.clear()
    sim.failing = {"a"} if outcome == "rolled back" else set()
    sim.come_back("a")
    sim.turn()
    if outcome != "never begun":
        sim.report_late("a")
    for seconds in (0, 700, SOAK):
        sim.run(seconds)
    assert sim.status.phase == ("RolledBack" if outcome == "rolled back" else "Completed")


def test_rollback_that_a_power_cut_has_interrupted_is_repeated_when_the_host_returns():
    sim = soaking()
    sim.slow.add("a")
    broker(sim).crash(sim.now, restarts=True)
    sim.run()
    sim.report_progress("a")
    sim.leave("a")
    sim.run(NIGHT)
    assert sim.status.reason == "RollbackIncomplete"
    sim.slow.clear()
    sim.come_back("a")
    sim.run()
    sim.run(700)
    assert (sim.status.phase, sim.versions(BROKER)) == ("RolledBack", {OLD: 4})


def test_host_that_stays_connected_and_sends_no_result_still_fails():
    sim = fleet()
    sim.slow.add("a")
    sim.come_back("a")
    start(sim).run(400)
    assert sim.status.failure.reason == "TooManyFailures"


@pytest.mark.parametrize("shuts_down", [False, True])
def test_canary_that_does_not_return_stops_the_next_stage(shuts_down):
    sim = soaking()
    sim.hosts["a"].past = {"seconds": 21 * DAY}
    sim.slow = set(sim.nodes)
    sim.run(SOAK)
    sim.leave("a", shuts_down=shuts_down)
    sim.slow.clear()
    sim.run()
    assert (sim.status.reason, len(sim.started_in("rest"))) == ("HealthUnknown", 1)
    sim.come_back("a")
    sim.run()
    assert sim.status.phase == "Completed"


@pytest.mark.parametrize(("after", "usual", "is_upgraded"), [(600, NIGHT, False), (DAY, 0, False), (DAY, NIGHT, True)])
def test_catch_up_waits_only_for_hosts_that_are_unusually_absent(after, usual, is_upgraded):
    sim = completed()
    sim.hosts["edge-00"].usual_absence = usual
    sim.run(after)
    sim.leave("edge-00")
    sim.add_node("late")
    sim.run()
    assert (broker(sim, "late").version == NEW) is is_upgraded


def test_doubt_that_holds_up_the_catch_up_lasts_while_the_waiting_host_is_off():
    sim = completed()
    sim.leave("edge-00")
    sim.run()
    assert sim.status.doubt_end_time is None
    sim.add_node("late")
    sim.run()
    end = sim.status.doubt_end_time

    sim.leave("late", shuts_down=True)
    sim.run()
    sim.run(NIGHT)
    assert end is not None
    assert (sim.status.phase, sim.status.doubt_end_time) == ("Completed", end)

    sim.come_back("edge-00")
    sim.run()
    sim.run(600)
    assert (sim.status.phase, sim.status.doubt_end_time) == ("Completed", None)


# ---- a Node that is not Ready ---------------------------------------------------------------------------------------


@pytest.mark.parametrize("becomes_ready", [True, False])
def test_node_has_five_minutes_to_become_ready_after_a_boot_or_another_change(becomes_ready):
    sim = soaking()
    sim.run(600)
    sim.come_back("a", ready=False)
    sim.run(200)
    assert sim.status.reason == "Soaking"
    sim.set_ready("a", becomes_ready)
    sim.run(200)
    sim.run(SOAK)
    assert sim.status.reason == ("AllStagesPassed" if becomes_ready else "NodesUnhealthy")


def test_upgrade_of_another_target_that_takes_the_node_down_is_not_blamed_on_this_release():
    sim = soaking()
    sim.run(600)
    sim.hosts["a"].state = "Recovering"
    sim.set_ready("a", False)
    sim.create_job(["a"], NEW, allow_not_ready=True)
    sim.run(600)
    sim.come_back("a")
    sim.run()
    sim.run(SOAK)
    assert (sim.status.phase, sim.hosts["a"].program().version) == ("Completed", NEW)


@pytest.mark.parametrize(
    ("others", "phase"), [("Healthy", "Progressing"), ("Unhealthy", "Progressing"), ("Degraded", "Completed")]
)
def test_probe_that_never_passes_holds_the_stage_only_if_it_has_passed_on_other_hosts(others, phase):
    sim = soaking()
    for name in sim.hosts:
        broker(sim, name).health = {"state": others}
    broker(sim).health = {"state": "Degraded", "reason": "fails probe ready"}

    sim.run()
    sim.run(2 * SOAK)

    assert sim.status.phase == phase
    assert ("has passed on the hosts without the release" in sim.status.waiting) is (others != "Degraded")


def test_node_that_is_not_ready_counts_only_once_its_agent_has_answered():
    sim = soaking()
    sim.silent.add("a")  # Its plug was pulled, and the hub has not noticed yet.
    sim.set_ready("a", False)
    sim.run(100)
    assert sim.status.failure is None


def test_service_that_somebody_stops_pauses_the_soak():
    sim = soaking()
    broker(sim).health = STOPPED
    sim.run()
    sim.run(NIGHT)
    assert sim.status.waiting == "waiting for hosts to return; a: the service is stopped"
    broker(sim).health = HEALTHY
    sim.run()
    assert sim.status.reason == "Soaking"
    sim.run(SOAK)
    assert sim.status.phase == "Completed"


# ---- stages that have passed ----------------------------------------------------------------------------------------


def in_fourth_stage(tolerance="50%"):
    sim = fleet(others=7)
    later = ({"name": "second", "size": 2}, {"name": "third", "size": 2, "approval": "Manual"}, REST)
    start(sim, template={"failureTolerate": tolerance, "timeoutSeconds": 86400}, later=later).run(SOAK)
    sim.slow = set(sim.nodes)
    sim.annotate(actions.approve(sim.rollout, "third"))
    sim.run()
    sim.slow.clear()
    assert (sim.stage_phases(), len(sim.started)) == (["Passed"] * 3 + ["Upgrading"], 6)
    return sim


@pytest.mark.parametrize("again", [False, True])
def test_crash_beyond_the_tolerance_stops_the_catch_up_until_that_host_has_soaked_again(again):
    sim = soaking()
    sim.run(SOAK)
    sim.add_node("late")
    broker(sim).crash(sim.now, restarts=True)
    sim.run()
    sim.run(SOAK - 100)
    assert (sim.status.reason, len(sim.started)) == ("NodesRecovering", 4)
    assert "on a, broker exited with code 3" in sim.status.waiting
    if again:
        broker(sim).crash(sim.now, restarts=True)
        sim.run()
        sim.run(SOAK - 100)
        assert len(sim.started) == 4
    sim.run(100)
    assert (sim.status.phase, sim.versions(BROKER)) == ("Completed", {NEW: 5})


@pytest.mark.parametrize("moment", ["approval", "later stage", "catch-up"])
def test_boot_loop_that_begins_after_the_proof_stops_further_nodes_until_it_ends(moment):
    sim = soaking(stage={"approval": "Manual"} if moment == "approval" else None)
    sim.slow = set(sim.nodes) if moment == "later stage" else set()
    sim.run(20 * SOAK)
    broker(sim).health = HEALTHY | {"repeating": "unclean boot"}
    started = len(sim.started)
    sim.add_node("late")
    sim.slow.clear()
    if moment == "approval":
        sim.annotate(actions.approve(sim.rollout, "canary"))
    sim.run()
    assert (len(sim.started), "one unclean boot after another" in sim.status.waiting) == (started, True)
    broker(sim).health = HEALTHY
    sim.run()
    assert sim.versions(BROKER) == {NEW: 5}


@pytest.mark.parametrize("was_shown", [True, False])
def test_promotion_accepts_only_a_boot_loop_that_was_shown(was_shown):
    sim = soaking()
    looping = HEALTHY | {"repeating": "unclean boot"}
    broker(sim).health = looping if was_shown else HEALTHY
    sim.run()
    sim.annotate(actions.promote(sim.rollout))
    sim.run()
    broker(sim).health = looping
    sim.add_node("late")
    sim.run()
    assert sim.versions(BROKER)[NEW] == (5 if was_shown else 4)


@pytest.mark.parametrize("is_catch_up", [False, True])
def test_node_that_stops_being_ready_after_its_soak_stops_further_nodes(is_catch_up):
    sim = soaking()
    sim.slow = set() if is_catch_up else set(sim.nodes)
    sim.run(SOAK)
    sim.set_ready("a", False)
    started = len(sim.started)
    sim.add_node("late")
    sim.slow.clear()
    sim.run()
    assert (len(sim.started), sim.status.reason) == (started, "TargetsDown")
    sim.set_ready("a", True)
    sim.run()
    assert sim.versions(BROKER) == {NEW: 5}


def test_host_of_a_passed_stage_recovers_by_one_soak_after_its_last_crash():
    sim = completed()
    for _ in range(4):
        sim.run(3 * SOAK)
        broker(sim).crash(sim.now, restarts=True)
    sim.add_node("late")
    sim.run(SOAK / 2)
    assert (sim.status.reason, broker(sim, "late").version) == ("NodesRecovering", OLD)
    sim.run(SOAK)
    assert broker(sim, "late").version == NEW


@pytest.mark.parametrize(("crashes", "phase"), [(2, "Completed"), (4, "RolledBack")])
def test_crashes_in_passed_stages_fail_beyond_the_tolerance_of_all_upgraded_nodes(crashes, phase):
    sim = in_fourth_stage()
    for started in sim.started[:crashes]:
        broker(sim, started.node).crash(sim.now, restarts=True)
    sim.run()
    assert sim.status.phase == phase


def test_one_retry_forgets_the_crashes_of_all_passed_stages():
    sim = in_fourth_stage("0")
    sim.edit(on_failure="Halt")
    for started in sim.started[:3]:
        broker(sim, started.node).crash(sim.now, restarts=True)
    sim.run()
    sim.annotate(actions.retry(sim.rollout))
    sim.run()
    sim.run(SOAK)
    assert sim.status.phase == "Completed"


def test_crash_that_its_stage_has_tolerated_holds_up_no_later_stage():
    sim = soaking("ab", template=HALF)
    broker(sim).crash(sim.now)
    sim.run(SOAK)
    assert sim.status.phase == "Completed"


# ---- results that say nothing about the release ---------------------------------------------------------------------


def test_temporary_fault_is_retried_with_a_backoff_and_its_jobs_are_pruned():
    sim = fleet()
    sim.refusals["a"] = REGISTRY_DOWN
    start(sim, template={"failureTolerate": "0"})
    sim.edit(history_limit=2)
    for _ in range(40):
        sim.run(100)
    times = [started.at for started in sim.started]
    pauses = [later - earlier for earlier, later in pairwise(times)]
    assert all(pause >= 60 * 2**number for number, pause in enumerate(pauses))
    assert (len(pauses) >= 5, len(sim.jobs), sim.status.failure) == (True, 3, None)
    assert "a: to be tried again later (TemporaryFailure: the registry does not answer)" in sim.status.waiting


def test_another_node_takes_the_place_of_one_whose_fault_lasts():
    sim = RolloutSimulation(3)
    sim.on_start = lambda _, name: sim.refusals or sim.refusals.update({name: REGISTRY_DOWN})
    sim.apply(stages=[{"name": "canary", "size": 1}, REST])
    sim.run()
    sim.run(100)
    assert (sim.status.reason, len(set(sim.started_in("canary")))) == ("Retrying", 1)
    for _ in range(5):
        sim.run(1000)
    assert (sim.status.phase, sim.status.updated, sim.status.behind) == ("Completed", 2, 1)


@pytest.mark.parametrize("is_temporary", [True, False])
def test_late_host_that_cannot_get_the_image(is_temporary):
    sim = completed(failureTolerate="0")
    sim.add_node("late")
    sim.refusals["late"] = REGISTRY_DOWN if is_temporary else {"code": "CheckFailed", "reason": "bad signature"}
    sim.run()
    sim.refusals.clear()
    sim.add_node("later")
    sim.run(60)
    assert (sim.status.phase, sim.status.updated) == (("Completed", 6) if is_temporary else ("Failed", 4))


@pytest.mark.parametrize(("code", "phase"), [("BackUpFailed", "Failed"), ("RolledBack", "RolledBack")])
def test_fault_of_a_host_stops_the_stage_but_rolls_nothing_back(code, phase):
    sim = soaking()
    sim.refusals["edge-01"] = {"code": code}
    sim.run(SOAK)
    assert sim.status.phase == phase


@pytest.mark.parametrize("way", ["newer", "reimaged", "reimaged with a new Node"])
def test_canary_that_leaves_the_version_without_a_rollback_is_no_evidence(way):
    sim = RolloutSimulation(3)
    sim.apply(template={"target": BROKER}, stages=[{"name": "canary", "size": 1, "soakSeconds": SOAK}, REST])
    sim.run()
    sim.run(600)
    (canary,) = sim.started_in("canary")
    if way == "newer":
        sim.create_job([canary], "v1.24.0", target=BROKER)
    else:
        sim.hosts[canary].programs[BROKER] = Program(OLD)
    if way.endswith("Node"):
        sim.register(canary)
    if way != "newer":
        sim.set_ready(canary, False)
        sim.run()
        assert (
            len(sim.started),
            sim.status.waiting.endswith(f"{canary}: reinstalled, and to be upgraded again once Ready"),
        ) == (1, True)
        sim.set_ready(canary, True)
    sim.run()
    assert (sim.status.reason, sim.versions(BROKER)[NEW]) == ("Soaking", 1)
    sim.run(SOAK)
    assert (sim.status.phase, sim.status.changed_by_hand, sim.versions(BROKER)[OLD]) == ("Completed", 0, 0)


@pytest.mark.parametrize("is_whole_fleet", [False, True])
def test_lapse_that_the_nodes_without_the_release_share_is_no_evidence(is_whole_fleet):
    sim = soaking()
    sim.run(SOAK / 2)
    for is_ready in (False, True):
        for name in list(sim.nodes) if is_whole_fleet else ["a"]:
            sim.set_ready(name, is_ready)
        sim.run(40)
    sim.run(SOAK)
    assert sim.versions(BROKER) == {NEW if is_whole_fleet else OLD: 4}


def test_job_that_has_skipped_a_host_advises_no_retry_of_its_rollout():
    sim = soaking()
    sim.slow = set(sim.nodes)
    sim.run(SOAK)
    sim.leave(min(set(sim.nodes) - {started.node for started in sim.started}))
    sim.slow.clear()
    sim.run(200)
    sim.run(200)

    (job,) = (job for job in sim.jobs.values() if job.status.skipped)

    assert explain.reasons(job, sim.now)[-1].endswith("beehive rollout describe north")

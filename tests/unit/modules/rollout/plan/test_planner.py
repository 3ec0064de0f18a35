"""Whole rollouts through the pure planners of the rollout module and the task manager."""

from collections import Counter
from unittest import mock

import pytest
from msgspec.structs import replace

from beehive.api.objects.noderollout import RolloutStatus
from beehive_cli.rollout import actions
from modules.rollout.plan.model import CheckResult
from modules.rollout.plan.nodes import observe
from modules.rollout.plan.nodes.classify import Snapshot
from tests.support.fakes.jobs import NEW, OLD
from tests.support.rollouts.hosts import Program
from tests.support.rollouts.simulation import RolloutSimulation, job_size
from tests.support.samples.noderollouts import CANARY, REST

NEWEST = "v1.24.0"
CHECKED = {**CANARY, "soakSeconds": 600, "checks": [{"name": "errors", "query": "errors > 0"}]}
NORTH = {"matchLabels": {"region": "north"}}


def fleet(count: int = 5, canaries: int = 1) -> RolloutSimulation:
    made = RolloutSimulation(count)
    for name in list(made.nodes)[:canaries]:
        made.set_label(name, "canary", "true")
    return made


# ---- stages ---------------------------------------------------------------------------------------------------------


def test_stages_run_in_order_through_soak_and_approval():
    sim = fleet(20)
    stages = [{**CANARY, "soakSeconds": 600, "approval": "Manual"}, {"name": "early", "size": "25%"}, REST]
    sim.apply(template={"concurrency": 3}, stages=stages)
    sim.run()
    assert sim.stage_phases() == ["Soaking", "Pending", "Pending"]
    assert [row.total for row in sim.status.stages] == [1, 4, 15]
    assert sim.conditions() == {"Reconciling"}
    sim.run(600)
    assert (sim.status.phase, sim.versions()[NEW]) == ("AwaitingApproval", 1)
    assert "beehive rollout approve north canary" in sim.status.waiting
    sim.annotate(actions.approve(sim.rollout, "canary"))
    sim.run()
    assert Counter(one.stage for one in sim.started) == {"canary": 1, "early": 4, "rest": 15}
    assert (sim.status.phase, sim.status.done, sim.conditions()) == ("Completed", "20/20", {"Ready"})
    passing = ["StageStarted", "StagePassed"]
    assert sim.events == [
        "RevisionStarted",
        "StageStarted",
        "AwaitingApproval",
        "StagePassed",
        *passing * 2,
        "Completed",
    ]


def test_stage_without_a_selector_leaves_the_nodes_of_a_later_one():
    sim = fleet(4, canaries=3)
    sim.apply(stages=[{"name": "first", "size": 3}, CANARY, REST])
    sim.run()
    assert (sim.started_in("first"), len(sim.started_in("canary"))) == (["edge-03"], 3)
    assert sim.status.phase == "Completed"


def test_offline_canary_holds_the_rollout_until_it_returns():
    sim = fleet()
    sim.online.discard("edge-00")
    sim.apply(stages=[CANARY, REST])
    sim.run()
    sim.run(86400)
    assert (sim.status.reason, sim.started, len(sim.created)) == ("NoNodeUpgraded", [], 1)
    assert "edge-00: offline" in sim.status.waiting
    sim.online.add("edge-00")
    sim.run()
    assert (sim.started_in("canary"), sim.status.phase) == (["edge-00"], "Completed")


def test_offline_node_in_a_sized_stage_is_replaced():
    trial = fleet()
    trial.apply(stages=[{"name": "one", "size": 1}, REST])
    trial.run()
    sim = fleet()
    sim.online -= set(trial.started_in("one"))
    sim.apply(stages=[{"name": "one", "size": 1}, REST])
    sim.run()
    assert len(sim.started_in("one")) == 1
    assert (sim.status.phase, sim.status.done, sim.status.pending) == ("Completed", "4/5", 1)


@pytest.mark.parametrize(
    ("canaries", "spec", "message"),
    [
        (0, {}, "no node matches the stage's selector"),
        (1, {"selector": NORTH}, "no node matches spec.selector"),
        (1, {"template": {"version": "v1.0.0"}}, "allowDowngrade is false"),
        (1, {"template": {"target": "kubelet"}}, "without the target kubelet"),
    ],
)
def test_stage_that_can_upgrade_nothing_waits_and_says_why(canaries, spec, message):
    sim = fleet(canaries=canaries)
    sim.apply(stages=[CANARY, REST], **spec)
    sim.run()
    assert (sim.status.reason, sim.created) == ("NoNodeUpgraded", [])
    assert message in sim.status.waiting


def test_canary_that_has_the_version_is_observed_and_approved_like_an_upgraded_one():
    sim = fleet(canaries=0)
    sim.add_node("done", NEW, canary="true")
    sim.apply(stages=[{**CANARY, "soakSeconds": 600, "approval": "Manual"}, REST])
    sim.run()
    assert sim.stage_phases() == ["Soaking", "Pending"]
    sim.run(600)
    assert (sim.status.phase, sim.created) == ("AwaitingApproval", [])


def test_fleet_at_the_version_is_ready_at_once():
    sim = RolloutSimulation()
    sim.add_node("done", NEW)
    sim.apply(stages=[{**CHECKED, "approval": "Manual"}, REST])
    sim.turn()
    assert (sim.status.phase, sim.conditions(), sim.created) == ("Completed", {"Ready"}, [])


# ---- several jobs ---------------------------------------------------------------------------------------------------


def test_jobs_of_a_stage_share_its_failure_tolerance():
    sim = fleet(20)
    sim.failing = set(sim.nodes)
    with job_size(2):
        sim.apply(template={"failureTolerate": "25%"})
        sim.run()
    assert (len(sim.started), sim.status.phase, sim.status.reason) == (6, "Failed", "TooManyFailures")
    assert sim.status.failure.message.startswith("6 of 20 nodes failed, more than the 5 tolerated")
    assert sim.conditions() == {"Stalled"}


def test_failure_message_counts_the_nodes_that_fail_after_the_first():
    sim = fleet(4)
    sim.slow, sim.failing = set(sim.nodes), set(sim.nodes)
    sim.apply(template={"concurrency": 2, "failureTolerate": "0"})
    sim.run()
    messages = []
    for started in list(sim.started):
        sim.slow.discard(started.node)
        sim.run()
        messages.append(sim.status.failure.message.partition(",")[0])
    assert messages == ["1 of 4 nodes failed", "2 of 4 nodes failed"]


def test_failure_in_one_job_stops_the_others_before_the_rollout_reacts():
    sim = fleet(4)
    sim.slow = set(sim.nodes)
    with job_size(2):
        sim.apply(template={"concurrency": 2, "failureTolerate": "0"})
        sim.run()
    assert (len(sim.jobs), len(sim.started)) == (2, 2)
    sim.failing = {sim.started[0].node}
    sim.slow -= sim.failing
    sim.finish_hosts()
    for _ in range(3):
        sim.manage_jobs()
    assert (len(sim.in_flight()), len(sim.started)) == (1, 2)


@pytest.mark.parametrize("on_failure", ["Halt", "RollBack"])
def test_failed_stage_counts_the_nodes_that_were_in_flight(on_failure):
    sim = fleet(3)
    sim.failing, sim.slow = {"edge-00", "edge-01"}, {"edge-01", "edge-02"}
    sim.apply(template={"concurrency": 3}, onFailure=on_failure)
    sim.run()
    assert sim.status.failure.message.startswith("1 of 3 nodes failed, and no failure is tolerated: edge-00")
    sim.slow = set()
    sim.run()
    (row,) = sim.status.stages
    assert (row.phase, row.failed, sim.status.failed) == ("Failed", 2, 2)
    assert (row.upgraded, row.rolled_back) == ((1, 0) if on_failure == "Halt" else (0, 1))


def test_jobs_share_the_concurrency_and_a_blocked_job_holds_up_no_other():
    sim = fleet(12)
    with job_size(2):
        sim.apply(template={"concurrency": 3, "onOffline": "Wait"})
        sim.turn()
        blocked = set(sim.created[0].spec.node_names)
        sim.online -= blocked
        sim.slow = set(sim.nodes)
        sim.run()
        assert len(sim.in_flight()) == 3
        sim.slow = set()
        sim.run()
    assert {one.node for one in sim.started} == set(sim.nodes) - blocked
    assert sim.status.phase == "Progressing"


def test_later_jobs_get_the_digest_that_the_first_looked_up():
    sim, tested = fleet(), "sha256:" + "a" * 64
    sim.digest = tested
    pins = {"registryAPI": {"host": "registry.example", "token": "t"}}
    sim.apply(template={"imageDigestGatter": pins}, stages=[{**CANARY, "soakSeconds": 600}, REST])
    sim.run()
    sim.digest = "sha256:" + "b" * 64
    sim.run(600)
    assert sim.status.phase == "Completed"
    assert sim.created[1].spec.image_digest_gatter.by_architecture() == {"amd64": tested}


def test_node_that_loses_the_label_is_not_started():
    sim = RolloutSimulation()
    for name in "abc":
        sim.add_node(name, region="north")
    sim.slow = set(sim.nodes)
    sim.apply(selector=NORTH)
    sim.run()
    leaving = sim.created[0].spec.node_names[1]
    sim.set_label(leaving, "region", "south")
    sim.run()
    sim.slow = set()
    sim.run()
    assert sorted(one.node for one in sim.started) == sorted(set("abc") - {leaving})
    assert (sim.status.phase, sim.status.done) == ("Completed", "2/2")


def test_suspend_stops_further_nodes_and_resume_leaves_a_job_suspended_by_hand():
    sim = fleet()
    sim.slow = set(sim.nodes)
    sim.apply()
    sim.run()
    sim.edit(suspend=True)
    sim.run()
    sim.slow = set(sim.nodes) - {sim.started[0].node}
    sim.run()
    assert (len(sim.started), sim.status.phase, sim.status.updated) == (1, "Suspended", 1)
    sim.edit(suspend=False)
    sim.run()
    assert len(sim.started) == 2
    sim.edit_job(sim.created[0].metadata.name, suspend=True)
    sim.slow = set()
    sim.run()
    assert len(sim.started) == 2
    assert "suspended" in sim.status.waiting


def test_job_aborted_by_hand_halts_without_a_rollback():
    sim = fleet()
    sim.apply(onFailure="RollBack")
    while not sim.status.updated:
        sim.turn()
    sim.edit_job(sim.created[0].metadata.name, abort=True)
    sim.run()
    assert (sim.status.phase, sim.status.reason, len(sim.created)) == ("Failed", "JobAborted", 1)


# ---- the soak -------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("seen", [True, False], ids=["seen", "while no leader ran"])
def test_node_that_was_not_ready_for_a_moment_fails_the_soak(seen):
    sim = fleet(5, canaries=3)
    sim.apply(template={"failureTolerate": "34%"}, stages=[CHECKED, REST])
    sim.run()
    sim.now += 0 if seen else 100
    for name in ("edge-00", "edge-01"):
        assert sim.status.phase == "Progressing", "one node is within the tolerance"
        sim.set_ready(name, False)
        for _ in range(2 if seen else 0):  # In the first turn, the agent is asked whether it can explain that.
            sim.turn()
        sim.set_ready(name, True)
        sim.turn()
        sim.turn()
    assert (sim.status.phase, sim.status.reason, sim.started_in("rest")) == ("Failed", "NodesUnhealthy", [])


def test_unavailable_prometheus_holds_the_stage_and_a_series_fails_it():
    sim = fleet()
    sim.prometheus = lambda _: CheckResult(sim.now, error="connection refused")
    sim.apply(stages=[CHECKED, REST])
    sim.run()
    sim.run(86400)
    assert (sim.status.reason, sim.stage_phases()[0]) == ("CheckUnavailable", "Soaking")
    assert "check errors has no result: connection refused" in sim.status.waiting
    sim.prometheus = lambda _: sim.alert_on(NEW)
    sim.run()
    assert (sim.status.phase, sim.status.failure.message) == ("Failed", "check errors returned errors{}")


def test_only_a_result_from_after_the_soak_passes_the_stage():
    sim = fleet()
    sim.apply(stages=[CHECKED, REST])
    sim.run()
    early = CheckResult(sim.now)
    sim.prometheus = lambda _: early
    sim.run(600)
    assert sim.status.reason == "Checking"
    sim.prometheus = lambda _: CheckResult(sim.now)
    sim.run()
    assert sim.status.phase == "Completed"


def test_stage_can_fail_while_it_awaits_its_approval():
    sim = fleet()
    sim.apply(stages=[{**CANARY, "approval": "Manual"}, REST])
    sim.run()
    sim.set_ready("edge-00", False)
    sim.annotate(actions.approve(sim.rollout, "canary"))
    sim.run()
    assert (sim.status.phase, sim.started_in("rest")) == ("Failed", [])


# ---- rollback, retry and undo ---------------------------------------------------------------------------------------


def test_rollback_returns_each_node_to_its_own_version_last_first():
    sim = fleet(6)
    sim.add_node("older", "v1.21.0")
    before = sim.versions()
    sim.prometheus = lambda _: sim.alert_on(NEW)
    with job_size(2):
        sim.apply(onFailure="RollBack", stages=[CANARY, {**REST, "checks": CHECKED["checks"]}])
        sim.run()
    upgraded = [one.node for one in sim.started if one.stage != "rollback"]
    assert len(upgraded) == 7
    assert sim.started_in("rollback") == upgraded[::-1]
    assert (sim.status.phase, sim.versions(), sim.conditions()) == ("RolledBack", before, {"Stalled"})
    sim.prometheus = lambda _: CheckResult(sim.now)
    sim.annotate(actions.retry(sim.rollout))
    sim.run()
    assert (sim.status.phase, sim.status.attempt, sim.started_in("canary")) == ("Completed", 2, ["edge-00"] * 2)


def test_rollback_keeps_the_limits_of_the_template_but_drains_no_broken_node():
    sim = fleet(3, canaries=2)
    limits = {"windows": [{"start": "00:00", "end": "24:00"}], "disruptionBudget": {"maxUnavailable": 2}, "drain": {}}
    sim.apply(template=limits, onFailure="RollBack", stages=[CHECKED, REST])
    sim.run()
    first, last = sim.started_in("canary")
    sim.set_ready(last, False)
    sim.run()
    sim.set_ready(last, True)
    sim.run()
    specs, template = [job.spec for job in sim.created[1:]], sim.rollout.spec.template
    assert [(spec.node_names, spec.drain) for spec in specs] == [((last,), None), ((first,), template.drain)]
    assert {(spec.windows, spec.disruption_budget) for spec in specs} == {
        (template.windows, template.disruption_budget)
    }
    assert (sim.status.phase, sim.versions()) == ("RolledBack", {OLD: 3})


def test_undo_rolls_an_offline_node_back_when_it_returns():
    sim = fleet(3)
    sim.apply()
    sim.run()
    sim.online.discard("edge-01")
    sim.annotate(actions.undo(sim.rollout))
    sim.run()
    assert (sim.status.phase, sim.versions()) == ("Failed", {OLD: 2, NEW: 1})
    assert "edge-01: offline, and will be rolled back on its return" in sim.status.waiting
    sim.online.add("edge-01")
    sim.run()
    assert (sim.status.phase, sim.versions()) == ("RolledBack", {OLD: 3})


def test_retry_resumes_the_failed_stage_once():
    sim = fleet()
    sim.failing = {"edge-03"}
    sim.apply(stages=[CANARY, REST])
    sim.run()
    for attempt, failing in ((2, {"edge-03"}), (3, set())):
        assert sim.status.phase == "Failed"
        sim.failing = failing
        sim.annotate(actions.retry(sim.rollout))
        sim.run()
        assert (sim.status.attempt, sim.started_in("rest").count("edge-03")) == (attempt, attempt)
    assert (sim.status.phase, sim.status.done, sim.started_in("canary")) == ("Completed", "5/5", ["edge-00"])


# ---- revisions ------------------------------------------------------------------------------------------------------


def test_edit_starts_a_new_revision_after_nodes_in_flight_and_needs_a_new_approval():
    sim, stages = fleet(), [{**CANARY, "approval": "Manual"}, REST]
    sim.apply(stages=stages)
    sim.run()
    sim.slow = set(sim.nodes)
    sim.annotate(actions.approve(sim.rollout, "canary"))
    sim.run()
    sim.apply(template={"version": NEWEST}, stages=stages)
    sim.run()
    assert (sim.status.revision, sim.status.reason, len(sim.in_flight())) == (2, "FinishingEarlierJobs", 1)
    sim.slow = set()
    sim.run()
    assert (sim.status.phase, sim.versions()) == ("AwaitingApproval", {NEWEST: 1, NEW: 1, OLD: 3})
    sim.apply(template={"version": NEW}, stages=stages)
    sim.run()
    assert sim.status.revision == 3
    assert sim.versions()[OLD] == 3, "the approval of revision 1 does not come back with its template"


def test_invalid_edit_suspends_the_jobs_and_keeps_the_revision():
    sim = fleet()
    sim.slow = set(sim.nodes)
    sim.apply()
    sim.run()
    sim.apply(template={"windows": [{"start": "01:00", "end": "02:00", "timeZone": "Mars/Olympus"}]})
    sim.slow = set()
    sim.run()
    assert (sim.status.phase, sim.conditions(), len(sim.started)) == ("Invalid", {"Stalled"}, 1)
    assert "spec.template.windows[0].timeZone" in sim.status.waiting
    sim.apply()
    sim.run()
    assert (sim.status.phase, sim.status.revision, len(sim.created)) == ("Completed", 1, 1)


def test_lost_status_continues_the_revision_that_the_nodes_name():
    sim = fleet()
    for version in (NEW, NEWEST):
        sim.apply(template={"version": version})
        sim.run()
    sim.delete_finished_jobs()
    sim.rollouts["north"] = replace(sim.rollout, status=RolloutStatus())
    sim.run()
    assert (sim.status.phase, sim.status.revision, len(sim.created)) == ("Completed", 2, 2)


# ---- catch-up, conflicts and pruning --------------------------------------------------------------------------------


def test_nodes_that_join_return_or_get_the_label_are_caught_up():
    sim = RolloutSimulation()
    for name, region in (("first", "north"), ("away", "north"), ("moved", "south")):
        sim.add_node(name, region=region)
    sim.online.discard("away")
    sim.apply(selector=NORTH)
    sim.run()
    assert (sim.status.phase, sim.status.done) == ("Completed", "1/2")
    sim.add_node("joined", region="north")
    sim.online.add("away")
    sim.set_label("moved", "region", "north")
    sim.turn()
    assert (sim.status.phase, sim.conditions()) == ("CatchingUp", {"Ready"})
    sim.run()
    assert (sorted(sim.started_in("catch-up")), sim.status.done) == (["away", "joined", "moved"], "4/4")


def test_host_that_was_installed_anew_is_upgraded_again():
    sim = fleet(2)
    sim.apply()
    sim.run()
    sim.run(300)
    sim.hosts["edge-00"].programs["edgecore"] = Program(OLD)
    sim.show_version("edge-00")
    sim.publish("edge-00")
    sim.run()
    assert (sim.started_in("catch-up"), sim.status.phase, sim.versions()) == (["edge-00"], "Completed", {NEW: 2})


def test_failed_joiner_is_not_retried_until_its_node_is_replaced_and_rolls_nothing_back():
    sim = fleet(3)
    sim.apply(template={"failureTolerate": "25%"}, onFailure="RollBack", historyLimit=0)
    sim.run()
    sim.failing = {"bad", "worse"}
    for name in ("bad", "good", "fine"):
        sim.add_node(name)
        sim.run()
    assert (sim.started_in("catch-up"), sim.status.phase, sim.status.failed) == (
        ["bad", "good", "fine"],
        "Completed",
        1,
    )
    sim.add_node("bad")
    sim.run()
    assert sim.started_in("catch-up").count("bad") == 2
    sim.add_node("worse")
    sim.run()
    assert (sim.status.phase, sim.status.failure.stage, sim.versions()[NEW]) == ("Failed", "catch-up", 5)


@pytest.mark.parametrize("shows_versions", [True, False])
def test_history_is_pruned_and_an_undo_needs_none_of_it(shows_versions):
    sim = RolloutSimulation()
    sim.shows_versions = shows_versions
    sim.add_node("first")
    sim.apply(historyLimit=2)
    for number in range(6):
        sim.run()
        sim.add_node(f"joiner-{number}")
    sim.run()
    assert (len(sim.created), len(sim.jobs), sim.status.done) == (7, 4, "7/7")
    assert sim.created[0].metadata.name in sim.jobs, "the stage's job is kept in addition"
    sim.annotate(actions.undo(sim.rollout))
    sim.run()
    assert (sim.status.phase, sim.versions()) == ("RolledBack", {OLD: 7})


def test_jobs_for_nodes_that_were_offline_in_their_stage_are_pruned_too():
    sim = fleet(6)
    sim.online = {"edge-00"}
    sim.apply(historyLimit=0)
    for name in sim.nodes:
        sim.online.add(name)
        sim.run()
    assert (len(sim.created), len(sim.jobs), sim.status.done) == (6, 2, "6/6")


def test_older_rollout_has_a_node_unless_the_targets_differ():
    sim = RolloutSimulation()
    sim.add_node("shared", region="north")
    sim.add_node("other")
    sim.apply("older", selector=NORTH, suspend=True)
    sim.now += 1
    sim.apply()
    sim.run()
    assert ([one.node for one in sim.started], sim.status.conflicts) == (["other"], 1)
    assert (sim.conditions(), sim.conditions("older")) == ({"Ready", "Conflict"}, {"Reconciling"})
    assert "older rollout older" in sim.status.conditions[-1].message
    for target, conflicts in (("edgecore", 1), ("broker", 0)):
        sim.apply("older", selector=NORTH, suspend=True, template={"target": target})
        sim.turn()
        assert sim.status.conflicts == conflicts


def test_pass_derives_facts_and_states_only_for_the_nodes_that_have_changed():
    sim = RolloutSimulation(30)
    sim.checks_cache = True
    sim.apply(template={"concurrency": 10})
    with job_size(10):
        sim.run()
    sim.checks_cache = False
    sim.set_ready("edge-07", False)
    with (
        mock.patch.object(observe, "_observe_node", wraps=observe._observe_node) as observed,
        mock.patch.object(Snapshot, "_classify", autospec=True, side_effect=Snapshot._classify) as classified,
    ):
        sim.reconcile()
    assert (sim.status.updated, observed.call_count, classified.call_count) == (30, 1, 1)


def test_cached_pass_decides_like_a_first_one_while_nodes_and_jobs_change():
    """The simulation compares each claim and each decision with one that is made without a cache."""
    sim = RolloutSimulation(8)
    sim.checks_cache = True
    for name in sim.nodes:
        sim.set_label(name, "site", "lab")
    sim.apply(selector={"matchLabels": {"site": "lab"}}, template={"concurrency": 2})
    steps = (
        lambda: sim.set_label("edge-01", "site", "oslo"),
        lambda: sim.online.discard("edge-02"),
        lambda: sim.set_label("edge-01", "site", "lab"),
        lambda: sim.online.add("edge-02"),
        sim.run,
        sim.delete_finished_jobs,
        lambda: sim.set_label("edge-03", "site", "oslo"),
    )
    for step in steps:
        sim.turn()
        step()
    sim.run()
    assert (sim.status.total, sim.status.updated) == (7, 7)

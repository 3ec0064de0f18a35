"""The stages and soaks of a rollout whose spec leaves them out."""

import msgspec
import pytest
from msgspec.structs import replace

from beehive.api.objects.noderollout import Stage
from beehive.api.objects.rollout_stages import stages_of
from beehive_cli.rollout import actions, plan
from tests.support.fakes.jobs import NEW, OLD
from tests.support.rollouts.cases import K3S_NEW, K3S_OLD, K3S_PATCH, add_k3s_node
from tests.support.rollouts.simulation import RolloutSimulation
from tests.support.samples.noderollouts import ALL, REST, decoded, plain_manifest

HOUR = 3600
NEXT = "v1.24.0"
FIRST = {"name": "first", "size": 1}


def started(**spec):
    sim = RolloutSimulation(5)
    sim.apply(plain=True, **spec)
    sim.run()
    return sim


def soaks(sim):
    return {stage.name: stage.soak for stage in stages_of(sim.rollout)}


def as_stored_by_earlier_release(sim, stages):
    """Drop what release 0.9.0 did not store, and the stages or soaks that were its defaults."""
    sim.edit(stages=msgspec.convert(stages, tuple[Stage, ...] | None))
    sim.rollouts["north"] = replace(sim.rollout, status=replace(sim.status, earlier_stages=None))


@pytest.mark.parametrize("spec", [{}, {"stages": []}, {"stages": [FIRST, REST]}])
def test_one_host_soaks_for_an_hour_and_the_rest_follows_by_itself(spec):
    sim = started(**spec)
    sim.run(HOUR - 60)
    assert (sim.status.reason, sim.versions()) == ("Soaking", {NEW: 1, OLD: 4})
    sim.run(120)
    assert (sim.status.phase, sim.versions()) == ("Completed", {NEW: 5})
    assert sim.rollout.spec == decoded(plain_manifest(**spec)).spec


def test_release_that_dies_late_in_the_hour_reaches_no_second_host():
    sim = started()
    sim.run(HOUR - 60)
    sim.hosts[sim.started[0].node].program().crash(sim.now)
    sim.publish(sim.started[0].node)
    sim.run()
    sim.run(HOUR / 2)
    assert sim.versions() == {NEW: 1, OLD: 4}


def test_explicit_zero_is_respected_and_encoded():
    sim = started(stages=[{**FIRST, "soakSeconds": 0}, REST])
    assert sim.status.phase == "Completed"
    assert msgspec.to_builtins(sim.rollout.spec.stages[0]) == {**FIRST, "soakSeconds": 0}


def test_offline_host_is_no_canary_and_catches_up_without_a_soak():
    sim = RolloutSimulation(2)
    sim.leave("edge-00", shuts_down=True)
    sim.apply(plain=True)
    sim.run()
    sim.run(HOUR + 60)
    assert (sim.status.phase, sim.versions()) == ("Completed", {NEW: 1, OLD: 1})
    sim.come_back("edge-00")
    sim.run()
    assert (sim.status.phase, sim.versions()) == ("Completed", {NEW: 2})


@pytest.mark.parametrize("stages", [None, [FIRST, REST]])
@pytest.mark.parametrize("phase", ["Progressing", "Failed", "Completed"])
def test_revision_of_an_earlier_release_keeps_its_stages_until_the_next(stages, phase):
    sim = RolloutSimulation(5)
    {"Progressing": sim.slow, "Failed": sim.failing, "Completed": set()}[phase].update(sim.nodes)
    sim.apply(stages=stages or [ALL])
    sim.run()
    before = soaks(sim)
    as_stored_by_earlier_release(sim, stages)
    assert soaks(sim) == before
    sim.run()
    assert (sim.status.phase, soaks(sim)) == (phase, before)

    sim.slow.clear()
    sim.failing.clear()
    if phase == "Failed":
        sim.annotate(actions.retry(sim.rollout))
    sim.run()
    assert (sim.status.phase, soaks(sim)) == ("Completed", before)

    sim.edit_template(version=NEXT)
    sim.run()
    assert (sim.status.reason, sim.versions()) == ("Soaking", {NEXT: 1, NEW: 4})


def test_revision_of_an_earlier_release_that_has_not_begun_gets_the_canary():
    sim = RolloutSimulation(5)
    sim.apply(suspend=True)
    sim.run()
    as_stored_by_earlier_release(sim, None)
    sim.edit(suspend=False)
    sim.run()
    assert (sim.status.reason, sim.versions()) == ("Soaking", {NEW: 1, OLD: 4})


def test_stage_that_is_added_to_such_a_revision_soaks():
    sim = RolloutSimulation(5)
    sim.slow.update(sim.nodes)
    sim.apply()
    sim.run()
    as_stored_by_earlier_release(sim, [FIRST, REST])
    sim.run()
    assert soaks(sim) == {"first": HOUR, "rest": 0}


@pytest.mark.parametrize(
    ("old", "new", "is_server_first"), [(K3S_OLD, K3S_NEW, True), (K3S_OLD, K3S_PATCH, True), (K3S_NEW, K3S_OLD, False)]
)
@pytest.mark.parametrize("server", "abcd")
def test_canary_keeps_the_order_of_the_control_plane(server, old, new, is_server_first):
    sim = RolloutSimulation()
    for name in "abcd":
        add_k3s_node(sim, name, "server" if name == server else "agent", old)
    sim.apply(plain=True, template={"version": new, "allowDowngrade": True})
    sim.run()
    sim.run(HOUR + 60)
    assert (sim.status.phase, sim.versions()) == ("Completed", {new: 4})
    assert sim.started[0 if is_server_first else -1].node == server


def test_plan_shows_the_defaults():
    sim = RolloutSimulation(5)
    expected = plan.preview(decoded(plain_manifest()), plan.Cluster((), (), sim.nodes), sim.now)
    assert [line.split()[:5] for line in plan.lines(expected) if line.startswith("canary")] == [
        ["canary", "1", "0", "soak", "1h"]
    ]
    stages = plan.plain(expected)["stages"]
    assert [(one["name"], len(one["nodes"]), one["soakSeconds"]) for one in stages] == [
        ("canary", 1, HOUR),
        ("rest", 4, 0),
    ]


def with_faults_at_first(count, fault, size=20, **spec):
    """Start a rollout on whose first `count` hosts this fault shows."""
    sim = RolloutSimulation(size)

    def break_host(_job, name):
        if len(sim.refusals) < count:
            sim.refusals[name] = fault

    sim.on_start = break_host
    sim.apply(plain=True, **spec)
    sim.run()
    return sim


@pytest.mark.parametrize("code", ["BackUpFailed", "CheckFailed"])
def test_canary_that_fails_before_the_release_runs_is_replaced_within_the_tolerance(code):
    sim = with_faults_at_first(2, {"code": code})
    assert (sim.status.reason, sim.status.failed, sim.versions()) == ("Soaking", 2, {NEW: 1, OLD: 19})
    sim.run(HOUR + 60)
    assert (sim.status.phase, sim.status.failed, sim.versions()) == ("Completed", 2, {NEW: 18, OLD: 2})


@pytest.mark.parametrize(("size", "tolerance", "tried"), [(20, "10%", 3), (20, "0", 1), (3, "100%", 3)])
def test_canaries_are_not_replaced_for_ever(size, tolerance, tried):
    spec = {"template": {"failureTolerate": tolerance}, "onFailure": "RollBack"}
    sim = with_faults_at_first(size, {"code": "BackUpFailed"}, size, **spec)
    assert (sim.status.phase, sim.status.failure.stage, len(sim.started)) == ("Failed", "canary", tried)
    sim.on_start = lambda _job, _name: None
    sim.refusals.clear()
    sim.annotate(actions.retry(sim.rollout))
    sim.run()
    assert (sim.status.reason, sim.versions()[NEW]) == ("Soaking", 1)


def test_canary_on_which_the_release_has_failed_is_not_replaced():
    sim = RolloutSimulation(20)
    sim.failing.update(sim.nodes)
    sim.apply(plain=True)
    sim.run()
    assert (sim.status.phase, len(sim.started)) == ("Failed", 1)


@pytest.mark.parametrize(("failing", "phase"), [(1, "Completed"), (2, "Failed")])
def test_tolerance_of_the_rest_is_a_share_of_all_hosts(failing, phase):
    sim = RolloutSimulation(10)
    sim.apply(plain=True)
    sim.run()
    sim.failing.update([name for name in sim.nodes if name != sim.started[0].node][:failing])
    sim.run(HOUR + 60)
    assert sim.status.phase == phase

"""A rollout of a target about which the Node's Ready condition says nothing."""

import pytest
from msgspec.structs import replace

from beehive.api.objects.nodeupgradejob import LabelSelector
from beehive_cli.rollout import actions, render
from tests.support.fakes.jobs import NEW, OLD
from tests.support.rollouts.hosts import BROKER, CURRENT, EXIT, UPSTREAM
from tests.support.rollouts.simulation import RolloutSimulation
from tests.support.samples.noderollouts import CANARY, REST

STOPPED, HEALTHY = {"state": "Down", "reason": "is stopped"}, {"state": "Healthy"}


def soaking(agent=CURRENT, canaries="a", template=None, **spec):
    sim = RolloutSimulation(3)
    for name in canaries:
        sim.add_node(name, agent=agent, canary="true")
    template = {"target": BROKER, "timeoutSeconds": 86400, **(template or {})}
    sim.apply(template=template, stages=[{**CANARY, "soakSeconds": 600}, REST], **spec)
    sim.run()
    assert sim.status.reason == "Soaking"
    return sim, sim.hosts["a"].program(BROKER)


@pytest.mark.parametrize("restarts", [False, True])
def test_exit_in_the_soak_fails_the_stage_and_the_rollback_goes_on(restarts):
    sim, broker = soaking(onFailure="RollBack", template={"disruptionBudget": {}})
    broker.crash(0, restarts=restarts)  # The host's clock does not matter.
    sim.hosts["edge-00"].program(BROKER).health = STOPPED
    sim.run(700)
    assert sim.status.failure.message.endswith(f"did not stay healthy after their upgrade: a; on a, broker {EXIT}")
    assert (sim.status.phase, sim.versions(BROKER), sim.started_in("rest")) == ("RolledBack", {OLD: 4}, [])


@pytest.mark.parametrize("crashes", [False, True])
@pytest.mark.parametrize("is_noticed", [False, True])
def test_stage_waits_for_a_lost_agent_and_then_takes_its_word(is_noticed, crashes):
    sim, broker = soaking()
    sim.online.remove("a") if is_noticed else sim.silent.add("a")
    if crashes:
        broker.crash(sim.now, restarts=True)
    sim.run(700)
    sim.run(86400)
    assert (sim.status.reason, sim.started_in("rest"), sim.events[-1]) == ("HealthUnknown", [], "HealthUnknown")
    sim.online.add("a")
    sim.silent.clear()
    sim.run()
    assert sim.status.phase == ("Failed" if crashes else "Completed")


def test_lost_agents_within_the_tolerance_are_named():
    sim, _ = soaking(canaries="ab", template={"failureTolerate": "50%"})
    sim.online.remove("b")
    sim.run(700)
    assert sim.status.phase == "Completed"
    assert render.gaps(sim.rollout) == ["Not observed in stage canary: the target's health, which is unknown, on b."]


def test_rollout_goes_on_with_kubeedges_edgecore_and_says_so():
    sim, _ = soaking(UPSTREAM, template={"target": None})
    sim.online.remove("a")
    sim.run(700)
    assert sim.status.phase == "Completed"
    assert sim.status.stages[0].not_observed == "the target's health, which is not reported, on a"


@pytest.mark.parametrize("crashes_again", [False, True])
def test_retry_counts_only_new_crashes(crashes_again):
    sim, broker = soaking()
    broker.crash(sim.now, restarts=True)
    sim.run()
    sim.annotate(actions.retry(sim.rollout))
    sim.run()
    if crashes_again:
        broker.crash(sim.now, restarts=True)
    sim.run(700)
    assert sim.status.phase == ("Failed" if crashes_again else "Completed")


def test_new_release_repairs_the_canary_although_its_node_still_shows_the_crash():
    sim, broker = soaking()
    broker.crash(sim.now)
    sim.run()
    sim.lagging.add("a")
    sim.edit_template(version="v1.24.0")
    sim.run()
    sim.online.remove("a")
    sim.run()
    assert (sim.status.reason, broker.version) == ("HealthUnknown", "v1.24.0")


@pytest.mark.parametrize("crashes", [False, True])
def test_passed_stage_fails_for_a_crash_and_waits_for_a_stopped_service(crashes):
    sim, broker = soaking()
    sim.slow = set(sim.nodes)
    sim.run(700)
    broker.crash(sim.now) if crashes else setattr(broker, "health", STOPPED)
    sim.slow.clear()
    sim.run()
    assert (sim.status.reason, len(sim.started_in("rest"))) == ("NodesUnhealthy" if crashes else "TargetsDown", 1)
    broker.health = HEALTHY
    sim.run()
    assert sim.status.phase == ("Failed" if crashes else "Completed")


def test_crash_stops_a_stage_that_is_still_upgrading():
    sim = RolloutSimulation(5)
    sim.apply(template={"target": BROKER})
    while len(sim.started) < 2:
        sim.turn()
    sim.hosts[sim.started[0].node].program(BROKER).crash(sim.now)
    sim.run()
    assert (sim.status.reason, len(sim.started)) == ("NodesUnhealthy", 2)


def test_catch_up_gives_a_broken_release_only_to_hosts_that_are_down():
    sim, broker = soaking()
    sim.run(700)
    broker.crash(sim.now)
    sim.add_node("late")
    sim.add_node("down")
    sim.hosts["down"].program(BROKER).health = STOPPED
    sim.run()
    assert (sim.status.reason, sim.started_in("catch-up")) == ("TargetsDown", ["down"])
    broker.health |= HEALTHY
    sim.run()
    assert sim.status.reason == "NodesRecovering"
    sim.run(600)
    assert sim.versions(BROKER) == {NEW: 6}


@pytest.mark.parametrize("way_out", ["undo", "revert", "edit"])
def test_stored_stage_with_an_empty_selector_starts_nothing_and_has_a_way_out(way_out):
    sim, _ = soaking()
    canary, rest = sim.rollout.spec.stages
    sim.edit(stages=(replace(canary, selector=LabelSelector(match_labels={})), rest))
    sim.run(700)
    assert (sim.status.phase, len(sim.started)) == ("Invalid", 1)
    assert sim.status.waiting.startswith("spec.stages[0].selector: an empty selector")
    if way_out == "undo":
        sim.annotate(actions.undo(sim.rollout))
    else:
        sim.edit_template(version=OLD) if way_out == "revert" else sim.edit(stages=(canary, rest))
    sim.run()
    assert sim.versions(BROKER) == {NEW if way_out == "edit" else OLD: 4}


WITHOUT_POD = HEALTHY | {"pods": "Pod shop/till stopped running"}


@pytest.mark.parametrize("way_on", ["the Pod returns", "a promotion"])
def test_stopped_pod_holds_the_stage_and_rolls_nothing_back(way_on):
    sim, broker = soaking(onFailure="RollBack")
    broker.health = WITHOUT_POD
    sim.run(60)
    assert "Pod shop/till stopped running" in sim.status.waiting
    sim.run(86400)
    assert "repair or replace the Pod" in sim.status.waiting
    assert 0 < sim.status.waiting.find("beehive rollout undo") < sim.status.waiting.find("beehive rollout promote")
    assert "health is unknown" not in sim.status.waiting
    assert sim.status.failure is None
    assert sim.versions(BROKER) == {NEW: 1, OLD: 3}

    if way_on == "a promotion":
        sim.annotate(actions.promote(sim.rollout))
    else:
        broker.health = HEALTHY
    sim.run(700)

    assert sim.status.phase == "Completed"

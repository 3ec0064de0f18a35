"""A rollout leaves the hosts with an old agent alone and trusts nothing that they report, unless it upgrades agents."""

import pytest
from msgspec.structs import replace

from beehive.api.objects.noderollout import NodeSoak
from beehive.environment import rfc3339
from beehive_cli.rollout import plan
from tests.support.fakes.jobs import NEW, OLD
from tests.support.rollouts.cases import SOAK, broker, fleet, soaking, start
from tests.support.rollouts.hosts import BROKER, CURRENT, SECOND, TOO_OLD, Program
from tests.support.rollouts.simulation import RolloutSimulation
from tests.support.samples.noderollouts import REST

SIZED_CANARY = {"name": "canary", "size": 1, "soakSeconds": SOAK}


def set_agent(sim, name, agent):
    sim.hosts[name].agent = agent
    sim.publish(name)


def old_fleet(agent=TOO_OLD):
    sim = RolloutSimulation()
    for name in "abc":
        sim.add_node(name, agent=agent)
        sim.hosts[name].programs["beehive"] = Program(agent)
        sim.publish(name)
    return sim


@pytest.mark.parametrize("agent", [TOO_OLD, SECOND])
def test_rollout_of_the_agent_gets_an_old_fleet_across_after_a_full_soak(agent):
    sim = old_fleet(agent)

    sim.apply(template={"target": "beehive", "version": CURRENT}, stages=[SIZED_CANARY, REST])
    sim.run()
    sim.run(SOAK - 100)
    assert sim.versions("beehive") == {CURRENT: 1, agent: 2}

    sim.run(200)
    assert sim.status.phase == "Completed"
    assert sim.versions("beehive") == {CURRENT: 3}


def test_host_with_an_old_agent_gets_no_job_and_catches_up_after_the_agents_upgrade():
    sim = fleet()
    set_agent(sim, "edge-00", TOO_OLD)

    start(sim).run(SOAK)
    assert sim.status.phase == "Completed"
    assert "edge-00: skipped (AgentTooOld" in sim.status.waiting
    assert not any("edge-00" in job.spec.node_names for job in sim.created)

    set_agent(sim, "edge-00", CURRENT)
    sim.run()
    assert sim.versions(BROKER) == {NEW: 4}


def test_rollout_over_an_old_fleet_waits_and_then_begins_with_its_canary():
    sim = old_fleet()

    sim.apply(template={"target": BROKER}, stages=[SIZED_CANARY, REST])
    sim.run()
    assert sim.status.waiting.startswith("no node was upgraded; a, b, c: skipped (AgentTooOld")

    for name in "abc":
        set_agent(sim, name, CURRENT)
    sim.run()
    assert sim.versions(BROKER) == {NEW: 1, OLD: 2}


def test_host_that_has_the_version_already_must_soak_in_the_place_of_those_with_old_agents():
    sim = old_fleet()
    sim.add_node("spare", NEW)

    sim.apply(template={"target": BROKER}, stages=[SIZED_CANARY, REST])
    sim.run()

    assert sim.stage_phases() == ["Soaking", "Pending"]


def test_plan_names_the_hosts_with_an_old_agent():
    sim = fleet()
    set_agent(sim, "edge-00", TOO_OLD)
    sim.apply(template={"target": BROKER})

    expected = plan.preview(sim.rollout, plan.Cluster((), (), sim.nodes), sim.now)

    assert [sorted(names) for _, names in expected.stages] == [["a", "edge-01", "edge-02"]]
    assert plan.warnings(expected)[-1].startswith("left alone, because the agent is too old: edge-00;")


@pytest.mark.parametrize("agent", [TOO_OLD, SECOND])
def test_soak_that_an_earlier_cloud_has_begun_waits_for_the_canarys_agent(agent):
    sim = soaking()
    set_agent(sim, "a", agent)

    sim.run(2 * SOAK)
    assert sim.status.reason == "HealthUnknown"
    assert "its agent is too old" in sim.status.waiting

    set_agent(sim, "a", CURRENT)
    sim.run(60)
    assert sim.status.phase == "Completed"


def test_night_of_a_canary_with_an_old_agent_fails_nothing():
    sim = soaking()
    set_agent(sim, "a", TOO_OLD)

    sim.leave("a", shuts_down=True)
    sim.run(2 * SOAK)

    assert sim.status.failure is None
    assert sim.started_in("rest") == []


def test_target_that_an_old_agent_reports_as_broken_stops_the_catch_up():
    sim = soaking()
    sim.run(SOAK)
    set_agent(sim, "a", TOO_OLD)

    broker(sim).crash(sim.now)
    sim.add_node("late")
    sim.run(SOAK)

    assert sim.hosts["late"].program(BROKER).version == OLD


@pytest.mark.parametrize(("agent", "phase"), [(CURRENT, "Progressing"), (TOO_OLD, "Completed")])
def test_only_a_recent_agent_is_a_witness_in_a_comparison(agent, phase):
    """A probe that has never passed on the canary counts only if it is known to pass on most other hosts."""
    sim = soaking()
    for name in sim.hosts.keys() - {"a"}:
        set_agent(sim, name, agent)

    broker(sim).health = {"state": "Degraded", "reason": "fails probe ready"}
    sim.run(2 * SOAK)

    assert sim.status.phase == phase


def test_clock_that_an_earlier_cloud_has_stored_does_not_shorten_the_soak():
    sim = soaking()
    clock = NodeSoak(name="a", seconds=SOAK, since=rfc3339(sim.now - SOAK), shutdowns=1)
    row = replace(sim.status.stages[0], soaks=(clock,), observed_time=rfc3339(sim.now))
    sim.rollouts["north"] = replace(sim.rollout, status=replace(sim.status, stages=(row, *sim.status.stages[1:])))

    sim.run(SOAK - 100)
    assert sim.status.reason == "Soaking"

    sim.run(200)
    assert sim.status.phase == "Completed"

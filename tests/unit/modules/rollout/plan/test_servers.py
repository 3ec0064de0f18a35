"""A rollout of Kubernetes for the agents, beside one for the servers."""

import pytest

from beehive_cli.doctor.checks.unattended import find_uncovered
from beehive_cli.rollout import actions
from tests.support.rollouts.cases import (
    K3S_NEW,
    K3S_NEXT,
    K3S_OLD,
    K3S_PATCH,
    SOAK,
    STOPPED,
    add_k3s_node,
    k3s_cluster,
    roll_out_k3s,
)


def both(version, sim=None, **template):
    sim = sim or k3s_cluster()
    roll_out_k3s(sim, "agent", version, **template)
    roll_out_k3s(sim, "server", version)
    sim.run()
    return sim


@pytest.mark.parametrize("version", [K3S_NEW, K3S_PATCH])
def test_agents_wait_until_the_servers_have_completed(version):
    sim = both(version)
    assert (sim.status.reason, sim.versions()) == ("WaitingForServers", {version: 1, K3S_OLD: 2})
    assert sim.status.waiting.endswith(
        f"agent-1, agent-2: waiting until rollout servers has completed {version} on the servers"
    )
    sim.run(SOAK)
    assert (sim.status.phase, sim.versions()) == ("Completed", {version: 3})


def test_agents_wait_for_a_version_that_has_failed_on_the_servers_even_after_its_revert():
    sim = k3s_cluster()
    sim.failing.add("server")
    both(K3S_PATCH, sim)
    assert (sim.rollouts["servers"].status.phase, sim.status.reason) == ("Failed", "WaitingForServers")
    roll_out_k3s(sim, "server", K3S_OLD)
    sim.run()
    assert (sim.status.reason, sim.versions()) == ("WaitingForServers", {K3S_OLD: 3})
    sim.failing.clear()
    roll_out_k3s(sim, "server", "v1.30.6+k3s1")
    sim.run()
    sim.run(SOAK)
    assert (sim.status.reason, sim.versions()[K3S_PATCH]) == ("WaitingForServers", 0)
    roll_out_k3s(sim, "agent", "v1.30.6+k3s1")
    sim.run()
    assert sim.status.phase == "Completed"


def test_doctor_names_the_nodes_that_no_rollout_of_kubernetes_has():
    sim = both(K3S_PATCH)
    add_k3s_node(sim, "etcd-only", "etcd")
    specs = [rollout.spec.job_spec() for rollout in sim.rollouts.values()]
    assert (find_uncovered(specs, sim.nodes), find_uncovered([], sim.nodes)) == (["etcd-only"], [])


def test_repair_does_not_wait_but_passes_no_stage():
    sim = k3s_cluster()
    sim.hosts["agent-1"].program().health = STOPPED
    both(K3S_PATCH, sim)
    assert (sim.status.reason, sim.hosts["agent-1"].program().version) == ("WaitingForServers", K3S_PATCH)


def test_downgrade_does_not_wait():
    sim = k3s_cluster()
    sim.slow.add("server")
    assert both("v1.30.3+k3s1", sim, allowDowngrade=True).status.phase == "Completed"


def test_rollback_does_not_wait():
    sim = both(K3S_PATCH)
    sim.run(SOAK)
    sim.hosts["server"].program().crash(sim.now)
    sim.change_on_host("server", K3S_OLD, rollback=True)
    sim.run()
    sim.annotate(actions.undo(sim.rollout))
    sim.run()
    assert (sim.rollouts["servers"].status.phase, sim.status.phase) == ("Failed", "RolledBack")


def test_rollout_that_selects_a_server_waits_for_no_other():
    sim = k3s_cluster()
    add_k3s_node(sim, "second-server", "server")
    sim.set_label("second-server", "role", "agent")
    assert both(K3S_PATCH, sim).status.phase == "Completed"


def test_host_that_is_two_minor_versions_behind_is_named_and_upgraded_once_it_is_within_reach():
    sim = k3s_cluster()
    for name in sim.nodes:
        sim.change_on_host(name, K3S_NEXT)
    add_k3s_node(sim, "ship", "agent")
    roll_out_k3s(sim, "agent", K3S_NEXT)
    sim.run()
    assert (sim.status.phase, sim.status.skipped, sim.status.behind) == ("Completed", 1, 1)
    assert sim.status.waiting == (
        "ship: out of reach (it runs v1.30, and a minor version cannot be skipped; "
        "go to v1.31 first: add such a version to spec.via)"
    )
    sim.create_job(["ship"], K3S_NEW)
    sim.run()
    assert (sim.versions(), sim.status.behind, sim.status.waiting) == ({K3S_NEXT: 4}, 0, "")

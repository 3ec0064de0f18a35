"""A rollout checks all its nodes before it upgrades the first control plane, which cannot go back."""

from tests.support.rollouts.cases import KUBEADM_NEW, KUBEADM_OLD, SOAK, kubeadm_rollout


def test_obstacle_on_a_worker_holds_the_control_plane_until_it_is_gone():
    sim = kubeadm_rollout(obstacles={"worker-1": "the disk is full; free some space"})
    sim.run(SOAK)
    assert (sim.status.reason, sim.versions()) == ("ObstaclesFound", {KUBEADM_OLD: 3})
    assert "worker-1: the disk is full" in sim.status.waiting

    sim.obstacles.clear()
    for _ in range(3):
        sim.run(SOAK)

    assert (sim.status.phase, sim.versions()) == ("Completed", {KUBEADM_NEW: 3})


def test_obstacle_within_the_tolerance_holds_nothing():
    sim = kubeadm_rollout(obstacles={"worker-1": "the disk is full"}, failureTolerate="50%")

    assert sim.versions()[KUBEADM_NEW] == 1


def test_obstacle_on_the_control_plane_is_never_tolerated():
    sim = kubeadm_rollout(obstacles={"server": "an edit"}, failureTolerate="50%")

    assert (sim.status.reason, sim.versions()) == ("ObstaclesFound", {KUBEADM_OLD: 3})


def test_host_that_cannot_be_checked_holds_nothing_and_the_nodes_are_checked_once():
    sim = kubeadm_rollout(offline="worker-1")
    for _ in range(3):
        sim.run(SOAK)

    assert sim.versions()[KUBEADM_NEW] == 2
    assert sum(job.spec.rehearse is not None for job in sim.created) == 1

"""A rollout prefetches its next stage while the current one soaks."""

import pytest

from beehive.api.objects.noderollout import PREFETCH_LABEL
from beehive_cli.rollout import actions
from tests.support.fakes.jobs import NEW
from tests.support.rollouts.simulation import RolloutSimulation, job_size
from tests.support.samples.noderollouts import REST

TEMPLATE = {"concurrency": 3, "prefetch": {"concurrency": 2}}
STAGES = [
    {"name": "canary", "size": 1, "soakSeconds": 600},
    {"name": "prefetch", "size": 5, "approval": "Manual"},
    REST,
]


def prefetching(sim):
    """Return the nodes of the prefetch jobs, each with its stage."""
    jobs = [job for job in sim.jobs.values() if PREFETCH_LABEL in job.metadata.labels]
    return sorted((name, job.metadata.labels[PREFETCH_LABEL]) for job in jobs for name in job.spec.node_names)


def counts(sim):
    return [row.prefetched for row in sim.status.stages]


def test_exactly_the_nodes_of_the_next_stage_prefetch():
    sim = RolloutSimulation(12)
    with job_size(2):
        sim.apply(template=TEMPLATE, stages=STAGES)
        sim.run()
        ahead = prefetching(sim)
        assert (sim.status.reason, counts(sim), sim.versions()[NEW]) == ("Soaking", [None, 5, None], 1)
        sim.run(600)
        assert ahead == sorted((name, "prefetch") for name in sim.started_in("prefetch"))
        ahead = prefetching(sim)
        assert (sim.status.phase, counts(sim), sim.versions()[NEW]) == ("AwaitingApproval", [None, None, 6], 6)
        sim.annotate(actions.approve(sim.rollout, "prefetch"))
        sim.run()
    assert ahead == sorted((name, "rest") for name in sim.started_in("rest"))
    assert (sim.status.phase, sim.status.done, prefetching(sim), counts(sim)) == ("Completed", "12/12", [], [None] * 3)


def test_nothing_is_prefetched_before_the_canary_is_upgraded_or_without_the_field():
    sim, plain = RolloutSimulation(8), RolloutSimulation(8)
    sim.slow = set(sim.nodes)
    sim.apply(template=TEMPLATE, stages=STAGES)
    plain.apply(stages=STAGES)
    for one, reason in ((sim, "Upgrading"), (plain, "Soaking")):
        one.run()
        assert (one.status.reason, prefetching(one), counts(one)) == (reason, [], [None] * 3)


@pytest.mark.parametrize("event", ["failure", "new version"])
def test_prefetch_ends_with_its_revision(event):
    sim = RolloutSimulation(8)
    sim.apply(template=TEMPLATE, stages=STAGES)
    sim.run()
    assert prefetching(sim)
    if event == "failure":
        sim.set_ready(sim.started_in("canary")[0], False)
    else:
        sim.slow = set(sim.nodes)
        sim.apply(template=TEMPLATE | {"version": "v1.24.0"}, stages=STAGES)
    sim.run()
    assert (prefetching(sim), counts(sim)) == ([], [None] * 3)


def test_prefetch_jobs_are_pinned_to_the_digest_that_the_canary_got():
    sim = RolloutSimulation(8)
    sim.digest = "sha256:" + "a" * 64
    lookup = {"imageDigestGatter": {"registryAPI": {"host": "registry.example", "token": ""}}}
    sim.apply(template=TEMPLATE | lookup, stages=STAGES)
    sim.run()
    assert sim.created[-1].metadata.labels[PREFETCH_LABEL] == "prefetch"
    assert sim.created[-1].spec.image_digest_gatter.digests == {"amd64": sim.digest}

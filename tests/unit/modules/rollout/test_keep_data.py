"""An undo or an `onFailure` that keeps the data creates no job, and stores no status, that would restore it."""

from functools import partial

import pytest

from beehive.api.objects import noderollout as api
from beehive.api.objects import rollout_revisions
from beehive_cli.job import explain
from beehive_cli.job import rollback as job_rollback
from beehive_cli.rollout import actions
from tests.support.fakes.jobs import NEW, OLD
from tests.support.rollouts.simulation import RolloutSimulation
from tests.support.samples.noderollouts import CANARY, REST

OLDER = "v1.21.0"
undo_keeping_data = partial(actions.undo, keeps_data=True)


@pytest.fixture
def sim():
    made = RolloutSimulation()
    made.add_node("edge-0", canary="true")
    made.add_node("edge-1")
    made.add_node("edge-2", OLDER)
    return made


def complete(sim, **spec):
    sim.apply(stages=[CANARY, REST], **spec)
    sim.run()


def request(sim, action):
    sim.annotate(action(sim.rollout))
    sim.run()


def rollback_specs(sim):
    return [job.spec for job in sim.jobs.values() if job.metadata.labels[api.STAGE_LABEL] == api.ROLLBACK_STAGE]


def versions(sim):
    return [host.program(None).version for host in sim.hosts.values()]


def assert_only_data_is_kept(sim):
    specs = rollback_specs(sim)
    assert specs
    assert all(spec.rollback is None and spec.rollback_keeping_data for spec in specs)
    assert (sim.status.failure.roll_back, sim.status.failure.roll_back_keeping_data) == (False, True)


def test_undo_returns_each_node_to_its_own_version_in_a_job_for_that_version(sim):
    complete(sim)
    request(sim, undo_keeping_data)
    assert (sim.status.phase, versions(sim)) == ("RolledBack", [OLD, OLD, OLDER])
    assert_only_data_is_kept(sim)
    assert api.UNDO not in sim.rollout.metadata.annotations
    assert explain._versions(list(sim.jobs.values())[-1]).endswith("(rollback, keeping the data)")


def test_failed_stage_is_rolled_back_with_todays_data(sim):
    sim.failing = {"edge-1"}
    complete(sim, onFailure="RollBackKeepingData")
    assert (sim.status.phase, versions(sim)) == ("RolledBack", [OLD, OLD, OLDER])
    assert_only_data_is_kept(sim)


def test_default_still_restores_the_data(sim):
    complete(sim)
    request(sim, actions.undo)
    assert [(bool(spec.rollback), spec.rollback_keeping_data) for spec in rollback_specs(sim)] == [(True, None)]


def test_incomplete_undo_is_continued_in_the_same_way(sim):
    complete(sim)
    sim.online.remove("edge-1")
    request(sim, undo_keeping_data)
    assert versions(sim) == [OLD, NEW, OLDER]
    assert actions.advice(sim.rollout).endswith("--keep-data")
    sim.online.add("edge-1")
    sim.run()
    assert versions(sim) == [OLD, OLD, OLDER]
    assert_only_data_is_kept(sim)


def test_request_that_keeps_the_data_outranks_an_ordinary_one(sim):
    complete(sim)
    value = rollout_revisions.request_value(sim.status)
    request(sim, lambda _: {"metadata": {"annotations": {api.UNDO: value, api.UNDO_KEEPING_DATA: value}}})
    assert_only_data_is_kept(sim)


def test_later_request_withdraws_one_of_the_other_kind(sim):
    complete(sim)
    sim.annotate(actions.undo(sim.rollout))
    assert undo_keeping_data(sim.rollout)["metadata"]["annotations"][api.UNDO] is None


def test_job_rollback_creates_one_job_for_each_version(sim):
    complete(sim)
    job = next(job for job in sim.jobs.values() if "edge-2" in job.spec.node_names)
    selection = job_rollback.select(job, sim.nodes)
    manifests = job_rollback.manifests_keeping_data(job, selection, "back", {})
    jobs = {item["metadata"]["name"]: (item["spec"]["version"], item["spec"]["nodeNames"]) for item in manifests}
    assert jobs == {"back-1": (OLDER, ["edge-2"]), "back-2": (OLD, ["edge-1"])}
    assert all("rollback" not in item["spec"] and item["spec"]["rollbackKeepingData"] for item in manifests)
    assert "keeps its data" in job_rollback.describe(job, selection, 1, keeps_data=True)[-1]

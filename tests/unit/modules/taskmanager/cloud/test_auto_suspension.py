"""A job that is more than 24 hours old when the controller first sees it is held until it is resumed."""

import msgspec
import pytest
from msgspec.structs import replace

from beehive.api.objects import noderebootpolicy, noderollout
from beehive.api.objects.meta import condition
from beehive.api.objects.nodeupgradejob import FINALIZER, JobStatus, NodeUpgradeJobSpec
from beehive.api.objects.restored import ORIGINAL_UID
from beehive.environment import rfc3339
from beehive.errors import RejectedError
from beehive.messages.kubernetes import Jobs, PatchJob, PatchNode, RecordEvent
from beehive_cli.job import actions
from beehive_cli.job.explain import reasons
from tests.support.fakes.jobs import phases
from tests.support.taskmanager.controller import ControllerHarness, unreachable
from tests.vectors import vector

pytestmark = pytest.mark.virtual_time
DAY = 24 * 3600
COMMAND = "beehive job resume north"
both_kinds = pytest.mark.parametrize("begun", [False, True], ids=["never-started", "in-progress"])


def left_over(environment, begun, age=DAY + 60):
    """Build a cluster with a job left by KubeEdge. If `begun`, edge-a is in progress and edge-b has failed."""
    cluster = ControllerHarness(environment, "edge-a", "edge-b")
    spec = NodeUpgradeJobSpec(version="v1.23.1", node_names=("edge-a", "edge-b"), failure_tolerate="0.5")
    job = cluster.store.add_job("north", spec)
    if begun:
        status = msgspec.convert(vector("cr_v1alpha2_nodeupgradejob_in_progress")["status"], JobStatus)
        cluster.store.jobs["north"] = replace(
            job, status=status, metadata=replace(job.metadata, finalizers=(FINALIZER,))
        )
    backdate(cluster, age)
    cluster.connect("edge-a", "edge-b")
    return cluster


def backdate(cluster, age):
    job = cluster.store.jobs["north"]
    metadata = replace(job.metadata, creation_timestamp=rfc3339(cluster.environment.now() - age))
    cluster.store.jobs["north"] = replace(job, metadata=metadata)


def touched(cluster):
    return bool(cluster.started() or cluster.writes(PatchNode))


def suspension(cluster):
    suspended = condition(cluster.status().conditions, "Suspended")
    return suspended.status, suspended.reason


@both_kinds
async def test_old_job_is_held_with_an_explanation(environment, begun):
    cluster = left_over(environment, begun)
    async with cluster.run_controller():
        await cluster.advance(1000)
        assert not touched(cluster)
        assert phases(cluster.status())["edge-a"] == ("InProgress" if begun else "Pending"), "it does not time out"
        assert suspension(cluster) == ("True", "Held")
        assert condition(cluster.status().conditions, "Progressing").status == "False"
        (event,) = cluster.peers.all_of(RecordEvent)
        assert (event.reason, event.warning) == ("Held", True)
        described = " ".join(reasons(cluster.store.jobs["north"], environment.now()))
        for text in (cluster.status().waiting, event.note, described):
            assert "more than 24 hours old" in text
            assert COMMAND in text


@both_kinds
async def test_hold_and_release_survive_leader_changes(environment, begun):
    cluster = left_over(environment, begun)
    async with cluster.run_controller():
        await cluster.advance()
    async with cluster.run_controller():
        await cluster.advance(1000)
        assert (touched(cluster), cluster.events()) == (False, [])
        cluster.edit("north", **actions.resume(cluster.store.jobs["north"]))
        await cluster.advance()
        assert (cluster.started(), cluster.is_cordoned("edge-a")) == (["edge-a#1"], True)
        assert cluster.events() == ["Released"]
    async with cluster.run_controller():
        await cluster.advance()
        assert suspension(cluster) == ("False", "Running")
        cluster.edit("north", suspend=True)
        await cluster.advance()
        assert (suspension(cluster), cluster.is_cordoned("edge-a")) == (("True", "Suspended"), True)


@both_kinds
async def test_a_release_before_the_first_status_write_counts(environment, begun):
    cluster = left_over(environment, begun)
    cluster.intercept = lambda write: None if isinstance(write, PatchJob | PatchNode) else unreachable(write)
    async with cluster.run_controller():
        await cluster.advance()
        assert (cluster.store.jobs["north"].spec.suspend, touched(cluster)) == (True, False)
        cluster.edit("north", suspend=False)
    cluster.intercept = None
    async with cluster.run_controller():
        await cluster.advance()
        assert cluster.started() == ["edge-a#1"]


@both_kinds
async def test_no_node_is_touched_while_the_hold_cannot_be_written(environment, begun):
    cluster = left_over(environment, begun)
    cluster.intercept = lambda write: unreachable(write) if isinstance(write, PatchJob) else None
    async with cluster.run_controller():
        await cluster.advance(100)
        assert cluster.store.writes == []
        cluster.intercept = None
        await cluster.advance(100)
        assert (suspension(cluster), touched(cluster)) == (("True", "Held"), False)


@both_kinds
async def test_aborting_a_held_job_ends_it_without_touching_a_node(environment, begun):
    cluster = left_over(environment, begun)
    async with cluster.run_controller():
        await cluster.advance()
        cluster.edit("north", abort=True)
        await cluster.advance()
        assert (cluster.status().phase, cluster.status().reason, touched(cluster)) == ("Failure", "Aborted", False)


@both_kinds
async def test_a_job_just_under_the_limit_starts(environment, begun):
    cluster = left_over(environment, begun, age=DAY - 60)
    async with cluster.run_controller():
        await cluster.advance(120)
        assert (cluster.started(), cluster.store.jobs["north"].spec.suspend) == (["edge-a#1"], False)


@pytest.mark.parametrize("pruned", [False, True])
async def test_old_job_started_by_beehive_continues(environment, pruned):
    """This also applies if the cache holds the job as KubeEdge's CRD returned it, without observedGeneration."""
    cluster = left_over(environment, begun=False, age=0)
    async with cluster.run_controller():
        await cluster.advance()
    backdate(cluster, 30 * DAY)
    if pruned:
        job = cluster.store.jobs["north"]
        cached = replace(job, status=replace(job.status, observed_generation=0, conditions=None))
        cluster.lists = lambda _: Jobs((cached,))
    async with cluster.run_controller():
        await cluster.advance()
        assert not cluster.store.jobs["north"].spec.suspend
        assert (cluster.is_cordoned("edge-a"), cluster.writes(PatchNode)) == (True, 1)


async def test_an_old_job_that_has_ended_is_not_held(environment):
    cluster = left_over(environment, begun=False)
    status = msgspec.convert(vector("cr_v1alpha2_nodeupgradejob_failure")["status"], JobStatus)
    cluster.store.jobs["north"] = replace(cluster.store.jobs["north"], status=status)
    async with cluster.run_controller():
        await cluster.advance()
        assert cluster.store.writes == []


@pytest.mark.parametrize("with_status", [False, True], ids=["spec-only", "with-status"])
@pytest.mark.parametrize("by_label", [False, True], ids=["annotation", "velero-label"])
async def test_restored_copy_is_held_until_it_is_resumed(environment, with_status, by_label):
    original = ControllerHarness(environment, "edge-a")
    original.connect("edge-a")
    async with original.run_controller():
        original.apply("edge-a", allow_downgrade=True, retry=2)
        await original.advance(30)
        assert original.started(), "a new job starts whatever its retry is"
    saved = original.store.jobs["north"]
    marks = {"annotations": None, "labels": {"velero.io/restore-name": "nightly"}} if by_label else {}
    metadata = replace(saved.metadata, uid="new-uid", creation_timestamp=rfc3339(environment.now()), **marks)

    cluster = ControllerHarness(environment, "edge-a")
    cluster.store.jobs["north"] = replace(
        saved,
        metadata=replace(metadata, resource_version=cluster.store.next()),
        status=saved.status if with_status else JobStatus(phase=""),
    )
    cluster.connect("edge-a")
    async with cluster.run_controller():
        await cluster.advance(60)
        assert not touched(cluster)
        assert suspension(cluster) == ("True", "Held")
        assert "restored copy" in cluster.status().waiting
        cluster.edit("north", suspend=False)
        await cluster.advance()
        assert cluster.started()
        assert suspension(cluster) == ("False", "Running")


@pytest.mark.parametrize(
    "owner",
    [(noderollout.ROLLOUT_LABEL, noderollout.UID_LABEL), (noderebootpolicy.POLICY_LABEL, noderebootpolicy.UID_LABEL)],
    ids=["rollout", "policy"],
)
async def test_restored_copy_of_an_owned_job_cannot_be_resumed(environment, owner):
    cluster = left_over(environment, begun=False, age=0)
    job = cluster.store.jobs["north"]
    metadata = replace(job.metadata, labels=dict.fromkeys(owner, "earlier"), annotations={ORIGINAL_UID: "another"})
    cluster.store.jobs["north"] = replace(job, metadata=metadata)
    async with cluster.run_controller():
        await cluster.advance(60)
        cluster.edit("north", suspend=False)
        await cluster.advance(60)
        assert (touched(cluster), suspension(cluster)) == (False, ("True", "Held"))
        assert cluster.status().waiting.endswith("beehive job delete north")
        with pytest.raises(RejectedError, match="beehive job delete north"):
            actions.resume(cluster.store.jobs["north"])

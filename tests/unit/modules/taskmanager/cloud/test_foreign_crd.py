"""Behaviour under a foreign CRD such as KubeEdge's, which hides Beehive's fields and makes job writes fail."""

from typing import Any

import pytest
from msgspec.structs import replace

from beehive.api.objects.nodeupgradejob import JobStatus, NodeEntry, NodeUpgradeJob
from beehive.environment import Environment
from beehive.messages.kubernetes import Jobs, ListJobs, PatchJob, PatchJobStatus, Rejected
from beehive.messages.tasks import LeaseRequest
from modules.clients.kube.crd_check import FOREIGN_CRD
from tests.support.fakes.jobs import a_report, success
from tests.support.taskmanager.controller import ControllerHarness

pytestmark = pytest.mark.virtual_time
MINE: dict[str, Any] = {"uid": "uid-of-north"}


class OtherDefinition:
    """A simulated foreign CRD. While it is `installed`, jobs have only KubeEdge's fields and writes are rejected."""

    def __init__(self, cluster: ControllerHarness, installed: bool = True) -> None:
        self.cluster, self.installed, self.writes = cluster, installed, 0
        cluster.intercept, cluster.lists = self.refuse, self.read

    def refuse(self, request: object) -> Rejected | None:
        if not self.installed or not isinstance(request, PatchJobStatus | PatchJob):
            return None
        self.writes += 1
        return FOREIGN_CRD

    def read(self, _: ListJobs) -> Jobs | None:
        return Jobs(tuple(pruned(job) for job in self.cluster.store.jobs.values())) if self.installed else None


def pruned(job: NodeUpgradeJob) -> NodeUpgradeJob:
    spec = replace(job.spec, suspend=False, abort=False, retry=0, on_offline="Skip", allow_downgrade=False)
    entries = (
        NodeEntry(node_name=one.node_name, phase=one.phase, reason=one.reason, action_flow=one.action_flow)
        for one in job.status.node_status or ()
    )
    status = JobStatus(phase=job.status.phase, reason=job.status.reason, node_status=tuple(entries))
    return replace(job, spec=spec, status=status)


async def test_foreign_crd_is_reported_and_job_resumes_after_fix(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    definition = OtherDefinition(cluster)
    async with cluster.run_controller():
        cluster.apply("a", "b")
        await cluster.advance(600)
        assert cluster.events().count("StatusRefused") == 1
        assert "job north cannot be written: the installed CustomResourceDefinition" in cluster.manager.warning
        assert "beehive crd | kubectl apply" in cluster.manager.warning
        assert definition.writes <= 65, "it is tried ever more rarely"
        assert (cluster.started(), cluster.is_cordoned("a")) == ([], False)
        definition.installed = False
        await cluster.until(lambda: cluster.started() == ["a#1"], "it goes on by itself", limit=35)
        assert cluster.manager.warning == ""


async def test_crd_replaced_during_a_job_loses_nothing(environment: Environment) -> None:
    """A KubeEdge upgrade replaces Beehive's CRD with its own while nodes are being upgraded."""
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    definition = OtherDefinition(cluster, installed=False)
    async with cluster.run_controller():
        cluster.apply("a", "b", timeout_seconds=3600)
        await cluster.until(lambda: cluster.started() == ["a#1"], "the first is told")
        definition.installed = True
        await cluster.deliver("a", success(**MINE))
        await cluster.advance(300)
        assert definition.writes > 1
        assert (set(cluster.started()), cluster.cancelled()) == ({"a#1"}, [])
        assert cluster.acknowledged() == [], "its word stands nowhere"
        definition.installed = False
        await cluster.until(lambda: cluster.started()[-1] == "b#1", "the second is told", limit=35)
        await cluster.deliver("b", success(**MINE))
        await cluster.until(lambda: cluster.status().phase == "Completed", "it ends")
        await cluster.advance()
        assert sorted(cluster.acknowledged()) == ["a#1.4", "b#1.4"]
        assert {one.attempt for one in cluster.status().node_status or ()} == {1}


async def test_restart_under_foreign_crd_cancels_and_loses_nothing(environment: Environment) -> None:
    """Under that CRD the job has no attempts and is not suspended. Both return at the same resourceVersion."""
    cluster = ControllerHarness(environment, "a", "b", "c")
    cluster.connect("a", "b", "c")
    definition = OtherDefinition(cluster, installed=False)
    async with cluster.run_controller():
        cluster.apply("a", "b", "c", timeout_seconds=3600, concurrency=2)
        await cluster.until(lambda: cluster.started() == ["a#1", "b#1"], "two are told")
        cluster.edit("north", suspend=True)
        await cluster.deliver("a", success(**MINE))
        await cluster.until(lambda: cluster.acknowledged() == ["a#1.4"], "one is done, so the third could be told")
    definition.installed = True
    async with cluster.run_controller():
        await cluster.advance()
        await cluster.deliver("b", a_report(2, action="Upgrade", **MINE))
        await cluster.deliver("b", LeaseRequest(job="north", attempt=1, action="Upgrade", **MINE))
        await cluster.deliver("b", success(**MINE), ticket=7)
        await cluster.advance(60)
        assert (cluster.cancelled(), cluster.acknowledged()) == ([], ["a#1.4"])
        assert cluster.answers() == [(7, "not-yet")]
        definition.installed = False
        await cluster.advance(60)
        await cluster.deliver("b", success(**MINE))
        await cluster.until(lambda: cluster.acknowledged() == ["a#1.4", "b#1.4"], "its word stands")
        await cluster.advance(60)
        assert (set(cluster.started()), cluster.cancelled()) == ({"a#1", "b#1"}, [])
        assert cluster.entry("c").phase == "Pending", "the job is suspended"


async def test_late_report_under_foreign_crd_is_not_acked(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    async with cluster.run_controller():
        cluster.apply("a")
        await cluster.advance(320)
    definition = OtherDefinition(cluster)
    async with cluster.run_controller():
        await cluster.deliver("a", success(**MINE))
        await cluster.advance()
        assert (cluster.acknowledged(), cluster.entry("a").phase) == ([], "Unknown")
    definition.installed = False
    async with cluster.run_controller():
        await cluster.deliver("a", success(**MINE))
        await cluster.advance()
        assert (cluster.acknowledged(), cluster.entry("a").phase) == (["a#1.4"], "Successful")


async def test_deletion_under_foreign_crd_cancels_the_attempt(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    async with cluster.run_controller():
        cluster.apply("a")
        await cluster.advance()
    OtherDefinition(cluster)
    cluster.delete_quietly(cluster.store.jobs["north"])
    async with cluster.run_controller():
        await cluster.advance()
        assert cluster.cancelled()[0] == "a#1"

"""With the default settings, jobs continue after the API server was unreachable, slow or rejecting writes."""

import asyncio
import gc
from itertools import count
from typing import Any

import pytest

from beehive.environment import Environment
from beehive.messages.kubernetes import ListJobs, PatchJob, PatchJobStatus, PatchNode, Rejected, Unreachable
from modules.clients.kube.responses import Reply, write_failure
from modules.taskmanager.cloud.job_state import JobState
from modules.taskmanager.config import CloudConfig
from tests.support.fakes.jobs import a_report, phases, success
from tests.support.taskmanager.controller import ControllerHarness, Write, unreachable

pytestmark = pytest.mark.virtual_time
MINE: dict[str, Any] = {"uid": "uid-of-north"}
SHIPPED = CloudConfig()
BACK = 15.0
"""Seconds after an outage within which the pending writes must be stored."""
FORBIDDEN = Rejected("no rights", may_pass=True)
WEBHOOK = Reply(400, b'{"message":"admission webhook freeze denied the request"}')
POLICY = Reply(422, b'{"reason":"Invalid","details":{"causes":[{"message":"ValidatingAdmissionPolicy denied it"}]}}')


def connected(environment: Environment, *nodes: str) -> ControllerHarness:
    cluster = ControllerHarness(environment, *nodes)
    cluster.connect(*nodes)
    return cluster


@pytest.mark.parametrize("reply", [WEBHOOK, POLICY, Reply(404, b"404 page not found")])
async def test_report_is_stored_after_a_transient_rejection(environment: Environment, reply: Reply) -> None:
    cluster = connected(environment, "a")
    async with cluster.run_controller(SHIPPED):
        cluster.apply("a")
        await cluster.until(cluster.started, "it is told")
        cluster.intercept = lambda _: write_failure(reply)
        await cluster.deliver("a", success(**MINE))
        await cluster.advance(10)
        assert (cluster.acknowledged(), cluster.cancelled()) == ([], [])
        cluster.intercept = None
        await cluster.until(cluster.acknowledged, "it stands", limit=BACK)
        assert cluster.entry("a").phase == "Successful"


@pytest.mark.parametrize("outage", [302, 312, 322])
@pytest.mark.parametrize("kind", [PatchJobStatus, PatchNode])
async def test_writes_resume_soon_after_an_outage(environment: Environment, kind: type[Write], outage: float) -> None:
    cluster = connected(environment, "a")
    async with cluster.run_controller(SHIPPED):
        cluster.apply("a")
        await cluster.advance()
        cluster.intercept = lambda request: unreachable(request) if isinstance(request, kind) else None
        await cluster.deliver("a", success(**MINE))
        await cluster.advance(outage)
        cluster.intercept = None
        await cluster.until(lambda: cluster.acknowledged() and not cluster.is_cordoned("a"), "all stands", limit=BACK)


def fail_from_the_first_cordon(cluster: ControllerHarness, answer: object) -> None:
    def intercept(request: Write) -> object:
        if not isinstance(request, PatchNode):
            return None
        cluster.intercept = lambda _: answer
        return answer

    cluster.intercept = intercept


async def must_have_their_whole_time(cluster: ControllerHarness) -> None:
    """End the outage and check that both nodes get their full timeout. One reports late, and the other never."""
    cluster.intercept = None
    await cluster.until(lambda: len(cluster.started()) == 2, "both are told", limit=BACK)
    await cluster.advance(290)
    assert phases(cluster.status()) == {"a": "InProgress", "b": "InProgress"}
    await cluster.deliver("a", success(**MINE))
    await cluster.advance(15)
    assert phases(cluster.status()) == {"a": "Successful", "b": "Unknown/TimedOut"}


@pytest.mark.parametrize(
    ("answer", "outage"),
    [(answer, outage) for answer in (unreachable(None), FORBIDDEN) for outage in (275, 298, 300.5, 306, 402, 407)],
)
async def test_outage_before_cordon_fails_no_node(environment: Environment, answer: object, outage: float) -> None:
    cluster = connected(environment, "a", "b")
    fail_from_the_first_cordon(cluster, answer)
    async with cluster.run_controller(SHIPPED):
        cluster.apply("a", "b", concurrency=2)
        await cluster.advance(outage)
        await must_have_their_whole_time(cluster)


async def test_assignment_found_after_outage_fails_no_node(environment: Environment) -> None:
    cluster = connected(environment, "a", "b")

    def stores_the_marks_and_goes(request: Write) -> object:
        if cluster.status().phase != "Init":
            return None
        cluster.store.patched(request)
        cluster.intercept = unreachable
        return unreachable(request)

    cluster.intercept = stores_the_marks_and_goes
    async with cluster.run_controller(SHIPPED):
        cluster.apply("a", "b", concurrency=2)
        await cluster.advance(400)
        await must_have_their_whole_time(cluster)


async def test_abort_ends_a_job_whose_cordon_hangs(environment: Environment) -> None:
    cluster = connected(environment, "a")
    cluster.intercept = lambda request: unreachable(request) if isinstance(request, PatchNode) else None
    async with cluster.run_controller(SHIPPED):
        cluster.apply("a")
        await cluster.advance(400)
        cluster.edit("north", abort=True)
        await cluster.until(lambda: cluster.status().reason == "Aborted", "it ends", limit=BACK)
        assert phases(cluster.status()) == {"a": "Failure/CordonFailed"}, "it was never told, so it is not silent"


async def test_outage_before_cordon_spares_a_previously_busy_node(environment: Environment) -> None:
    cluster = connected(environment, "a")
    async with cluster.run_controller(SHIPPED):
        cluster.apply("a")
        await cluster.advance()
        await cluster.deliver("a", a_report(1, code="Busy", **MINE))
        await cluster.advance()
        fail_from_the_first_cordon(cluster, unreachable(None))
        await cluster.advance(400)
        cluster.intercept = None
        await cluster.advance(BACK)
        assert (cluster.started(), phases(cluster.status())) == (["a#1", "a#1"], {"a": "InProgress"})


@pytest.mark.parametrize("end", ["it passes", "the job is deleted"])
async def test_node_patch_warning_lasts_only_while_it_applies(environment: Environment, end: str) -> None:
    cluster = connected(environment, "a", "b")
    cluster.intercept = lambda request: unreachable(request) if isinstance(request, PatchNode) else None
    async with cluster.run_controller(SHIPPED):
        cluster.apply("a", "b", concurrency=2)
        await cluster.advance(60)
        assert cluster.manager.warning == f"node a cannot be written (and 1 more): {unreachable(None).reason}"
        if end == "it passes":
            cluster.intercept = None
        else:
            cluster.delete()
        await cluster.until(lambda: not cluster.manager.warning, "it is said no more", limit=BACK)


async def test_long_outage_does_not_accumulate_statuses(environment: Environment) -> None:
    def statuses() -> int:
        gc.collect()
        return sum(len(one.write.unanswered) for one in gc.get_objects() if type(one) is JobState)

    cluster = connected(environment, "a")
    async with cluster.run_controller(SHIPPED):
        cluster.apply("a")
        await cluster.advance()
        cluster.intercept, before = unreachable, statuses()
        await cluster.deliver("a", success(**MINE))
        await cluster.advance(3600)
        assert statuses() - before <= 1


async def test_first_of_many_unanswered_writes_is_recognised(environment: Environment) -> None:
    cluster = connected(environment, "a")

    def stores_and_goes(request: Write) -> object:
        cluster.store.patched(request)
        cluster.intercept = unreachable
        return unreachable(request)

    async with cluster.run_controller(SHIPPED):
        cluster.apply("a")
        await cluster.advance()
        cluster.intercept = stores_and_goes
        await cluster.deliver("a", success(**MINE))
        await cluster.advance(60)
        cluster.intercept = None
        await cluster.advance(BACK)
        assert (cluster.acknowledged(), cluster.events().count("Completed"), cluster.manager.warning) == (
            ["a#1.4"],
            1,
            "",
        )


async def test_cordon_still_rejected_after_outage_fails_the_node(
    environment: Environment,
) -> None:
    cluster = connected(environment, "a")
    fail_from_the_first_cordon(cluster, FORBIDDEN)
    async with cluster.run_controller(SHIPPED):
        cluster.apply("a")
        await cluster.advance(400)
        cluster.intercept = lambda request: FORBIDDEN if isinstance(request, PatchNode) else None
        await cluster.until(lambda: phases(cluster.status()) == {"a": "Failure/CordonFailed"}, "it fails", limit=25)


async def test_no_uncordon_before_jobs_are_listed(environment: Environment) -> None:
    cluster = connected(environment, "a")
    async with cluster.run_controller():
        cluster.apply("a", timeout_seconds=600)
        await cluster.until(cluster.started, "it is told")
        cluster.lead(0)
        cluster.peers.answer(ListJobs, lambda _: asyncio.sleep(40))
        cluster.lead()
        await cluster.advance(1)
        labels = cluster.store.nodes["a"].metadata.labels or {}
        for rack in "12":
            cluster.change_node("a", labels={**labels, "rack": rack})
        await cluster.advance(100)
        assert (cluster.entry("a").phase, cluster.is_cordoned("a")) == ("InProgress", True)


@pytest.mark.parametrize("answer", [Unreachable("failed calling webhook"), Rejected("a webhook says no")])
async def test_status_explains_a_failing_cordon(environment: Environment, answer: Unreachable | Rejected) -> None:
    cluster = connected(environment, "a", "b")
    cluster.intercept = lambda write: answer if isinstance(write, PatchNode) and write.name == "a" else None
    async with cluster.run_controller(SHIPPED):
        cluster.apply("a", "b", concurrency=2)
        await cluster.advance(BACK)
        assert cluster.status().waiting == f"b: running pre-checks; a: not cordoned, so not started: {answer.reason}"
        writes = cluster.writes()
        await cluster.advance(200)
        assert cluster.writes() == writes, "it is said once"
        cluster.intercept = None
        await cluster.advance(BACK)
        assert (cluster.started(), cluster.status().waiting) == (["b#1", "a#1"], "a, b: running pre-checks")


async def test_changing_cordon_error_causes_few_writes(environment: Environment) -> None:
    cluster, ports = connected(environment, "a"), count(40_000)
    cluster.intercept = lambda write: (
        Unreachable(f"tcp :{next(ports)}: reset") if isinstance(write, PatchNode) else None
    )
    async with cluster.run_controller(SHIPPED):
        cluster.apply("a")
        await cluster.advance(3600)
        assert "reset" in cluster.status().waiting
        assert cluster.writes() <= 12


@pytest.mark.parametrize("kind", [PatchJob, PatchJobStatus])
async def test_older_job_that_cannot_start_does_not_block_others(environment: Environment, kind: type[Write]) -> None:
    cluster = connected(environment, "a")
    cluster.intercept = lambda write: FORBIDDEN if isinstance(write, kind) and write.name == "north" else None
    async with cluster.run_controller(SHIPPED):
        cluster.apply("a")
        await cluster.advance(2)
        cluster.apply("a", name="south")
        await cluster.until(cluster.started, "the younger one has the node", limit=BACK)

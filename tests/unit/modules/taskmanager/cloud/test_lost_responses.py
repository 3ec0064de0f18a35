"""The API server applies writes but its responses are lost, as with a timeout or a 504. The stored state counts."""

import itertools
from typing import Any

import pytest

from beehive.config import Duration
from beehive.environment import Environment
from beehive.messages.kubernetes import Patched, PatchJobStatus
from modules.taskmanager.config import CloudConfig
from tests.support.fakes.jobs import NEW, OLD, phases, success
from tests.support.taskmanager.controller import ControllerHarness, Write, unreachable

pytestmark = pytest.mark.virtual_time
MINE: dict[str, Any] = {"uid": "uid-of-north"}


class Deaf:
    """A write hook that drops the responses to the status writes of `north` with these numbers, counted from 1."""

    def __init__(self, cluster: ControllerHarness, *numbers: int, watched: bool = True) -> None:
        self.cluster, self.numbers, self.watched = cluster, numbers, watched
        self.refuses = False
        """Whether the writes themselves are lost too."""
        self.lost = self.writes = 0

    def __call__(self, request: Write) -> object:
        if not isinstance(request, PatchJobStatus) or request.name != "north":
            return None
        self.writes += 1
        if self.refuses:
            return unreachable(request)
        if self.writes not in self.numbers:
            return None
        answer = self.cluster.commit(request) if self.watched else self.cluster.store.patched(request)
        self.lost += isinstance(answer, Patched)
        return unreachable(request)

    def next(self) -> None:
        """Drop the response to the next write."""
        self.numbers = (self.writes + 1,)


async def must_go_well(environment: Environment, first: int, watched: bool) -> int:
    """Run the job, dropping the responses to write `first` and the next one. Return how many of those were stored."""
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    cluster.intercept = deaf = Deaf(cluster, first, first + 1, watched=watched)
    async with cluster.run_controller():
        cluster.apply("a", "b", timeout_seconds=60)
        await cluster.until(lambda: cluster.started() == ["a#1"], "the first is told", limit=20)
        await cluster.deliver("a", success(**MINE))
        await cluster.until(lambda: cluster.started() == ["a#1", "b#1"], "the second is told", limit=20)
        await cluster.deliver("b", success(**MINE))
        await cluster.until(lambda: cluster.status().phase == "Completed", "it ends", limit=20)
        await cluster.advance(60)
        assert cluster.started() == ["a#1", "b#1"]
        assert sorted(cluster.acknowledged()) == ["a#1.4", "b#1.4"]
        assert cluster.events().count("Completed") == 1
        assert cluster.manager.warning == ""
        assert [cluster.history(node) for node in "ab"] == [f"{OLD}->{NEW}"] * 2
    return deaf.lost


@pytest.mark.parametrize("watched", [True, False], ids=["the watch tells it", "a refusal tells it"])
async def test_two_lost_responses_at_any_point(environment: Environment, watched: bool) -> None:
    for first in itertools.count(1):
        if not await must_go_well(environment, first, watched):
            assert first > 3, "Init, the first mark, its report with the second mark, the final report"
            return


async def test_unanswered_final_write_releases_the_nodes(environment: Environment) -> None:
    """An earlier write was never applied, and its claims on the nodes must not remain."""
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    async with cluster.run_controller():
        cluster.apply("a", "b", concurrency=2, timeout_seconds=3600)
        await cluster.until(lambda: len(cluster.started()) == 2, "both are told")
        cluster.intercept = deaf = Deaf(cluster)
        deaf.refuses = True
        await cluster.deliver("a", success(**MINE))
        await cluster.advance(3)
        deaf.refuses = False
        deaf.next()
        await cluster.deliver("b", success(**MINE))
        await cluster.until(lambda: cluster.status().phase == "Completed", "it ends")
        cluster.apply("a", "b", name="south", version="v1.24.0", concurrency=2)
        await cluster.until(lambda: len(cluster.started()) == 4, "the younger job has them", limit=10)


async def test_late_success_with_lost_response_reaches_history(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    async with cluster.run_controller():
        cluster.apply("a", timeout_seconds=60)
        await cluster.until(lambda: phases(cluster.status()) == {"a": "Unknown/TimedOut"}, "the deadline has passed")
        await cluster.advance()
        cluster.intercept = deaf = Deaf(cluster)
        deaf.next()
        await cluster.deliver("a", success(**MINE))
        await cluster.until(lambda: cluster.history("a") == f"{OLD}->{NEW}", "its history tells it", limit=60)
        assert phases(cluster.status()) == {"a": "Successful"}


async def test_stored_reports_are_acked_without_another_write(environment: Environment) -> None:
    """With 5,000 nodes on a slow server, the next write may be a minute away, and the ack does not need it."""
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    async with cluster.run_controller(CloudConfig(burst=3, flush=Duration(300))):
        cluster.apply("a", "b", concurrency=2)
        await cluster.until(lambda: len(cluster.started()) == 2, "both are told")
        cluster.intercept = Deaf(cluster, 1)
        await cluster.deliver("a", success(**MINE))
        await cluster.until(lambda: phases(cluster.status())["a"] == "Successful", "its word stands")
        await cluster.advance(5)
        assert cluster.acknowledged() == ["a#1.4"]

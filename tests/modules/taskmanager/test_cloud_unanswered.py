"""The API server does what it is asked, and its answers get lost: a slow server, a 504, a cut. What stands counts."""

import itertools
from typing import Any

import pytest

from beehive.config import Duration
from beehive.environment import Environment
from beehive.messages.kubernetes import Patched, PatchJobStatus
from modules.taskmanager.config import CloudConfig
from tests.fakes.jobs import NEW, OLD, phases, success
from tests.modules.taskmanager.cluster import Cluster, Write, away

pytestmark = pytest.mark.virtual_time
MINE: dict[str, Any] = {"uid": "uid-of-north"}


class Deaf:
    """Loses the answers to the status writes of `north` that have these numbers, from 1 on."""

    def __init__(self, cluster: Cluster, *numbers: int, watched: bool = True) -> None:
        self.cluster, self.numbers, self.watched = cluster, numbers, watched
        self.refuses = False
        """The write itself gets lost too."""
        self.lost = self.writes = 0

    def __call__(self, request: Write) -> object:
        if not isinstance(request, PatchJobStatus) or request.name != "north":
            return None
        self.writes += 1
        if self.refuses:
            return away(request)
        if self.writes not in self.numbers:
            return None
        answer = self.cluster.commit(request) if self.watched else self.cluster.store.patched(request)
        self.lost += isinstance(answer, Patched)
        return away(request)

    def next(self) -> None:
        """Lose the next answer."""
        self.numbers = (self.writes + 1,)


async def must_go_well(world: Environment, first: int, watched: bool) -> int:
    """The whole job, the answers to this status write and the next one lost; how many of them stood."""
    cluster = Cluster(world, "a", "b")
    cluster.connect("a", "b")
    cluster.tampers = deaf = Deaf(cluster, first, first + 1, watched=watched)
    async with cluster.planner():
        cluster.apply("a", "b", timeout_seconds=60)
        await cluster.until(lambda: cluster.started() == ["a#1"], "the first is told", limit=20)
        await cluster.say("a", success(**MINE))
        await cluster.until(lambda: cluster.started() == ["a#1", "b#1"], "the second is told", limit=20)
        await cluster.say("b", success(**MINE))
        await cluster.until(lambda: cluster.status().phase == "Completed", "it ends", limit=20)
        await cluster.rest(60)
        assert cluster.started() == ["a#1", "b#1"]
        assert sorted(cluster.seen()) == ["a#1.4", "b#1.4"]
        assert cluster.events().count("Completed") == 1
        assert cluster.manager.warning == ""
        assert [cluster.history(node) for node in "ab"] == [f"{OLD}->{NEW}"] * 2
    return deaf.lost


@pytest.mark.parametrize("watched", [True, False], ids=["the watch tells it", "a refusal tells it"])
async def test_two_answers_in_a_row_are_lost_wherever_it_hurts(world: Environment, watched: bool) -> None:
    for first in itertools.count(1):
        if not await must_go_well(world, first, watched):
            assert first > 3, "Init, the first mark, its word with the second mark, the last word"
            return


async def test_end_that_stands_unanswered_frees_the_nodes_for_other_jobs(world: Environment) -> None:
    """A write before it was never carried out: nothing of it may be waited for."""
    cluster = Cluster(world, "a", "b")
    cluster.connect("a", "b")
    async with cluster.planner():
        cluster.apply("a", "b", concurrency=2, timeout_seconds=3600)
        await cluster.until(lambda: len(cluster.started()) == 2, "both are told")
        cluster.tampers = deaf = Deaf(cluster)
        deaf.refuses = True
        await cluster.say("a", success(**MINE))
        await cluster.rest(3)
        deaf.refuses = False
        deaf.next()
        await cluster.say("b", success(**MINE))
        await cluster.until(lambda: cluster.status().phase == "Completed", "it ends")
        cluster.apply("a", "b", name="south", version="v1.24.0", concurrency=2)
        await cluster.until(lambda: len(cluster.started()) == 4, "the younger job has them", limit=10)


async def test_late_success_whose_write_stands_unanswered_is_told_in_the_history(world: Environment) -> None:
    cluster = Cluster(world, "a")
    cluster.connect("a")
    async with cluster.planner():
        cluster.apply("a", timeout_seconds=60)
        await cluster.until(lambda: phases(cluster.status()) == {"a": "Unknown/TimedOut"}, "its time is over")
        await cluster.rest()
        cluster.tampers = deaf = Deaf(cluster)
        deaf.next()
        await cluster.say("a", success(**MINE))
        await cluster.until(lambda: cluster.history("a") == f"{OLD}->{NEW}", "its history tells it", limit=60)
        assert phases(cluster.status()) == {"a": "Successful"}


async def test_words_that_stand_are_acknowledged_though_no_write_is_due(world: Environment) -> None:
    """5,000 nodes on a slow server: the next write may be a minute away, and none is needed to say so."""
    cluster = Cluster(world, "a", "b")
    cluster.connect("a", "b")
    async with cluster.planner(CloudConfig(burst=3, flush=Duration(300))):
        cluster.apply("a", "b", concurrency=2)
        await cluster.until(lambda: len(cluster.started()) == 2, "both are told")
        cluster.tampers = Deaf(cluster, 1)
        await cluster.say("a", success(**MINE))
        await cluster.until(lambda: phases(cluster.status())["a"] == "Successful", "its word stands")
        await cluster.rest(5)
        assert cluster.seen() == ["a#1.4"]

"""A spec edit just before a status write loses neither the edit nor any report."""

import itertools
from typing import Any

import pytest

from beehive.environment import Environment
from beehive.messages.kubernetes import Conflict, PatchJobStatus
from tests.support.fakes.jobs import phases, rolled_back, success
from tests.support.taskmanager.controller import ControllerHarness

pytestmark = pytest.mark.virtual_time
MINE: dict[str, Any] = {"uid": "uid-of-north"}


class Person:
    """A write hook that edits the job just before the status write with this number, causing a conflict."""

    def __init__(self, cluster: ControllerHarness, moment: int, event_delay: float, **changes: Any) -> None:
        self.cluster, self.moment, self.event_delay, self.changes = cluster, moment, event_delay, changes
        self.writes = 0
        self.answer: object = None
        """The response to that write, or None if there was no write with this number."""

    def __call__(self, request: object) -> object:
        if not isinstance(request, PatchJobStatus):
            return None
        self.writes += 1
        if self.writes != self.moment:
            return None
        self.cluster.edit("north", self.event_delay, **self.changes)
        self.answer = self.cluster.commit(request)
        return self.answer


class Nodes:
    """Fake nodes that each send one final report once started. `b` reports a rollback."""

    def __init__(self, cluster: ControllerHarness) -> None:
        self.cluster = cluster
        self.spoke: set[str] = set()

    async def speak(self) -> None:
        for node in {one.partition("#")[0] for one in self.cluster.started()} - self.spoke:
            self.spoke.add(node)
            await self.cluster.deliver(node, rolled_back(**MINE) if node == "b" else success(**MINE))
        await self.cluster.advance(2)


async def played(environment: Environment, moment: int, event_delay: float, **changes: Any) -> Person:
    """Run the whole job with an edit before write number `moment`. A suspended job is resumed after 30 s."""
    cluster = ControllerHarness(environment, "a", "b", "c")
    cluster.connect("a", "b", "c")
    person, nodes = Person(cluster, moment, event_delay, **changes), Nodes(cluster)
    cluster.intercept = person
    async with cluster.run_controller():
        cluster.apply("a", "b", "c", concurrency=2, failure_tolerate="1", timeout_seconds=3600)
        for _ in range(15):
            await nodes.speak()
        spec, found = cluster.store.jobs["north"].spec, phases(cluster.status())
        if person.answer:
            assert all(getattr(spec, name) == value for name, value in changes.items()), "what he wrote stands"
        assert {found[node] for node in nodes.spoke} <= {"Successful", "Failure/RolledBack"}, "every word stands"
        if spec.suspend:
            cluster.edit("north", suspend=False)
        for _ in range(15):
            await nodes.speak()
        assert phases(cluster.status()) == {"a": "Successful", "b": "Failure/RolledBack", "c": "Successful"}
        assert cluster.status().phase == "Completed"
        assert sorted(cluster.started()) == ["a#1", "b#1", "c#1"], "each was told once"
        assert sorted(cluster.acknowledged()) == ["a#1.4", "b#1.5", "c#1.4"], "and each word acknowledged"
    return person


@pytest.mark.parametrize("event_delay", [0.0, 0.3], ids=["the watch tells it first", "the answer tells it first"])
@pytest.mark.parametrize("changes", [{"suspend": True}, {"suspend": False}], ids=str)
async def test_edit_before_each_status_write(
    environment: Environment, event_delay: float, changes: dict[str, Any]
) -> None:
    for moment in itertools.count(1):
        person = await played(environment, moment, event_delay, **changes)
        if not person.answer:
            assert moment > 4, "Init, the marks, the reports, the final reports"
            return
        assert isinstance(person.answer, Conflict)


async def test_conflict_already_seen_by_watch_needs_no_backoff(environment: Environment) -> None:
    """The first writes each conflict with an edit. The current job is known each time, so no backoff is needed."""
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    edits = itertools.count(1)

    def edit_first(request: object) -> object:
        if not isinstance(request, PatchJobStatus) or next(edits) > 5:
            return None
        cluster.edit("north")
        return answered_late(request)

    async def answered_late(request: PatchJobStatus) -> object:
        await cluster.advance(0.02)
        return cluster.commit(request)

    cluster.intercept = edit_first
    async with cluster.run_controller():
        cluster.apply("a")
        await cluster.until(cluster.started, "it is told", limit=6)

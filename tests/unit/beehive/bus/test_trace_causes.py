"""A traced message's cause is the message that its sender was handling, or was handling when it started the task."""

import asyncio
from pathlib import Path

import pytest

from beehive.bus import Bus
from beehive.bus.router import Declaration
from beehive.environment import Environment
from beehive.errors import RequestTimeoutError
from beehive.module import Endpoint
from beehive.runtime.tracing import TraceBuffer
from tests.support.core.messages import Do, Done, Double
from tests.support.fakes.simulation import JobSimulation
from tests.support.scenarios.runner import ScenarioRunner

pytestmark = pytest.mark.virtual_time


def chain() -> tuple[Endpoint, Endpoint, Bus]:
    """Build a bus on which `first` sends Do to `middle`, which publishes Done to `last`."""
    declared = (Declaration("first", sends=(Do,)), Declaration("middle", (Do,), (Done,)), Declaration("last", (Done,)))
    bus = Bus(declared, dict.fromkeys(("first", "middle", "last"), 8))
    return Endpoint("first", bus), Endpoint("middle", bus), bus


def causes(record: TraceBuffer) -> dict[str, int]:
    """Return the cause of each posted message, by the name of its type."""
    return {entry.text.partition(" ")[0]: entry.cause for entry in record.entries if entry.what == "posted"}


async def test_task_inherits_cause_from_its_creation() -> None:
    first, middle, bus = chain()
    record = TraceBuffer()
    bus.trace(record)

    async def work(n: int) -> None:
        await asyncio.sleep(10 - n)
        middle.publish(Done(n=n))

    async with asyncio.TaskGroup() as group:
        for n in (1, 2):
            await first.send(Do(n=n))
        middle.inbox.close()
        async for envelope in middle.messages():
            group.create_task(work(envelope.body.n))
    causes = [(entry.cause, entry.text) for entry in record.entries if entry.text.startswith("Done")]
    assert causes == [(2, 'Done {"type":"talk.done","n":2}'), (1, 'Done {"type":"talk.done","n":1}')]


async def test_background_task_does_not_inherit_current_message() -> None:
    """An example is a task that reads from a socket."""
    first, middle, bus = chain()
    record = TraceBuffer()
    bus.trace(record)

    async def beside() -> None:
        await asyncio.sleep(1)
        assert middle.inbox.current
        middle.publish(Done(n=1))

    listening = asyncio.create_task(beside())
    await first.send(Do(n=1))
    middle.inbox.close()
    async for _ in middle.messages():
        await listening
    assert causes(record) == {"Do": 0, "Done": 0}


@pytest.mark.parametrize("hears", ["messages", "batches"])
async def test_messages_after_inbox_closes_have_no_cause(hears: str) -> None:
    first, middle, bus = chain()
    record = TraceBuffer()
    bus.trace(record)
    await first.send(Do(n=1))
    middle.inbox.close()
    if hears == "messages":
        async for _ in middle.messages():
            pass
    else:
        async for batch in middle.batches():
            assert len(list(batch)) == 1
            middle.publish(Done(n=1))
    middle.publish(Done(n=2))
    assert causes(record) == {"Do": 0, "Done": 0}


async def test_timer_has_no_current_message_or_cause() -> None:
    """Otherwise a failure in the timer's work would be blamed on the previous message and fail its request."""
    bus = Bus(
        (Declaration("caller", asks=(Double,)), Declaration("owner", (Double,), (Done,)), Declaration("last", (Done,))),
        {"caller": 4, "owner": 4, "last": 4},
    )
    caller, owner = Endpoint("caller", bus), Endpoint("owner", bus)
    record = TraceBuffer()
    bus.trace(record)
    asked = [caller.ask(Double(n=n), timeout=10) for n in (1, 2)]
    received: list[object] = []
    async for envelope in owner.messages(until=lambda: 0.0 if len(received) == 1 else None):
        received.append(envelope and envelope.body)
        if envelope is None:
            owner.publish(Done(n=1))
            assert owner.inbox.drop_current("the alarm's work failed") is None
        if len(received) == 3:
            break
    assert received == [Double(n=1), None, Double(n=2)]
    assert causes(record)["Done"] == 0
    assert [type(error) for error in await asyncio.gather(*asked, return_exceptions=True)] == [
        RequestTimeoutError,
        RequestTimeoutError,
    ]


async def test_cause_does_not_carry_over_to_new_trace() -> None:
    first, middle, bus = chain()
    bus.trace(TraceBuffer())
    await first.send(Do(n=1))
    record = TraceBuffer()
    middle.inbox.close()
    async for _ in middle.messages():
        bus.trace(None)
        bus.trace(record)
        middle.publish(Done(n=1))
    assert causes(record) == {"Done": 0}


async def test_dropped_message_is_no_longer_a_cause() -> None:
    first, middle, bus = chain()
    record = TraceBuffer()
    bus.trace(record)
    await first.send(Do(n=1))
    async for _ in middle.messages():
        break
    middle.inbox.drop_current("on purpose")
    middle.publish(Done(n=1))
    assert causes(record)["Done"] == 0


async def test_task_trace_leads_from_start_to_final_report(environment: Environment, tmp_path: Path) -> None:
    """Use the real edge task manager and bus, where each step runs in a task of the upgrader."""
    record = TraceBuffer()
    runner = ScenarioRunner(environment, tmp_path)
    runner.simulation = JobSimulation(environment, tmp_path, lambda side: record if side == "a" else None)
    for command in ("host a v1.23.0", "start cloud", "start a", "job north v1.24.0 a", "until north ended"):
        await runner.tell(command)
    start = next(entry.id for entry in record.entries if entry.text.startswith("StartTask"))
    story = "\n".join(record.format_trace(start))
    for step in ("Check", "BackUp", "Upgrade"):
        assert f'"attempt":1,"step":"{step}","ok":true' in story
    assert '"final":true' in story
    await runner.simulation.stop()

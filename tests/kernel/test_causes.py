"""What caused a message: what its sender had in hand, or had when it began the task that said it."""

import asyncio
from pathlib import Path

import pytest

from beehive.bus import Bus
from beehive.environment import Environment
from beehive.errors import RequestTimeoutError
from beehive.module import Endpoint
from beehive.router import Declaration
from beehive.tracing import TraceBuffer
from tests.fakes.house import House
from tests.kernel.talk import Do, Done, Double
from tests.stories.test_stories import Teller

pytestmark = pytest.mark.virtual_time


def chain() -> tuple[Endpoint, Endpoint, Bus]:
    """`first` says Do to `middle`, which says Done to `last`."""
    declared = (Declaration("first", sends=(Do,)), Declaration("middle", (Do,), (Done,)), Declaration("last", (Done,)))
    bus = Bus(declared, dict.fromkeys(("first", "middle", "last"), 8))
    return Endpoint("first", bus), Endpoint("middle", bus), bus


def causes(record: TraceBuffer) -> dict[str, int]:
    """By the text of the message."""
    return {entry.text.partition(" ")[0]: entry.cause for entry in record.entries if entry.what == "posted"}


async def test_what_a_task_says_later_was_caused_by_what_it_was_begun_for() -> None:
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
    said = [(entry.cause, entry.text) for entry in record.entries if entry.text.startswith("Done")]
    assert said == [(2, 'Done {"type":"talk.done","n":2}'), (1, 'Done {"type":"talk.done","n":1}')]


async def test_what_a_task_beside_says_was_not_caused_by_what_is_in_hand() -> None:
    """As news from a socket."""
    first, middle, bus = chain()
    record = TraceBuffer()
    bus.trace(record)

    async def beside() -> None:
        await asyncio.sleep(1)
        assert middle.inbox.in_hand
        middle.publish(Done(n=1))

    listening = asyncio.create_task(beside())
    await first.send(Do(n=1))
    middle.inbox.close()
    async for _ in middle.messages():
        await listening
    assert causes(record) == {"Do": 0, "Done": 0}


@pytest.mark.parametrize("hears", ["messages", "batches"])
async def test_the_last_words_of_a_module_were_caused_by_no_message(hears: str) -> None:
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


async def test_an_alarm_among_messages_has_none_in_hand_and_was_caused_by_none() -> None:
    """Were its work to fail, the message before it would be named for it, and its asker told that it failed."""
    bus = Bus(
        (Declaration("caller", asks=(Double,)), Declaration("owner", (Double,), (Done,)), Declaration("last", (Done,))),
        {"caller": 4, "owner": 4, "last": 4},
    )
    caller, owner = Endpoint("caller", bus), Endpoint("owner", bus)
    record = TraceBuffer()
    bus.trace(record)
    asked = [caller.ask(Double(n=n), timeout=10) for n in (1, 2)]
    heard: list[object] = []
    async for envelope in owner.messages(until=lambda: 0.0 if len(heard) == 1 else None):
        heard.append(envelope and envelope.body)
        if envelope is None:
            owner.publish(Done(n=1))
            assert owner.inbox.drop_in_hand("the alarm's work failed") is None
        if len(heard) == 3:
            break
    assert heard == [Double(n=1), None, Double(n=2)]
    assert causes(record)["Done"] == 0
    assert [type(error) for error in await asyncio.gather(*asked, return_exceptions=True)] == [
        RequestTimeoutError,
        RequestTimeoutError,
    ]


async def test_what_was_in_hand_before_a_trace_began_is_in_no_record() -> None:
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


async def test_a_module_begins_anew_without_the_message_that_it_failed_on() -> None:
    first, middle, bus = chain()
    record = TraceBuffer()
    bus.trace(record)
    await first.send(Do(n=1))
    async for _ in middle.messages():
        break
    middle.inbox.drop_in_hand("on purpose")
    middle.publish(Done(n=1))
    assert causes(record)["Done"] == 0


async def test_the_story_of_a_task_leads_from_its_start_to_the_last_report(world: Environment, tmp_path: Path) -> None:
    """The edge's own task manager and bus: each step is done in a task of the upgrader."""
    record = TraceBuffer()
    teller = Teller(world, tmp_path)
    teller.house = House(world, tmp_path, lambda side: record if side == "a" else None)
    for command in ("host a v1.23.0", "start cloud", "start a", "job north v1.24.0 a", "until north ended"):
        await teller.tell(command)
    start = next(entry.id for entry in record.entries if entry.text.startswith("StartTask"))
    story = "\n".join(record.story(start))
    for step in ("Check", "BackUp", "Upgrade"):
        assert f'"attempt":1,"step":"{step}","ok":true' in story
    assert '"final":true' in story
    await teller.house.stop()

"""The guarantees of send, publish and ask, including when an inbox is full or closed."""

import asyncio
import gc

import pytest

from beehive.errors import InboxFullError, PeerFailedError, RequestTimeoutError, UndeliverableError
from beehive.message import Envelope, Lagged
from beehive.runtime.tracing import TraceBuffer
from tests.support.core.messages import Do, Done, Double, Undeclared, drain, pair, settle

pytestmark = pytest.mark.virtual_time


async def test_messages_arrive_in_order() -> None:
    caller, owner, _ = pair(capacity=3)
    taking = asyncio.create_task(drain(owner))
    for n in range(50):
        await caller.send(Do(n=n))
    owner.inbox.close()
    assert await taking == [Do(n=n) for n in range(50)]


async def test_order_is_kept_with_waiting_senders() -> None:
    caller, owner, _ = pair(capacity=2)
    sending = [asyncio.ensure_future(caller.send(Do(n=n), timeout=100)) for n in range(10)]
    await settle()
    assert owner.inbox.statistics().waiting == 8
    taking = asyncio.create_task(drain(owner))
    await asyncio.gather(*sending)
    owner.inbox.close()
    assert await taking == [Do(n=n) for n in range(10)]


async def test_later_send_does_not_overtake_waiting_sender() -> None:
    caller, owner, _ = pair(capacity=1)
    await caller.send(Do(n=0))
    first = asyncio.ensure_future(caller.send(Do(n=1)))
    await settle()
    taken = owner.inbox.take()
    assert next(taken).body == Do(n=0)
    late = asyncio.ensure_future(caller.send(Do(n=2)))
    await settle()
    taking = asyncio.create_task(drain(owner))
    await asyncio.gather(first, late)
    owner.inbox.close()
    assert await taking == [Do(n=1), Do(n=2)]


async def test_send_timeout_withdraws_message_and_names_inbox() -> None:
    caller, owner, _ = pair(capacity=1)
    await caller.send(Do(n=0))
    begun = asyncio.get_running_loop().time()
    with pytest.raises(
        InboxFullError, match=r"inbox of owner \(1 messages\) stayed full for 5 s; Do from caller was withdrawn"
    ):
        await caller.send(Do(n=1))
    assert asyncio.get_running_loop().time() - begun == pytest.approx(5)
    owner.inbox.close()
    assert await drain(owner) == [Do(n=0)]


async def test_sender_admitted_at_its_deadline_succeeds() -> None:
    caller, owner, _ = pair(capacity=1)
    loop = asyncio.get_running_loop()
    await caller.send(Do(n=0))
    received: list[object] = []
    sending = asyncio.ensure_future(caller.send(Do(n=1), timeout=5))
    await settle()
    loop.call_at(loop.time() + 5 - 1e-10, lambda: received.append(next(owner.inbox.take()).body))  # same loop iteration
    await sending
    assert loop.time() == pytest.approx(5)
    owner.inbox.close()
    assert received + await drain(owner) == [Do(n=0), Do(n=1)]


async def test_cancelled_send_is_withdrawn() -> None:
    caller, owner, _ = pair(capacity=1)
    await caller.send(Do(n=0))
    waiting = asyncio.ensure_future(caller.send(Do(n=1)))
    await settle()
    waiting.cancel()
    await settle()
    assert owner.inbox.statistics().waiting == 0
    owner.inbox.close()
    assert await drain(owner) == [Do(n=0)]


async def test_lagged_reports_exact_missed_count() -> None:
    caller, owner, _ = pair(capacity=4)
    for n in range(100):
        caller.publish(Done(n=n))
    owner.inbox.close()
    assert await drain(owner) == [*(Done(n=n) for n in range(4)), Lagged(missed=96)]
    assert owner.inbox.statistics().missed == 96


async def test_ignored_event_is_dropped_without_lagged_until_it_is_wanted_again() -> None:
    caller, owner, _ = pair()
    taking = asyncio.create_task(drain(owner))
    await settle()
    owner.ignore(Done)
    caller.publish(Done(n=0))
    await caller.send(Do(n=1))
    await settle()
    owner.ignore()
    caller.publish(Done(n=2))
    owner.inbox.close()
    assert await taking == [Do(n=1), Done(n=2)]


async def test_missed_count_resets_after_lagged() -> None:
    caller, owner, _ = pair(capacity=1)
    caller.publish(Done(n=0))
    caller.publish(Done(n=1))
    received = [envelope.body for envelope in owner.inbox.take()]
    caller.publish(Done(n=2))
    caller.publish(Done(n=3))
    caller.publish(Done(n=4))
    received += [envelope.body for envelope in owner.inbox.take()]
    assert received == [Done(n=0), Lagged(missed=1), Done(n=2), Lagged(missed=2)]


async def test_replies_reach_their_requesters() -> None:
    caller, owner, bus = pair()
    taking = asyncio.create_task(drain(owner))
    assert await asyncio.gather(*(caller.ask(Double(n=n)) for n in range(40))) == [2 * n for n in range(40)]
    assert len(bus.pending_requests) == 0
    owner.inbox.close()
    assert len(await taking) == 40


async def test_request_times_out_at_its_deadline() -> None:
    caller, owner, bus = pair()
    loop = asyncio.get_running_loop()
    slow, quick = caller.ask(Double(n=1), timeout=7), caller.ask(Double(n=2), timeout=3)
    with pytest.raises(RequestTimeoutError, match="owner did not respond to Double from caller in time"):
        await quick
    assert loop.time() == pytest.approx(3)
    with pytest.raises(RequestTimeoutError):
        await slow
    assert loop.time() == pytest.approx(7)
    assert len(bus.pending_requests) == 0
    assert owner.inbox.statistics().depth == 2


async def test_timed_out_request_is_not_delivered() -> None:
    caller, owner, _ = pair()
    with pytest.raises(RequestTimeoutError):
        await caller.ask(Double(n=1), timeout=1)
    await caller.send(Do(n=2))
    owner.inbox.close()
    assert await drain(owner) == [Do(n=2)]


async def test_late_reply_returns_false() -> None:
    caller, owner, _ = pair()
    asked = caller.ask(Double(n=1), timeout=1)
    envelope = next(owner.inbox.take())
    with pytest.raises(RequestTimeoutError):
        await asked
    assert owner.reply(envelope, 2) is False


async def test_waiting_for_space_counts_against_timeout() -> None:
    caller, owner, bus = pair(capacity=1)
    await caller.send(Do(n=0))
    with pytest.raises(RequestTimeoutError):
        await caller.ask(Double(n=1), timeout=2)
    await settle()
    assert owner.inbox.statistics().waiting == 0
    assert asyncio.get_running_loop().time() == pytest.approx(2)
    assert len(bus.pending_requests) == 0


async def test_request_is_answered_after_waiting_for_space() -> None:
    caller, owner, _ = pair(capacity=1)
    await caller.send(Do(n=0))
    asked = asyncio.ensure_future(caller.ask(Double(n=21)))
    await settle()
    taking = asyncio.create_task(drain(owner))
    assert await asked == 42
    owner.inbox.close()
    assert await taking == [Do(n=0), Double(n=21)]


async def test_owner_failure_fails_request_immediately() -> None:
    caller, owner, _ = pair()
    asked = caller.ask(Double(n=1), timeout=1000)
    for _ in owner.inbox.take():
        break
    owner.inbox.drop_current("division by zero")
    with pytest.raises(PeerFailedError, match="owner failed on Double: division by zero"):
        await asked
    assert asyncio.get_running_loop().time() < 1


async def test_send_and_ask_fail_after_owner_stops() -> None:
    caller, owner, _ = pair()
    owner.inbox.close()
    with pytest.raises(UndeliverableError, match="owner has stopped"):
        await caller.send(Do(n=1))
    with pytest.raises(PeerFailedError, match="owner has stopped"):
        await caller.ask(Double(n=1))
    caller.publish(Done(n=1))
    assert await drain(owner) == []


async def test_waiting_senders_fail_when_owner_stops() -> None:
    caller, owner, _ = pair(capacity=1)
    await caller.send(Do(n=0))
    sending = asyncio.ensure_future(caller.send(Do(n=1)))
    asking = asyncio.ensure_future(caller.ask(Double(n=1)))
    await settle()
    owner.inbox.close()
    with pytest.raises(UndeliverableError):
        await sending
    with pytest.raises(PeerFailedError):
        await asking


async def test_queued_request_fails_when_owner_stops() -> None:
    caller, owner, _ = pair()
    asked = caller.ask(Double(n=1))
    owner.inbox.close()
    owner.inbox.empty("has stopped")
    with pytest.raises(PeerFailedError, match="owner has stopped"):
        await asked


async def test_undeclared_message_is_rejected() -> None:
    caller, owner, _ = pair()
    with pytest.raises(UndeliverableError, match="caller does not declare that it sends Undeclared"):
        await caller.send(Undeclared())
    with pytest.raises(UndeliverableError, match="owner does not declare that it sends Done"):
        owner.publish(Done(n=1))


async def test_reply_to_command_is_rejected() -> None:
    _, owner, _ = pair()
    with pytest.raises(ValueError, match="Do from caller is not a request"):
        owner.reply(Envelope("caller", Do(n=1)), 2)


async def test_ids_are_assigned_only_while_tracing() -> None:
    caller, owner, bus = pair()
    await caller.send(Do(n=0))
    assert next(owner.inbox.take()).id == 0
    record = TraceBuffer()
    bus.trace(record)
    await caller.send(Do(n=1))
    seen = next(owner.inbox.take())
    assert seen.id == 1
    assert [(entry.what, entry.receiver, entry.text) for entry in record.entries] == [
        ("posted", "owner", 'Do {"type":"talk.do","n":1}'),
        ("delivered", "owner", ""),
    ]
    bus.trace(None)
    await caller.send(Do(n=2))
    assert next(owner.inbox.take()).id == 0


async def test_stalled_subscriber_inbox_is_bounded() -> None:
    caller, owner, _ = pair(capacity=8)
    for n in range(10_000):
        caller.publish(Done(n=n))
    assert len(owner.inbox.queue) <= 9


async def test_completed_requests_leak_no_envelopes() -> None:
    caller, owner, bus = pair(capacity=64)
    taking = asyncio.create_task(drain(owner))
    for n in range(10_000):
        assert await caller.ask(Double(n=n)) == 2 * n
    owner.inbox.close()
    await taking
    gc.collect()
    assert len(bus.pending_requests) == 0
    assert sum(isinstance(one, Envelope) and one.source == "caller" for one in gc.get_objects()) == 0


@pytest.mark.parametrize("ends", ["no answer", "stopped", "failed", "cancelled"])
async def test_failed_waiting_request_leaks_nothing(ends: str) -> None:
    """The error references its traceback's frames. If one of them held the envelope, the cycle could not be freed."""
    before = errors_alive()
    caller, owner, bus = pair(capacity=1)
    await caller.send(Do(n=0))
    asked = asyncio.ensure_future(caller.ask(Double(n=1), timeout=3))
    await settle()
    if ends == "stopped":
        owner.inbox.close()
    elif ends == "failed":
        assert [envelope.body for envelope in owner.inbox.take()] == [Do(n=0)]
        next(owner.inbox.take())
        owner.inbox.drop_current("on purpose")
    elif ends == "cancelled":
        asked.cancel()
    await asyncio.wait((asked,))
    assert asked.cancelled() or asked.exception()
    del asked
    owner.inbox.close()
    owner.inbox.empty("has stopped")
    await asyncio.sleep(10)  # a request that failed early is dropped at its deadline
    assert errors_alive() == before  # pytest may keep errors from other tests alive
    assert len(bus.pending_requests) == 0


def errors_alive() -> int:
    gc.collect()
    return sum(isinstance(one, RequestTimeoutError | PeerFailedError) for one in gc.get_objects())


async def test_timer_fires_at_its_deadline() -> None:
    caller, owner, _ = pair()
    from beehive.environment import Environment  # noqa: PLC0415

    loop = asyncio.get_running_loop()
    owner._environment = Environment(now=loop.time)
    received: list[tuple[float, object]] = []

    async def listen() -> None:
        async for envelope in owner.messages(until=lambda: 90.0 if len(received) < 2 else None):
            received.append((loop.time(), envelope and envelope.body))  # noqa: PERF401 - `until` reads it

    listening = asyncio.create_task(listen())
    await asyncio.sleep(10)
    await caller.send(Do(n=1))
    await asyncio.sleep(100)
    owner.inbox.close()
    await listening
    assert [body for _, body in received] == [Do(n=1), None]
    assert [when for when, _ in received] == pytest.approx([10, 90])

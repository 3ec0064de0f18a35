"""`sender`, which resolves a route once and otherwise behaves like `send`; batches; and waiting senders."""

import asyncio
import gc
import statistics
import time
from collections.abc import Awaitable, Callable

import pytest

from beehive.bus import Bus
from beehive.bus.endpoint import Endpoint
from beehive.bus.router import Declaration
from beehive.errors import InboxFullError, UndeliverableError
from beehive.runtime.tracing import TraceBuffer
from tests.support.core.messages import Do, Done, Double, Undeclared, drain, pair, settle

pytestmark = pytest.mark.virtual_time


async def test_sender_and_send_share_one_order() -> None:
    caller, owner, _ = pair(capacity=3)
    send = caller.sender(Do)
    taking = asyncio.create_task(drain(owner))
    for n in range(50):
        await (send(Do(n=n)) if n % 2 else caller.send(Do(n=n)))
    owner.inbox.close()
    assert await taking == [Do(n=n) for n in range(50)]


async def test_sender_waits_and_times_out_like_send() -> None:
    caller, owner, _ = pair(capacity=1)
    send = caller.sender(Do)
    await send(Do(n=0))
    waiting = asyncio.ensure_future(send(Do(n=1), timeout=50))
    await settle()
    with pytest.raises(InboxFullError, match="stayed full for 3 s"):
        await send(Do(n=2), timeout=3)
    owner.inbox.close()
    with pytest.raises(UndeliverableError, match="owner has stopped"):
        await waiting
    with pytest.raises(UndeliverableError, match="owner has stopped"):
        await send(Do(n=3))
    assert await drain(owner) == [Do(n=0)]


async def test_sender_for_undeclared_type_is_rejected() -> None:
    caller, owner, _ = pair()
    with pytest.raises(UndeliverableError, match="caller does not declare that it sends Undeclared"):
        caller.sender(Undeclared)
    with pytest.raises(UndeliverableError, match="owner does not declare that it sends Do"):
        owner.sender(Do)


async def test_excluded_receiver_has_its_own_error() -> None:
    bus = Bus((Declaration("caller", sends=(Do,), asks=(Double,)),), {"caller": 4})
    caller = Endpoint("caller", bus)
    for operation in (lambda: caller.sender(Do), lambda: caller.send(Do(n=1)), lambda: caller.ask(Double(n=1))):
        with pytest.raises(UndeliverableError, match=r"the module that accepts .* was left out of this process"):
            operation()


async def test_may_hear_reports_whether_publisher_exists() -> None:
    _, owner, _ = pair()
    assert owner.has_publisher(Done)
    bus = Bus((Declaration("owner", accepts=(Done,)),), {"owner": 4})
    assert not Endpoint("owner", bus).has_publisher(Done)


async def test_tracer_sees_previously_bound_sender() -> None:
    caller, owner, bus = pair()
    send = caller.sender(Do)
    await send(Do(n=1))
    record = TraceBuffer()
    bus.trace(record)
    await send(Do(n=2))
    assert [entry.text for entry in record.entries] == ['Do {"type":"talk.do","n":2}']
    bus.trace(None)
    await send(Do(n=3))
    owner.inbox.close()
    assert await drain(owner) == [Do(n=n) for n in (1, 2, 3)]


async def test_batch_yields_all_messages_and_tracks_current() -> None:
    caller, owner, _ = pair(capacity=8)
    for n in range(5):
        await caller.send(Do(n=n))
    batch = await anext(aiter(owner.batches()))
    assert [next(batch).body for _ in range(3)] == [Do(n=n) for n in range(3)]
    assert current(owner) == Do(n=2)
    assert owner.inbox.taken == 3
    assert [envelope.body for envelope in batch] == [Do(n=3), Do(n=4)]
    assert current(owner) is None
    assert owner.inbox.taken == 5


async def test_batch_skips_cancelled_requests_and_frees_space() -> None:
    caller, owner, _ = pair(capacity=2)
    gone = asyncio.ensure_future(caller.ask(Double(n=1)))
    await caller.send(Do(n=2))
    waiting = asyncio.ensure_future(caller.send(Do(n=3)))
    await settle()
    gone.cancel()
    await settle()
    assert [envelope.body for envelope in owner.inbox.take()] == [Do(n=2)]
    await waiting
    assert [envelope.body for envelope in owner.inbox.take()] == [Do(n=3)]
    assert (owner.inbox.stale, owner.inbox.taken, owner.inbox.dequeued) == (1, 2, 3)


async def test_no_current_message_while_waiting() -> None:
    """A failure between two messages must not be blamed on the previous one. test_causes.py covers timers."""
    caller, owner, _ = pair()
    taking = asyncio.create_task(drain(owner))
    assert await caller.ask(Double(n=1)) == 2
    await settle()
    assert current(owner) is None
    assert owner.inbox.drop_current("on purpose") is None
    owner.inbox.close()
    await taking


def current(endpoint: Endpoint) -> object:
    return endpoint.inbox.current and endpoint.inbox.current.body


async def test_taken_count_is_exact_within_batch() -> None:
    caller, owner, _ = pair(capacity=8)
    for n in range(8):
        await caller.send(Do(n=n))
    for seen, _ in enumerate(owner.inbox.take(), start=1):
        assert owner.inbox.taken == seen
        if seen == 3:
            break
    await caller.send(Do(n=8))
    for seen, _ in enumerate(owner.inbox.take(), start=4):
        assert owner.inbox.taken == seen
    assert owner.inbox.taken == 9
    assert owner.inbox.statistics().depth == 0


async def test_self_sending_module_yields_to_others() -> None:
    """A module that sends to itself must not keep others from running."""
    bus = Bus((Declaration("one", accepts=(Do,), sends=(Do,)),), {"one": 4})
    one = Endpoint("one", bus)
    turns = 0

    async def others() -> None:
        nonlocal turns
        while turns < 100:
            turns += 1
            await asyncio.sleep(0)
        one.inbox.close()

    ticking = asyncio.create_task(others())
    await one.send(Do(n=0))
    taken = 0
    async for _ in one.messages():
        taken += 1
        if not one.inbox.closed:
            await one.send(Do(n=taken))
    await ticking
    assert 50 <= taken <= 200


async def test_inbox_works_after_waiting_receiver_is_cancelled() -> None:
    caller, owner, _ = pair(capacity=2)
    first = asyncio.create_task(drain(owner))
    await settle()
    first.cancel()
    await settle()
    await caller.send(Do(n=1))
    await caller.send(Do(n=2))
    with pytest.raises(InboxFullError):
        await caller.send(Do(n=3), timeout=1)
    owner.inbox.close()
    assert await drain(owner) == [Do(n=1), Do(n=2)]


@pytest.mark.parametrize("operation", ["send", "sender", "ask"])
async def test_cancellation_before_first_step_withdraws_message(operation: str) -> None:
    """This happens to a task group's tasks when its first task fails in the iteration in which all were created."""
    caller, owner, _ = pair(capacity=1)
    await caller.send(Do(n=0))
    if operation == "ask":
        asyncio.ensure_future(caller.ask(Double(n=1))).cancel()
    else:
        asyncio.ensure_future((caller.send if operation == "send" else caller.sender(Do))(Do(n=1))).cancel()
    await settle()
    assert owner.inbox.statistics().waiting == 0
    owner.inbox.close()
    assert await drain(owner) == [Do(n=0)]


async def test_cancelled_sender_is_not_admitted_to_freed_space() -> None:
    caller, owner, _ = pair(capacity=1)
    await caller.send(Do(n=0))
    asyncio.ensure_future(caller.send(Do(n=1))).cancel()
    assert [envelope.body for envelope in owner.inbox.take()] == [Do(n=0)]
    owner.inbox.close()
    assert await drain(owner) == []


@pytest.mark.parametrize("operation", ["send", "sender", "publish", "ask"])
async def test_receiver_wakes_after_tracing_is_toggled(operation: str) -> None:
    caller, owner, bus = pair()
    taking = asyncio.create_task(drain(owner))
    await settle()
    bus.trace(TraceBuffer())
    bus.trace(None)
    if operation == "publish":
        caller.publish(Done(n=1))
    elif operation == "ask":
        assert await caller.ask(Double(n=1), timeout=1) == 2
    else:
        await (caller.send if operation == "send" else caller.sender(Do))(Do(n=1))
    await settle()
    assert owner.inbox.taken == 1
    owner.inbox.close()
    await taking


@pytest.mark.parametrize(
    "operation",
    [
        lambda caller, n: caller.send(Do(n=n), timeout=1000),
        lambda caller, n: caller.ask(Double(n=n), timeout=1000),
    ],
    ids=["send", "ask"],
)
@pytest.mark.exhaustive
async def test_cost_per_waiting_sender_is_constant(
    operation: Callable[[Endpoint, int], Awaitable[object]],
) -> None:
    """Thousands of nodes may send to one module at once.

    The machine's speed varies, so each large run is compared with as many senders in small runs just before and after
    it. The garbage collector is disabled, because its work depends on what other tests left behind.
    """

    async def cost(many: int) -> float:
        caller, owner, _ = pair(capacity=4)
        begun = time.process_time()
        tasks = [asyncio.ensure_future(operation(caller, n)) for n in range(many)]
        await settle()
        assert owner.inbox.statistics().waiting == many - 4
        taking = asyncio.create_task(drain(owner))
        await asyncio.gather(*tasks)
        owner.inbox.close()
        assert len(await taking) == many
        return (time.process_time() - begun) / many

    async def growth() -> float:
        before = [await cost(400) for _ in range(8)]
        most = await cost(6400)
        after = [await cost(400) for _ in range(8)]
        return most / statistics.mean(before + after)

    gc.disable()
    try:
        ratios = [await growth() for _ in range(3)]
    finally:
        gc.enable()
    assert statistics.median(ratios) < 2


@pytest.mark.parametrize("ends", ["emptied", "begun again"])
async def test_old_batch_ends_when_its_messages_are_gone(ends: str) -> None:
    caller, owner, _ = pair(capacity=8)
    for n in range(5):
        await caller.send(Do(n=n))
    old = owner.inbox.take()
    assert next(old).body == Do(n=0)
    if ends == "emptied":
        owner.inbox.empty("has stopped")
        assert owner.inbox.taken == 1
    else:
        assert [envelope.body for envelope in owner.inbox.take()] == [Do(n=n) for n in range(1, 5)]
        assert owner.inbox.taken == 5
    assert list(old) == []

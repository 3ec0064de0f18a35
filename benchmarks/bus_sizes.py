"""Measure the memory of a queued message and of an empty inbox, and count the outcomes of a million requests."""

import asyncio
import gc
import random
import tracemalloc
from collections import Counter
from collections.abc import Callable

from beehive.bus import Bus
from beehive.bus.inbox import fail
from beehive.bus.router import Declaration
from beehive.errors import PeerFailedError, RequestTimeoutError
from beehive.module import Endpoint
from benchmarks.bus_cases import CALLERS, CAPACITY, DO, Do, Double, pair


def _allocated(make: Callable[[], object]) -> int:
    gc.collect()
    tracemalloc.start()
    try:
        kept = make()
        gc.collect()
        size = tracemalloc.get_traced_memory()[0]
        del kept
        return size
    finally:
        tracemalloc.stop()


async def bytes_per_message() -> float:
    """Return the bytes per message in a full inbox, excluding the message body."""
    caller, owner, _ = pair()
    await caller.send(DO)
    for _ in owner.inbox.take():
        pass
    owner.inbox.enable_fast_path()

    def fill() -> None:
        for _ in range(CAPACITY):
            caller.send(DO).__await__()

    size = _allocated(fill)
    if len(owner.inbox.queue) != CAPACITY:
        raise AssertionError("the inbox is not full")
    return size / CAPACITY


async def bytes_per_inbox() -> float:
    """Return the bytes of an empty inbox and its endpoint, for a module with one command and one request type."""
    many = 1000
    declared = (
        Declaration("owner", accepts=(Do, Double)),
        *(Declaration(f"caller-{n}", sends=(Do,), asks=(Double,)) for n in range(many)),
    )
    places = dict.fromkeys((one.name for one in declared), CAPACITY)

    def make() -> object:
        bus = Bus(declared, places)
        return bus, [Endpoint(one.name, bus) for one in declared]

    return _allocated(make) / (many + 1)


async def outcomes(times: int) -> Counter[str]:
    """Count the outcomes of requests from 64 callers, with immediate, late, failed, missing and cancelled replies."""
    caller, owner, bus = pair()
    chance = random.Random(4)
    ended: Counter[str] = Counter()
    late: set[asyncio.Handle] = set()
    loop = asyncio.get_running_loop()

    async def answer() -> None:
        async for envelope in owner.messages():
            roll = chance.random()
            if roll < 0.9:
                owner.reply(envelope, envelope.body.n)
            elif roll < 0.95:
                late.add(loop.call_later(chance.random() * 0.02, owner.reply, envelope, envelope.body.n))
            elif roll < 0.98:
                fail(envelope, "on purpose")

    async def one(n: int) -> str:
        try:
            return "answer" if await caller.ask(Double(n=n), timeout=0.01) == n else "WRONG ANSWER"
        except RequestTimeoutError:
            return "NoAnswer"
        except PeerFailedError:
            return "PeerFailed"

    async def call() -> None:
        for n in range(times // CALLERS):
            if chance.random() < 0.01:
                asking = asyncio.ensure_future(one(n))
                loop.call_soon(asking.cancel)
                await asyncio.wait((asking,))
                ended["cancelled" if asking.cancelled() else asking.result()] += 1
            else:
                ended[await one(n)] += 1

    answering = asyncio.ensure_future(answer())
    async with asyncio.timeout(600):
        await asyncio.gather(*(call() for _ in range(CALLERS)))
        while len(bus.pending_requests):  # noqa: ASYNC110
            await asyncio.sleep(0.01)
    owner.inbox.close()
    await answering
    return ended

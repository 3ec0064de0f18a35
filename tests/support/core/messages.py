"""Message types and helpers for the core's tests."""

import asyncio
from collections.abc import Awaitable, Callable

from beehive.bus import Bus
from beehive.bus.router import Declaration
from beehive.message import Command, Envelope, Event, Lagged, Request
from beehive.module import Endpoint


class Do(Command, frozen=True, kw_only=True, gc=False, tag="talk.do"):
    n: int


class Done(Event, frozen=True, kw_only=True, gc=False, tag="talk.done"):
    n: int


class Double(Request[int], frozen=True, kw_only=True, gc=False, tag="talk.double"):
    n: int


class Undeclared(Command, frozen=True, kw_only=True, gc=False, tag="talk.unsaid"):
    """A command that no module declares."""


def pair(capacity: int = 4) -> tuple[Endpoint, Endpoint, Bus]:
    """Return the endpoints `caller` and `owner` and their bus. `owner` accepts everything that `caller` sends."""
    bus = Bus(
        (
            Declaration("caller", sends=(Do, Done), asks=(Double,)),
            Declaration("owner", accepts=(Do, Done, Double, Lagged)),
        ),
        {"caller": 4, "owner": capacity},
    )
    return Endpoint("caller", bus), Endpoint("owner", bus), bus


async def drain(endpoint: Endpoint, on: Callable[[Envelope], Awaitable[None] | None] = lambda _: None) -> list[object]:
    """Receive until the inbox closes and return the messages. Reply to each Double with twice its value."""
    received: list[object] = []
    async for envelope in endpoint.messages():
        received.append(envelope.body)
        waited = on(envelope)
        if waited is not None:
            await waited
        if isinstance(envelope.body, Double):
            endpoint.reply(envelope, envelope.body.n * 2)
    return received


async def settle() -> None:
    """Yield to the event loop until all ready tasks have run."""
    for _ in range(20):
        await asyncio.sleep(0)

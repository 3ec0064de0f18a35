"""A failed module instance and its current message are freed once the next instance runs."""

import asyncio
import gc
import weakref

import pytest

from beehive.errors import PeerFailedError
from beehive.message import Envelope, Request
from beehive.module import Endpoint
from tests.support.core.messages import Do, Double
from tests.support.core.supervised import Harness, Plain

pytestmark = pytest.mark.virtual_time


class Heavy(Plain):
    """A module that fails on 13, so that its error's traceback references the module and the envelope."""

    async def handle(self, endpoint: Endpoint, envelope: Envelope) -> None:
        if envelope.body.n == 13:
            raise ZeroDivisionError("thirteen")
        if isinstance(envelope.body, Request):
            endpoint.reply(envelope, 0)


@pytest.mark.parametrize("asked", [False, True])
async def test_failed_instance_is_freed_after_restart(asked: bool) -> None:
    made: list[weakref.ref[Heavy]] = []

    def make() -> Heavy:
        one = Heavy("one")
        made.append(weakref.ref(one))
        return one

    harness = Harness(("one", make, (Do, Double)))
    running = harness.start()
    await asyncio.sleep(1)
    for _ in range(20):
        if asked:
            with pytest.raises(PeerFailedError):
                await harness.caller.ask(Double(n=13))
        else:
            await harness.caller.send(Do(n=13))
        await asyncio.sleep(100)
    gc.collect()
    alive = [number for number, one in enumerate(made) if one()]
    harness.observer.failures.clear()
    harness.stop.set()
    await running
    assert alive == [20]

"""The leader's links send together, but keep neither an urgent message nor a full batch waiting."""

import asyncio
from collections import Counter
from contextlib import asynccontextmanager

import anyio
import pytest

from modules.bridge import codec
from modules.bridge.link import Link, Side
from modules.bridge.pacer import INTERVAL, Pacer
from modules.bridge.stream import HEARTBEAT, MAX_BATCH

pytestmark = pytest.mark.virtual_time
MESSAGE = codec.Hubs(("hub",))
MOMENT = INTERVAL / 50


class Leader:
    """Links to seven hubs, which acknowledge each batch at once."""

    def __init__(self):
        self.links = []
        self.published = []

    async def publish(self, link, payload):
        header, data = codec.unpack(payload)
        self.published.append((asyncio.get_running_loop().time(), header, data))
        link.receive(codec.Header(link.hub, 1, ack=header.batch), b"")

    def count_writes(self):
        return len({round(at, 6) for at, _, _ in self.published})

    def sent(self):
        return b"".join(data for _, _, data in self.published)

    async def begin_round(self):
        """Send a message, so that the next one must wait."""
        self.links[0].send(MESSAGE)
        await asyncio.sleep(MOMENT)
        assert self.sent() == codec.encode(MESSAGE) + b"\n"
        self.published.clear()


@asynccontextmanager
async def leading():
    leader = Leader()
    async with anyio.create_task_group() as group:
        side = Side(group, Counter(), leader.publish, codec.from_hub, lambda *_: None, Pacer())
        for number in range(7):
            leader.links.append(Link(side, f"hub-{number}", 1))
            await asyncio.sleep(0.03)
        await asyncio.sleep(1)
        leader.published.clear()
        try:
            yield leader
        finally:
            for link in leader.links:
                link.close()


async def test_messages_for_all_hubs_share_a_few_writes():
    async with leading() as leader:
        for number in range(1000):
            leader.links[number % 7].send(MESSAGE)
            await asyncio.sleep(0.001)
        await asyncio.sleep(INTERVAL)
        assert leader.sent().count(b"\n") == 1000
        assert leader.count_writes() <= 1 / INTERVAL + 1 / HEARTBEAT + 3


async def test_heartbeats_of_all_links_share_their_writes():
    async with leading() as leader:
        await asyncio.sleep(10 * HEARTBEAT)
        assert (len(leader.published), leader.count_writes()) == (70, 10)


@pytest.mark.parametrize("urgent", [False, True])
async def test_only_an_urgent_message_is_sent_between_two_rounds(urgent):
    async with leading() as leader:
        await leader.begin_round()
        leader.links[1].send(MESSAGE, urgent=urgent)
        await asyncio.sleep(MOMENT)
        assert bool(leader.sent()) is urgent


@pytest.mark.parametrize(("size", "acknowledged"), [(MAX_BATCH - 1, []), (MAX_BATCH, [1])])
async def test_only_a_full_batch_is_acknowledged_between_two_rounds(size, acknowledged):
    async with leading() as leader:
        await leader.begin_round()
        leader.links[1].receive(codec.Header("hub-1", 1, batch=1), bytes(size))
        await asyncio.sleep(MOMENT)
        assert [header.ack for _, header, _ in leader.published] == acknowledged

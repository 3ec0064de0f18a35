"""The mirror's transfers share one bandwidth limit fairly, and take turns with everything else in the event loop."""

import asyncio
from itertools import pairwise

import pytest

from modules.cloudhub.metrics import MirrorUsage
from modules.cloudhub.mirror.transfer import Pacer


@pytest.fixture(autouse=True)
def _without_disk(monkeypatch):
    async def read(_pread, _file, size, _offset):
        await asyncio.sleep(0)
        return bytes(size)

    monkeypatch.setattr(asyncio, "to_thread", read)


async def transfer(pacer, size):
    """Return the times at which the pieces were sent."""
    times = [asyncio.get_running_loop().time()]
    while size:
        size -= len(await pacer.read(0, 0, size))
        times.append(asyncio.get_running_loop().time())
    return times


@pytest.mark.virtual_time
@pytest.mark.parametrize("nodes", [1, 200])
async def test_limit_is_for_all_nodes_together_and_none_waits_long(nodes):
    pacer = Pacer(100_000, MirrorUsage())
    await asyncio.sleep(1000)  # Idle time earns no burst.
    all_times = await asyncio.gather(*(transfer(pacer, 2_000_000 // nodes) for _ in range(nodes)))
    assert max(times[-1] - times[0] for times in all_times) == pytest.approx(20, abs=0.2)
    assert max(after - before for times in all_times for before, after in pairwise(times)) < 3


@pytest.mark.virtual_time
async def test_limit_is_for_all_hubs_together():
    pacers = [Pacer(100_000, MirrorUsage()) for _ in range(4)]
    for pacer in pacers:
        pacer.share(4)
    all_times = await asyncio.gather(*(transfer(pacer, 500_000) for pacer in pacers))
    assert max(times[-1] - times[0] for times in all_times) == pytest.approx(20, abs=0.2)


async def test_one_piece_at_most_is_sent_between_two_turns_of_another_task():
    usage = MirrorUsage()
    pacer = Pacer(0, usage)
    transfers = asyncio.gather(*(transfer(pacer, 200_000) for _ in range(50)))
    while not transfers.done():
        before = usage.sent
        await asyncio.sleep(0)
        assert usage.sent - before <= 64 * 1024
    assert usage.sent == 50 * 200_000

"""Corrupted recorded frames cause no internal error in the node registry and leak no memory."""

import asyncio
import itertools
import tracemalloc

from hypothesis import given, settings
from hypothesis import strategies as st

from beehive.messages import wire
from tests.support.hub.corruption import FAULTS, corrupted
from tests.support.hub.loopback import report
from tests.support.hub.registry import Connected, fleet
from tests.vectors import KUBEEDGE

FRAMES = [path.read_bytes() for path in sorted(KUBEEDGE.glob("ws_*.json"))]
FRAMES.append(wire.to_cloud(report(1), "edge-a", "m-1", 1.0))


@settings(max_examples=150)
@given(st.sampled_from(FRAMES), FAULTS, st.booleans())
def test_no_frame_causes_an_internal_error(data: bytes, faults: list[tuple[int, int, bytes]], legacy: bool) -> None:
    async def send_frames() -> None:
        made, node = fleet(), Connected("edge-a", legacy=legacy)
        made.frame(node, corrupted(data, faults))  # type: ignore[arg-type]
        assert made.counters["failed"] == 0
        assert {message.node for message in node.received} <= {"edge-a"}
        assert len(node.received) + len(node.written) <= 1
        if legacy:
            assert all(b'"ack"' in frame for frame in node.written)

    asyncio.run(send_frames())


def test_bad_frames_leak_no_memory() -> None:
    async def send_frames() -> None:
        made, node = fleet(), Connected("edge-a", legacy=True)
        numbers = itertools.count()

        def all_of_them() -> int:
            for data, number in zip(FRAMES * 40, numbers, strict=False):  # every frame is unique
                for bad in (
                    corrupted(data, [(number * 37, 5, b"%d" % number)]),
                    data.replace(b"edge-a", b"edge-%d" % number),
                ):
                    made.frame(node, bad)  # type: ignore[arg-type]
            node.received.clear()
            node.written.clear()
            node.refused, node.closed = 0, ""
            return tracemalloc.get_traced_memory()[0]

        tracemalloc.start()
        try:
            first = [all_of_them() for _ in range(10)][-1]  # fills the decoder's caches
            assert [all_of_them() for _ in range(4)][-1] - first < 64 * 1024
        finally:
            tracemalloc.stop()
        assert made.counters["failed"] == 0
        assert len(made.counters) < 20

    asyncio.run(send_frames())

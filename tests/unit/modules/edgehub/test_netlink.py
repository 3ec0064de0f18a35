"""Tests the debouncing and rate limiting of network change notifications."""

import asyncio

import pytest

from modules.edgehub.netlink import Routes

pytestmark = pytest.mark.virtual_time


async def test_changes_are_debounced_and_rate_limited() -> None:
    loop = asyncio.get_running_loop()
    began, notified_at = loop.time(), list[float]()
    routes = Routes(lambda: notified_at.append(loop.time() - began))
    for _ in range(50):
        routes.something_changed()
    await asyncio.sleep(0.35)
    assert notified_at == pytest.approx([0.3])
    for _ in range(100):
        routes.something_changed()
        await asyncio.sleep(0.1)
    routes.close()
    await asyncio.sleep(60)
    assert notified_at == pytest.approx([0.3, 2.3, 4.3, 6.3, 8.3, 10.3], abs=0.2)

"""A hub's bridge ends whenever its inbox is closed."""

import asyncio

import pytest

from modules.bridge.config import Config
from modules.bridge.hub_side import HubBridge
from modules.bridge.link import TICK
from tests.support.fakes.peers import alone
from tests.support.fakes.virtual_time import iterations

pytestmark = pytest.mark.virtual_time


@pytest.mark.parametrize("count", range(6))
async def test_check_that_is_due_at_shutdown_starts_no_link(tmp_path, environment, count):
    bridge = HubBridge(Config(servers=("127.0.0.1:1",), ca_file=str(tmp_path / "missing")), environment)
    async with alone(bridge) as peers:
        await asyncio.sleep(TICK / 2)
        asyncio.get_running_loop().stall(TICK)
        await iterations(count)
        peers.module.inbox.close()
    assert bridge._run._link.is_dead

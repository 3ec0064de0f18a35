"""Maintenance windows with the real controller and the real agent's state machine, in virtual time."""

import asyncio

import pytest

from beehive.api.objects.nodeupgradejob import NodeUpgradeJobSpec, Window
from beehive.environment import rfc3339
from tests.support.fakes.jobs import NEW, OLD, phases
from tests.support.fakes.simulation import JobSimulation

pytestmark = pytest.mark.virtual_time
FIRST, SECOND = 600, 1800
"""The seconds after the start of a test at which its two windows open. Each lasts a minute."""


class Night:
    """A job for one node whose windows open after `FIRST` and `SECOND` seconds. Its timeout is far shorter."""

    def __init__(self, environment, directory):
        self.system = JobSimulation(environment, directory)
        self.now = environment.now
        self.began = self.now() // 60 * 60
        self.system.add_host("a", OLD)

    async def start(self, **seconds):
        clocks = [[rfc3339(self.began + at + more)[11:16] for more in (0, 60)] for at in (FIRST, SECOND)]
        windows = tuple(Window(start=start, end=end) for start, end in clocks)
        spec = NodeUpgradeJobSpec(version=NEW, node_names=("a",), windows=windows, timeout_seconds=120)
        self.system.store.add_job("north", spec)
        await self.system.start_cloud()
        await self.system.start_edge("a")
        self.steps = self.system.sides["a"].modules["upgrader"].seconds
        self.steps.update(seconds)

    async def state_at(self, seconds):
        """Return the entry's phase, the host's version and whether the Node is cordoned at this time."""
        await asyncio.sleep(self.began + seconds - self.now())
        store = self.system.store
        phase = phases(store.jobs["north"].status)["a"]
        return phase, self.system.disks["a"].version, store.nodes["a"].spec.unschedulable


@pytest.fixture
async def night(environment, tmp_path):
    made = Night(environment, tmp_path)
    yield made
    await made.system.stop()


async def test_node_waits_for_the_window_without_timing_out(night):
    await night.start()
    assert await night.state_at(FIRST - 1) == ("Pending", OLD, False)
    opens = rfc3339(night.began + FIRST)
    assert night.system.store.jobs["north"].status.waiting == f"a: the next maintenance window opens at {opens}"
    assert await night.state_at(FIRST + 3) == ("InProgress", OLD, True)
    assert await night.state_at(FIRST + 50) == ("Successful", NEW, False)


async def test_node_that_has_stopped_its_service_finishes_after_the_window(night):
    await night.start(Upgrade=90)
    assert await night.state_at(FIRST + 70) == ("InProgress", OLD, True)
    assert await night.state_at(FIRST + 120) == ("Successful", NEW, False)


@pytest.mark.parametrize("slow", ["Check", "BackUp"])
async def test_node_that_is_still_preparing_waits_for_the_next_window(night, slow):
    await night.start(**{slow: 70})
    assert await night.state_at(FIRST + 100) == ("Pending", OLD, False)
    night.steps[slow] = 1
    assert await night.state_at(SECOND - 1) == ("Pending", OLD, False)
    assert await night.state_at(SECOND + 50) == ("Successful", NEW, False)


async def test_host_keeps_the_window_without_the_cloud(night):
    await night.start(BackUp=70)
    assert (await night.state_at(FIRST + 30))[0] == "InProgress"
    await night.system.kill("cloud")
    assert await night.state_at(FIRST + 300) == ("InProgress", OLD, True)
    night.steps["BackUp"] = 1
    await night.system.start_cloud()
    assert await night.state_at(SECOND - 1) == ("Pending", OLD, False)
    assert await night.state_at(SECOND + 50) == ("Successful", NEW, False)

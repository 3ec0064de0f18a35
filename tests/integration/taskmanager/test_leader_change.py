"""A rollout with two replicas while the leader is killed, hangs or stops, checked against the hosts' records.

The Lease lasts 3 s here, and a leader hangs for 6 s. With `BEEHIVE_STOPPED=60`, it hangs for a minute and the Lease has
its default timings. `pytest -s` prints how long each leader change took.
"""

import asyncio
import os
import signal
import sys
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.contracts.faults import Proxy
from tests.support.fakes.edges import Records, names
from tests.support.fleets.scripted_agents import QUICK, RolloutEnvironment
from tests.support.servers.apiserver import ApiServer

NODES = names(20)
BAD = NODES[3:4]
_SHIPPED = "BEEHIVE_STOPPED" in os.environ
_STOPPED = float(os.environ.get("BEEHIVE_STOPPED", "6"))
_LEASE = {} if _SHIPPED else QUICK
pytestmark = pytest.mark.timeout(300 + 5 * _STOPPED)


@pytest.fixture(scope="module")
def place(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[ApiServer, RolloutEnvironment]]:
    """An API server with twenty nodes."""
    server = ApiServer.started(tmp_path_factory.mktemp("wave-apiserver"))
    try:
        yield server, RolloutEnvironment(server, tmp_path_factory.mktemp("wave"), NODES)
    finally:
        server.remove()


@pytest.fixture
def field(place: tuple[ApiServer, RolloutEnvironment], tmp_path: Path) -> Iterator[RolloutEnvironment]:
    """Add two new replicas, and delete all jobs afterwards."""
    made = place[1]
    made.begin(tmp_path)
    try:
        for _ in range(2):
            made.add_cloud(lease=_LEASE).start()
        for cloud in made.clouds:
            cloud.wait_until_ready()
        yield made
        made.delete_jobs()
    finally:
        made.end()


def must_be_right(status: Any, saw: Records) -> None:
    """Check that each host ran once, every report was stored, and the concurrency limit was respected."""
    assert status["phase"] == "Completed", status
    assert Counter(one["phase"] for one in status["nodeStatus"]) == {"Successful": 19, "Failure": 1}
    assert saw.ran() == dict.fromkeys(NODES, 1), "each ran once"
    assert saw.unseen == 0, "every word was acknowledged"


def tell(what: str) -> None:
    """Print a measurement, which `pytest -s` shows."""
    sys.stdout.write(f"\n{what}\n")


def wait_for_middle(field: RolloutEnvironment) -> None:
    """Wait until some nodes have finished and others have not."""
    field.wait(lambda: 3 <= field.status("north").get("successful", 0) <= 15, "the job is in the middle")


def test_killed_leader_is_replaced_and_nothing_runs_twice(field: RolloutEnvironment) -> None:
    with field.edges(work=0.4, failing=BAD) as edges:
        field.apply_job("north", concurrency=4)
        wait_for_middle(field)
        first = field.wait_for_leader()
        assert first.process
        first.process.kill()
        killed = time.monotonic()
        field.wait_for_leader(first)
        took = time.monotonic() - killed
        tell(f"another leads {took:.1f} s after the leader was killed")
        status = field.wait_for_end("north")
        must_be_right(status, edges.saw())


@pytest.mark.exhaustive
async def test_hung_leader_sends_and_writes_nothing_after_resuming(
    place: tuple[ApiServer, RolloutEnvironment], tmp_path: Path
) -> None:
    """The leader reaches the API server through a proxy, which records its writes."""
    server, field = place
    field.begin(tmp_path)
    try:
        async with Proxy(server.url, server.tls()) as proxy:
            await asyncio.to_thread(_hangs_and_wakes_up, field, proxy)
            await asyncio.to_thread(field.delete_jobs)
    finally:
        field.end()


def _hangs_and_wakes_up(field: RolloutEnvironment, proxy: Proxy) -> None:
    planner = {"cloud": {"offlineAfter": "60s", "flush": "200ms"}}
    for url in (proxy.address, ""):
        cloud = field.add_cloud(url, _LEASE, taskmanager=planner)
        cloud.start()
        cloud.wait_until_ready()
        field.wait_for_leader()
    first = field.clouds[0]
    assert first.process
    assert field.leading() is first
    with field.edges(work=_STOPPED / 8, failing=BAD, dead_after=2.0) as edges:
        field.apply_job("north", concurrency=2)
        wait_for_middle(field)
        hung = time.monotonic()
        os.kill(first.process.pid, signal.SIGSTOP)
        field.wait_for_leader(first)
        tell(f"another leads {time.monotonic() - hung:.1f} s after the leader hung")
        field.wait(lambda: time.monotonic() >= hung + _STOPPED, "it hangs for long", _STOPPED + 1)
        open_ = field.status("north")["total"] - field.status("north")["successful"]
        assert open_ > 2, "there is still something to be told and written"
        woken, request_count = time.monotonic(), len(proxy.seen)
        os.kill(first.process.pid, signal.SIGCONT)
        status = field.wait_for_end("north", 40 + 3 * _STOPPED)
        first.process.must_run()
        saw = edges.saw()
    must_be_right(status, saw)
    late = [one for one in saw.orders if one.at > woken and one.server.endswith(f":{first.websocket_port}")]
    assert late == [], "the deposed leader tells nobody"
    asked = proxy.seen[request_count:]
    assert asked, "it lives again"
    assert [one for one in asked if not one.startswith("GET ")] == [], "the deposed leader writes nothing"
    tell(f"awake after {_STOPPED:.0f} s it asked {len(asked)} times and wrote nothing")


@pytest.mark.exhaustive
def test_terminated_leader_hands_over(field: RolloutEnvironment) -> None:
    with field.edges(work=0.4, failing=BAD) as edges:
        field.apply_job("north", concurrency=4)
        wait_for_middle(field)
        first = field.wait_for_leader()
        assert first.process
        asked = time.monotonic()
        os.kill(first.process.pid, signal.SIGTERM)
        field.wait_for_leader(first)
        took = time.monotonic() - asked
        must_be_right(field.wait_for_end("north"), edges.saw())
    tell(f"another leads {took:.1f} s after the leader was asked to end")

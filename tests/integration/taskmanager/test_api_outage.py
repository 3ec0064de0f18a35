"""The API server dies, hangs, rejects writes or slows down during a job, for longer than the Lease duration.

Nodes in flight finish, and their final reports wait unacknowledged at the edge, so none is lost. Readiness or a warning
gives the cause. Nothing runs twice, and the job continues within seconds of the recovery.

The Lease lasts 3 s here and the outage 9 s, in proportion to 15 s and 45 s.
`tests/unit/modules/taskmanager/cloud/test_restart.py` covers five minutes in virtual time. With `BEEHIVE_AWAY=300`, the
outage really lasts five minutes, and the Lease and the planner use their default timings.
"""

import asyncio
import os
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web

from beehive_demo.cloud import Cloud
from tests.support.contracts.faults import Act, Proxy, answers
from tests.support.fakes.edges import Records, names
from tests.support.fleets.scripted_agents import QUICK, RolloutEnvironment
from tests.support.servers.apiserver import ApiServer

pytestmark = pytest.mark.exhaustive


NODES = names(12)
_SHIPPED = "BEEHIVE_AWAY" in os.environ
_OUTAGE = float(os.environ.get("BEEHIVE_AWAY", "9"))
_QUICK = {"cloud": {"initialBackoff": "500ms", "maxBackoff": "3s", "requestTimeout": "5s", "offlineAfter": "60s"}}


@pytest.fixture(scope="module")
def place(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RolloutEnvironment]:
    server = ApiServer.started(tmp_path_factory.mktemp("away-apiserver"))
    try:
        yield RolloutEnvironment(server, tmp_path_factory.mktemp("away"), NODES)
    finally:
        server.remove()


@pytest.fixture
def field(place: RolloutEnvironment, tmp_path: Path) -> Iterator[RolloutEnvironment]:
    place.begin(tmp_path)
    try:
        yield place
        place.delete_jobs()
    finally:
        place.end()


def begun(field: RolloutEnvironment, url: str = "") -> Cloud:
    """Start a cloud and wait until it is the leader."""
    lease, planner = ({}, {}) if _SHIPPED else (QUICK, _QUICK)
    cloud = field.add_cloud(url, lease, taskmanager=planner)
    cloud.start()
    cloud.wait_until_ready()
    field.wait_for_leader()
    return cloud


def wait_for_middle(field: RolloutEnvironment) -> None:
    """Wait until some nodes are done and others are in flight, with their assignments and cordons stored."""

    def some_fly() -> bool:
        status = field.status("north")
        flying = {one["nodeName"] for one in status.get("nodeStatus", ()) if one["phase"] == "InProgress"}
        return 2 <= status.get("successful", 0) <= 8 and len(flying) >= 3 and flying <= set(field.held_nodes())

    field.wait(some_fly, "the job is in the middle")


def must_be_right(status: Any, records: Records, outage_began: float, outage_ended: float) -> None:
    """Check that each host ran once, and that reports from the outage were stored and acknowledged only after it."""
    assert (status["phase"], status["successful"]) == ("Completed", len(NODES)), status
    assert records.ran() == dict.fromkeys(NODES, 1)
    unacknowledged_reports = records.unseen
    assert unacknowledged_reports == 0
    finished_in_outage = {node for node, at in records.ended.items() if outage_began < at < outage_ended}
    assert finished_in_outage, "somebody ended in the outage"
    acknowledged_at = {node: records.acknowledged[node] for node in finished_in_outage}
    early = {node: at - outage_began for node, at in acknowledged_at.items() if at < outage_ended}
    assert early == {}, "acknowledged while nothing could be stored"

    # This is only a measurement, which `pytest -s` shows.
    longest_delay = max(acknowledged_at.values()) - outage_ended
    sys.stdout.write(f"  the last waiting report was acknowledged {longest_delay:.1f} s after the outage\n")


def watched(cloud: Cloud, until: float, ready_ends_it: bool = False) -> dict[str, float]:
    """Poll readiness until `until`, and return the time at which each complaint was last seen."""
    last_seen: dict[str, float] = {}
    while (now := time.monotonic()) < until:
        lines = cloud.readyz().splitlines()
        if ready_ends_it and lines[-1] == "ready":
            break
        last_seen |= {line: now for line in lines if line.startswith(("[-]", "[!]"))}
        time.sleep(0.2)
    return last_seen


@pytest.mark.timeout(300 + 2 * _OUTAGE)
@pytest.mark.parametrize("how", ["dies", "hangs"])
def test_job_continues_after_api_server_outage(field: RolloutEnvironment, how: str) -> None:
    cloud = begun(field)
    server = field.server.process
    with field.edges(work=2.0) as edges:
        field.apply_job("north", concurrency=4)
        wait_for_middle(field)
        began = time.monotonic()
        if how == "dies":
            server.kill()
        else:
            server.pause()
        last_seen = watched(cloud, began + _OUTAGE)
        assert any("API server" in one or "Lease" in one for one in last_seen), "readiness says why"
        assert cloud.process
        cloud.process.must_run()
        ended = time.monotonic()
        if how == "dies":
            field.server.start()
        else:
            server.resume()
        late = watched(cloud, ended + 60, ready_ends_it=True)
        ready = time.monotonic() - ended
        status = field.wait_for_end("north", 60)
        over = time.monotonic() - ended
        saw = edges.saw()
    tell(how, {line: at - began for line, at in (last_seen | late).items()}, ready, over)
    cloud.wait_until_ready()
    must_be_right(status, saw, began, ended)


def tell(how: str, last_seen: dict[str, float], ready: float, over: float) -> None:
    """Print the measurements, which `pytest -s` shows."""
    lines = [
        f"the API server {how} for {_OUTAGE:.0f} s:",
        *(f"  until {at:5.1f} s {line}" for line, at in last_seen.items()),
    ]
    lines.append(f"  after its return: ready in {ready:.1f} s, the job over in {over:.1f} s")
    sys.stdout.write("\n".join(["", *lines, ""]))


def slowly(proxy: Proxy) -> Act:
    async def act(request: web.Request) -> web.StreamResponse:
        await asyncio.sleep(1.0)
        return await proxy.forward(request)

    return act


def is_write(request: web.Request) -> bool:
    """Match every write except those of the Lease, so that the leader stays leader but cannot store anything."""
    return request.method != "GET" and "/leases" not in request.path


STATUS = '{"kind":"Status","apiVersion":"v1","status":"Failure","message":"%s","code":%d}'
REFUSALS = {
    "500": answers(500, STATUS % ("etcdserver: request timed out", 500)),
    "429": answers(429, STATUS % ("too many requests", 429), **{"Retry-After": "1"}),
    "403": answers(403, STATUS % ("beehive cannot patch resource nodeupgradejobs/status", 403)),
}


@pytest.mark.timeout(300 + 2 * _OUTAGE)
@pytest.mark.parametrize("how", sorted(REFUSALS))
async def test_job_continues_after_writes_were_rejected(field: RolloutEnvironment, how: str) -> None:
    async with Proxy(field.server.url, field.server.tls()) as proxy:
        await asyncio.to_thread(_refused, field, proxy, how)


def _refused(field: RolloutEnvironment, proxy: Proxy, how: str) -> None:
    cloud = begun(field, proxy.address)
    with field.edges(work=2.0) as edges:
        field.apply_job("north", concurrency=4)
        wait_for_middle(field)
        proxy.fail(is_write, REFUSALS[how])
        began = time.monotonic()
        timeout = 30 if how == "429" else _OUTAGE  # a 429 is retried within the call until its timeout
        field.wait(lambda: "job north cannot be written" in cloud.readyz(), "it is said on /readyz", timeout)
        last_seen = watched(cloud, began + _OUTAGE)
        proxy.heal()
        ended = time.monotonic()
        status = field.wait_for_end("north", 60)
        over = time.monotonic() - ended
        assert "job north cannot be written" not in cloud.readyz()
        field.wait(lambda: "cannot be written" not in cloud.readyz(), "the nodes are written too")
        tell(f"answers {how}", {line: at - began for line, at in last_seen.items()}, 0.0, over)
        must_be_right(status, edges.saw(), began, ended)
    field.delete_jobs()


async def test_slow_writes_are_paced(field: RolloutEnvironment) -> None:
    """With writes that take a second, a job keeps the server busy at most a tenth of the time. Nothing runs twice."""
    async with Proxy(field.server.url, field.server.tls()) as proxy:
        await asyncio.to_thread(_slow, field, proxy)


def _slow(field: RolloutEnvironment, proxy: Proxy) -> None:
    begun(field, proxy.address)
    proxy.fail(is_write, slowly(proxy))
    with field.edges(work=0.5) as edges:
        field.apply_job("north", concurrency=len(NODES))
        began = time.monotonic()
        status = field.wait_for_end("north", 90)
        took = time.monotonic() - began
        saw = edges.saw()
    assert (status["phase"], status["successful"]) == ("Completed", len(NODES))
    assert (saw.ran(), saw.unseen) == (dict.fromkeys(NODES, 1), 0)
    writes = proxy.count("PATCH /apis/operations.kubeedge.io/v1alpha2/nodeupgradejobs/north/status")
    # Each write takes 1 s, so a tenth of the time is one write in 10 s. The bound is looser than that aim: it allows
    # twice that rate, and three more writes, because a short job needs a few however they are paced.
    assert writes <= 3 + took / 5
    field.delete_jobs()

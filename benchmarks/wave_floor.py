"""The lower bound for `make bench NAME=wave`: the cost of a job's API calls from a client with no logic."""

import asyncio
import json
import statistics
import time
from collections.abc import Mapping, Sequence

import aiohttp

from beehive.api.objects.nodeupgradejob import API_VERSION, FINALIZER, INIT, KIND, JobStatus, NodeUpgradeJobSpec
from beehive.api.values.limits import MAX_NODES
from beehive.environment import rfc3339
from modules.taskmanager.cloud.plan.scheduler import head_start
from tests.support.fakes.edges import show_version
from tests.support.fakes.jobs import NEW, OLD
from tests.support.fleets.scripted_agents import JOBS
from tests.support.servers.apiserver import ApiServer

PATCHES, CLIENT_CPU = "floor: Node patches, s", "floor: client CPU per node, ms"
_MAX_IN_FLIGHT = 64
_NODES = "/api/v1/nodes/"


class Bare:
    """A minimal aiohttp client with at most 64 concurrent requests."""

    def __init__(self, session: aiohttp.ClientSession) -> None:
        self._session, self._slots = session, asyncio.Semaphore(_MAX_IN_FLIGHT)

    async def create(self, path: str, body: object) -> None:
        await self._call("POST", path, body, "application/json")

    async def add(self, path: str, field: str, value: object) -> None:
        await self.patch(path, [{"op": "add", "path": field, "value": value}])

    async def patch(self, path: str, operations: object) -> None:
        await self._call("PATCH", path, operations, "application/json-patch+json")

    async def _call(self, method: str, path: str, body: object, kind: str) -> None:
        headers = {"Content-Type": kind}
        async with self._slots, self._session.request(method, path, data=json.dumps(body), headers=headers) as answer:
            output = await answer.read()
            assert answer.status < 300, output


async def floor(server: ApiServer, nodes: Sequence[str]) -> dict[str, float]:
    """Time three patches and two Events per Node, and the writes before the first dispatch. No cloud may be running.

    One of the patches is the kubelet's. The API server has to serve it in a job too, but it costs the controller no
    request, so it counts for the time and not for the client's CPU.
    """
    headers = {"Authorization": f"Bearer {server.admin_token}"}
    connector = aiohttp.TCPConnector(ssl=server.tls(), limit=_MAX_IN_FLIGHT)
    async with aiohttp.ClientSession(server.url, headers=headers, connector=connector) as session:
        bare, begun, cpu = Bare(session), time.monotonic(), time.process_time()
        for flag in (True, False):
            await asyncio.gather(*(bare.add(_NODES + one, "/spec/unschedulable", flag) for one in nodes))
        before_kubelets = time.process_time()
        await asyncio.gather(*(show_version(session, one, OLD) for one in nodes))
        cpu += time.process_time() - before_kubelets
        patched = time.monotonic() - begun
        events = (_event(one, turn) for one in nodes for turn in range(2))
        await asyncio.gather(*(bare.create("/api/v1/namespaces/default/events", one) for one in events))
        measurements = {
            PATCHES: patched,
            "floor: with Events, s": time.monotonic() - begun,
            CLIENT_CPU: 1000 * (time.process_time() - cpu) / len(nodes),
        }
        tries = [await _before_the_first(bare, turn, nodes[:MAX_NODES]) for turn in range(3)]
        return {**measurements, "floor: writes before the first dispatch, s": statistics.median(tries)}


async def _before_the_first(bare: Bare, turn: int, nodes: Sequence[str]) -> float:
    """Time the writes that must precede the first dispatch: finalizer, Init, first assignments and one cordon."""
    name, spec = f"floor-{turn}", {"version": NEW, "nodeNames": nodes}
    job, since = f"{JOBS}/{name}", rfc3339(time.time())
    pending = [{"nodeName": one, "phase": "Pending", "attempt": 1, "since": since} for one in nodes]
    ahead = head_start(
        NodeUpgradeJobSpec(version=NEW, concurrency=len(nodes)), JobStatus(phase=INIT, pending=len(nodes))
    )
    marked = [{**one, "phase": "InProgress", "historicVersion": OLD} for one in pending[: ahead or None]]
    assignments = [{"op": "replace", "path": f"/status/nodeStatus/{at}", "value": one} for at, one in enumerate(marked)]
    await bare.create(JOBS, {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": name}, "spec": spec})
    begun = time.monotonic()
    await bare.add(job, "/metadata/finalizers", [FINALIZER])
    await bare.add(f"{job}/status", "/status", {"phase": "Init", "nodeStatus": pending})
    await bare.patch(f"{job}/status", assignments)
    await bare.add(_NODES + nodes[turn], "/spec/unschedulable", True)
    return time.monotonic() - begun


def _event(node: str, turn: int) -> Mapping[str, object]:
    return {
        "apiVersion": "v1", "kind": "Event", "metadata": {"name": f"floor-{node}-{turn}"}, "type": "Normal",
        "involvedObject": {"kind": "Node", "name": node}, "reason": "Floor", "message": "as many as a wave writes",
    }  # fmt: skip

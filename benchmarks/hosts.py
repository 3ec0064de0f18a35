"""The process that runs the hosts of `fleet.py`: over websockets, or in place of a hub behind a real bridge."""

import asyncio
import contextlib
import itertools
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import msgspec
import uvloop
from msgspec.structs import replace

from beehive.api.nodes.installed_release import SUCCEEDED
from beehive.api.nodes.inventory import encoded
from beehive.environment import rfc3339
from beehive.errors import UnavailableError
from beehive.messages import wire
from beehive.messages.fleet import InventoryReported, NodeMessage, NodeOffline, NodeOnline, SendToNode, Session
from beehive.messages.hubs import SendSessions, SessionsListed
from beehive.messages.tasks import FEATURES, StartTask, TaskReport
from benchmarks import fleet
from benchmarks.wave_gate import WaveGate
from modules import bridge
from modules.bridge.hub_side import HubBridge
from modules.edgehub.client import Uplink
from tests.support.fakes.edges import Edges, Settings, serve
from tests.support.fakes.jobs import NEW, OLD
from tests.support.fakes.peers import alone

_FLAP_EVERY, _FLAP_FOR = 600.0, 20.0
"""A flapping host loses its connection once in so many seconds, and for so long."""
_LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"


class Hosts(Edges):
    """Nodes that also report inventories and lose their connections, with kubelets that keep writing."""

    def __init__(self, settings: Settings) -> None:
        super().__init__(replace(settings, failing=fleet.with_fate(settings.nodes, fleet.FAILING)))
        upgraded = set(settings.upgraded)
        hosts = map(fleet.host_named, settings.nodes)
        self._inventories = {
            host.name: fleet.inventory(host, NEW if host.name in upgraded else host.version, settings.ca_digest)
            for host in hosts
        }
        self._away: set[str] = set()
        self._gate = WaveGate(Path(settings.gate)) if settings.gate else None

    async def run(self) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(super().run())
            await self.all_online()
            group.create_task(self._beat())
            flapping = fleet.with_fate(self.settings.nodes, fleet.FLAPPING)
            for node in itertools.cycle(flapping):
                await asyncio.sleep(_FLAP_EVERY / len(flapping))
                group.create_task(self._flap(node))

    async def _beat(self) -> None:
        """Let one kubelet after the other renew its Lease and write its status."""
        for node in itertools.cycle(self.settings.nodes):
            now, next_at = rfc3339(time.time()), time.monotonic() + 1 / self.settings.heartbeats
            spec = {"holderIdentity": node, "leaseDurationSeconds": 40, "renewTime": now.replace("Z", ".000000Z")}
            lease = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": node}, "spec": spec}
            status = {"conditions": [{"type": row[0], "lastHeartbeatTime": now} for row in fleet.KUBELET_CONDITIONS]}
            await self._patch(f"{_LEASES}/{node}", "apply-patch+yaml", lease)
            await self._patch(f"/api/v1/nodes/{node}/status", "strategic-merge-patch+json", {"status": status})
            await asyncio.sleep(next_at - time.monotonic())

    async def _patch(self, path: str, kind: str, body: object) -> None:
        headers = {"Content-Type": f"application/{kind}"}
        async with self.kubelets.patch(f"{path}?fieldManager=kubelet", json=body, headers=headers) as response:
            text = await response.read()
            assert response.ok or response.status == 429 or response.status >= 500, text

    async def _flap(self, node: str) -> None:
        self._away.add(node)
        self._links[node].cut()
        await asyncio.sleep(_FLAP_FOR)
        self._away.discard(node)

    async def _dial(self, node: str, server: str) -> Uplink:
        if node in self._away:
            raise UnavailableError("the host's network is down")
        return await super()._dial(node, server)

    async def _take_steps(self, node: str, about: dict[str, Any], version: str) -> None:
        await super()._take_steps(
            node, about, fleet.host_named(node).version if node in self.settings.failing else version
        )

    async def _work(self, key: tuple[str, str, int], order: StartTask) -> None:
        host = fleet.host_named(key[0])
        version = order.spec.version
        if self._gate:
            await self._gate.wait(host.name)
        await super()._work(key, order)
        if host.fate != fleet.FAILING:
            origin = order.spec.origin  # Only the jobs of a rollout have one.
            record = origin and replace(origin, from_version=host.version, result=SUCCEEDED, runs=version)
            self._inventories[host.name] = fleet.inventory(host, version, self.settings.ca_digest, record)
            await self._send_inventory(host.name)

    async def _send_report(self, node: str, report: TaskReport) -> None:
        """Send the report with the host's own former version, instead of the one that all scripted nodes share."""
        fields = (field for field in ("from_version", "to_version") if getattr(report, field) == OLD)
        await self._transmit(node, replace(report, **dict.fromkeys(fields, fleet.host_named(node).version)))

    async def _transmit(self, node: str, report: TaskReport) -> None:
        await super()._send_report(node, report)

    async def _send_inventory(self, node: str) -> None:
        frame = wire.inventory_frame(self._inventories[node], self._environment.new_id(), time.time())
        with contextlib.suppress(UnavailableError):
            await self._links[node].send(frame)


class BridgedHosts(Hosts):
    """The same hosts without connections. The controller gets from the bridge what a hub would send for them."""

    def __init__(self, settings: Settings) -> None:
        super().__init__(settings)
        self._epochs = dict.fromkeys(settings.nodes, 1)
        self.online.update(settings.nodes)

    async def run(self) -> None:
        module = HubBridge(msgspec.convert(self.settings.bridge, bridge.Config), self._environment)
        async with alone(module, inbox=8192) as self._hub, asyncio.TaskGroup() as group:
            group.create_task(super().run())
            group.create_task(self._repeat_reports())
            while True:
                messages, self._hub.sent = self._hub.sent, []
                for message in messages:
                    self._handle(message)
                await asyncio.sleep(0.01)

    def _handle(self, message: object) -> None:
        if isinstance(message, SendSessions):
            self._hub.publish(SessionsListed(link=message.link, sessions=tuple(map(self._session, self.online))))
        elif isinstance(message, SendToNode) and message.node in self.online:
            self._hear(message.node, "", message.body)

    def _session(self, node: str) -> Session:
        return Session(
            node, self._epochs[node], time.time(), features=FEATURES, inventory=encoded(self._inventories[node])
        )

    async def _repeat_reports(self) -> None:
        while True:
            before = set().union(*self._unseen.values())
            await asyncio.sleep(self.settings.repeat)
            for key in before & set().union(*self._unseen.values()):
                await self._send_report(key[0], self._latest_reports[key])

    async def _connect_all(self, nodes: Sequence[str]) -> None:
        await asyncio.Future()

    async def _flap(self, node: str) -> None:
        self.online.remove(node)
        self._hub.publish(NodeOffline(node=node, epoch=self._epochs[node]))
        await asyncio.sleep(_FLAP_FOR)
        self.online.add(node)
        self._epochs[node] += 1
        self._hub.publish(NodeOnline(node=node, epoch=self._epochs[node], features=FEATURES))
        await self._send_inventory(node)

    async def _transmit(self, node: str, report: TaskReport) -> None:
        if node in self.online:
            await self._hub.send(
                NodeMessage(node=node, epoch=self._epochs[node], body=report, message_id=self._environment.new_id())
            )

    async def _send_inventory(self, node: str) -> None:
        if node in self.online:
            self._hub.publish(
                InventoryReported(node=node, epoch=self._epochs[node], inventory=encoded(self._inventories[node]))
            )


if __name__ == "__main__":
    uvloop.run(serve(Path(sys.argv[1]), lambda settings: (BridgedHosts if settings.bridge else Hosts)(settings)))

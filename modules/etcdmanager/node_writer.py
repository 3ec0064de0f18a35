"""Write Node conditions, annotations, removal results and the cluster report to the API server."""

import logging
from collections.abc import Iterable, Mapping
from typing import Any

import msgspec

from beehive.api.node import Node, NodeCondition
from beehive.environment import Environment
from beehive.messages.kubernetes import (
    NotFound,
    Patched,
    PatchNode,
    PatchNodeCondition,
    PatchObject,
    PatchOperation,
    RecordEvent,
)
from beehive.module import Endpoint
from modules.etcdmanager.actions import RemovalPlan
from modules.etcdmanager.conditions import OBSERVER_ANNOTATION, condition_of, due
from modules.etcdmanager.config import Config
from modules.etcdmanager.members import MemberState
from modules.etcdmanager.report import KEY, Report, volatile

REFUSED = "beehive/etcd-removal-refused"
"""The annotation that says why a requested removal has not been carried out."""

_log = logging.getLogger("beehive.etcdmanager")


class NodeWriter:
    """A writer that remembers its previous writes and skips unchanged values."""

    def __init__(self, config: Config, environment: Environment, counters: dict[str, int]) -> None:
        self._config = config
        self._environment = environment
        self._counters = counters
        self._reported: object = None
        self._reported_at = 0.0
        self.written: dict[str, NodeCondition] = {}
        """The last condition that this process wrote, by Node name."""
        self.problem = ""
        """Why the report could not be written."""

    def forget(self) -> None:
        """Forget the previous writes, because another process may have overwritten them."""
        self.written.clear()
        self._reported = None

    async def conditions(self, endpoint: Endpoint, nodes: Iterable[Node], states: Mapping[str, MemberState]) -> None:
        """Write the conditions that have changed or are due for a heartbeat."""
        now, heartbeat = self._environment.now(), float(self._config.heartbeat)
        for node in nodes:
            name, current = node.metadata.name, condition_of(node)
            new = due(states[name], self.written.get(name) or current.condition, now, heartbeat)
            if new is None:
                continue
            if not current.marked:
                await self.annotate(endpoint, node, {OBSERVER_ANNOTATION: "true"})
            response = await endpoint.ask(PatchNodeCondition(name=name, condition=new))
            if isinstance(response, Patched):
                self.written[name] = new
                self._counters["conditions_written"] += 1
            else:
                _log.warning("condition not written", extra={"node": name, "reason": str(response)})

    async def removals(self, endpoint: Endpoint, nodes: Mapping[str, Node], removals: RemovalPlan) -> None:
        """Record the result of each removal request in the Node's annotations and in an Event."""
        prefix = self._config.annotations
        for name, member in removals.fulfilled.items():
            gone = {f"{prefix}/{key}": None for key in ("remove", "node-name", "node-address")}
            await self.annotate(endpoint, nodes[name], {**gone, f"{prefix}/removed-node-name": member, REFUSED: None})
            await self._event(endpoint, nodes[name], "EtcdMemberRemoved", f"etcd member {member} was removed")
        for name, node in nodes.items():
            why = removals.refused.get(name)
            if name not in removals.fulfilled and why != (node.metadata.annotations or {}).get(REFUSED):
                await self.annotate(endpoint, node, {REFUSED: why})
                if why:
                    note = f"etcd member not removed: {why}"
                    await self._event(endpoint, node, "EtcdRemovalRefused", note, warning=True)

    async def annotate(self, endpoint: Endpoint, node: Node, values: Mapping[str, str | None]) -> None:
        """Set or delete annotations."""
        operations = annotating(node, values)
        if not operations:
            return
        meta = node.metadata
        response = await endpoint.ask(
            PatchNode(name=meta.name, uid=meta.uid, resource_version=meta.resource_version, operations=operations)
        )
        if not isinstance(response, Patched | NotFound):
            _log.warning("annotations not written", extra={"node": meta.name, "reason": str(response)})

    async def report(self, endpoint: Endpoint, report: Report) -> None:
        """Write the report to the ConfigMap if it has changed, a learner exists or a heartbeat is due."""
        now, plain = self._environment.now(), volatile(report)
        old = now - self._reported_at >= float(self._config.heartbeat)
        if not self._config.report or (plain == self._reported and not old and not report.learners):
            return
        namespace, name = self._config.report.split("/")
        text = msgspec.json.encode(report).decode()
        path = f"/api/v1/namespaces/{namespace}/configmaps/{name}"
        response = await endpoint.ask(PatchObject(path=path, patch={"data": {KEY: text}}))
        if isinstance(response, Patched):
            self._reported, self._reported_at, self.problem = plain, now, ""
            self._counters["reports_written"] += 1
            return
        missing = f"there is no ConfigMap {self._config.report}; kubectl apply -f configs/rbac.yaml creates it"
        self.problem = missing if isinstance(response, NotFound) else f"ConfigMap {self._config.report}: {response}"

    @staticmethod
    async def _event(endpoint: Endpoint, node: Node, reason: str, note: str, *, warning: bool = False) -> None:
        meta = node.metadata
        await endpoint.send(
            RecordEvent(kind="Node", name=meta.name, uid=meta.uid, warning=warning, reason=reason, note=note)
        )


def annotating(node: Node, values: Mapping[str, str | None]) -> tuple[PatchOperation, ...]:
    """Return the JSON Patch that sets these annotations, where None deletes. It is empty if nothing changes."""
    have: Mapping[str, Any] = node.metadata.annotations or {}
    operations = []
    if not node.metadata.annotations and any(value is not None for value in values.values()):
        operations.append(PatchOperation("add", "/metadata/annotations", {}))
    for name, value in values.items():
        path = f"/metadata/annotations/{name.replace('~', '~0').replace('/', '~1')}"
        if value is None and name in have:
            operations.append(PatchOperation("remove", path))
        elif value is not None and have.get(name) != value:
            operations.append(PatchOperation("add", path, value))
    return tuple(operations)

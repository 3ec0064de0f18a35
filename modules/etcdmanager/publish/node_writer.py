"""Write Node conditions, annotations, removal results and the cluster report to the API server."""

import logging
from collections.abc import Iterable, Mapping
from typing import Any

import msgspec

from beehive.api.nodes.node import Node, NodeCondition
from beehive.environment import Environment
from beehive.messages.kubernetes import (
    Conflict,
    NotFound,
    Patched,
    PatchNode,
    PatchNodeCondition,
    PatchObject,
    PatchOperation,
    RecordEvent,
    Unreachable,
    WriteResult,
)
from beehive.module import Endpoint
from modules.etcdmanager.change.one_change import Result
from modules.etcdmanager.config import Config
from modules.etcdmanager.decide.members import MemberState
from modules.etcdmanager.decide.next_change import Promote, RemovalPlan
from modules.etcdmanager.decide.quorum import nodes_of
from modules.etcdmanager.publish.conditions import CONDITION, OBSERVER_ANNOTATION, condition_of, due
from modules.etcdmanager.publish.report import KEY, Report

REFUSED = "beehive/etcd-removal-refused"
"""The annotation that says why a requested removal has not been carried out."""

_ATTEMPTS = 3

_log = logging.getLogger("beehive.etcdmanager")


class NodeWriter:
    """A writer that remembers its previous writes and skips unchanged values."""

    def __init__(self, config: Config, environment: Environment, counters: dict[str, int]) -> None:
        self._config = config
        self._environment = environment
        self._counters = counters
        self.reported: Report | None = None
        """The last report that this process wrote."""
        self.written: dict[str, NodeCondition] = {}
        """The last condition that this process wrote, by Node name."""
        self._written_to: dict[str, str] = {}
        """The resource version that each Node had before that write. A cache that still shows it is behind."""
        self.problem = ""
        """Why the report could not be written."""
        self._mismatches: Mapping[str, str] = {}

    def forget(self) -> None:
        """Forget the previous writes, because another process may have overwritten them."""
        self.written.clear()

    async def conditions(self, endpoint: Endpoint, nodes: Iterable[Node], states: Mapping[str, MemberState]) -> None:
        """Write the conditions that have changed or are due for a heartbeat."""
        now = self._environment.now()
        heartbeat = float(self._config.heartbeat)
        for node in nodes:
            name = node.metadata.name
            current = condition_of(node)
            # If the cached Node does not show this process's last write yet, compare with that write instead.
            is_behind = name in self.written and self._written_to[name] == node.metadata.resource_version
            new = due(states[name], self.written[name] if is_behind else current.condition, now, heartbeat)
            if new is None:
                continue
            # Without the annotation, the condition would later be taken for another manager's and never be removed.
            if not await self.annotate(endpoint, node, {OBSERVER_ANNOTATION: "true"}):
                continue
            response = await endpoint.ask(PatchNodeCondition(name=name, condition=new))
            if isinstance(response, Patched):
                self.written[name] = new
                self._written_to[name] = node.metadata.resource_version
                self._counters["conditions_written"] += 1
                continue
            _log.warning("condition not written", extra={"node": name, "reason": _why(response)})
            if isinstance(response, Unreachable):
                return  # each further write would delay the next probe by its timeout

    async def clean(self, endpoint: Endpoint, node: Node) -> None:
        """Remove the condition and the annotations that Beehive wrote to a Node which no longer runs a member."""
        name = node.metadata.name
        self.written.pop(name, None)
        if condition_of(node).condition:
            blank = NodeCondition(type=CONDITION, status="Unknown")
            response = await endpoint.ask(PatchNodeCondition(name=name, condition=blank, remove=True))
            if not isinstance(response, Patched):
                _log.warning("condition not removed", extra={"node": name, "reason": _why(response)})
                return
            node = response.object if isinstance(response.object, Node) else node
        await self.annotate(endpoint, node, {OBSERVER_ANNOTATION: None, REFUSED: None})

    async def removals(self, endpoint: Endpoint, nodes: Mapping[str, Node], removals: RemovalPlan) -> None:
        """Record the result of each removal request in the Node's annotations and in an Event."""
        prefix = self._config.annotations
        for name, member in removals.fulfilled.items():
            gone = {f"{prefix}/{key}": None for key in ("remove", "node-name", "node-address")}
            await self.annotate(endpoint, nodes[name], {**gone, f"{prefix}/removed-node-name": member, REFUSED: None})
            await self._record_event(endpoint, nodes[name], "EtcdMemberRemoved", f"etcd member {member} was removed")
        for name, node in nodes.items():
            why = removals.refused.get(name)
            recorded = (node.metadata.annotations or {}).get(REFUSED)
            if name in removals.fulfilled or why == recorded:
                continue
            await self.annotate(endpoint, node, {REFUSED: why})
            if why:
                note = f"etcd member not removed: {why}"
                await self._record_event(endpoint, node, "EtcdRemovalRefused", note, warning=True)

    async def learner_change(self, endpoint: Endpoint, nodes: Mapping[str, Node], result: Result) -> None:
        """Record an Event if the cycle has promoted or removed a learner.

        It is on the learner's Node. A learner that has never started has none, so the etcd leader's Node is used.
        """
        change = result.applied_learner_change()
        if change is None:
            return
        leaders = [member.name for member in result.observed.members if member.id == result.evaluation.facts.leader]
        claims = nodes_of(result.observed)
        candidates = [name for member in (change.name, *leaders) for name in claims.get(member, ())] or sorted(nodes)
        if not candidates:
            return
        node = nodes[candidates[0]]
        if isinstance(change, Promote):
            await self._record_event(
                endpoint, node, "EtcdLearnerPromoted", f"etcd learner {change.name} is now a voter"
            )
        else:
            note = f"etcd learner {change.name} was removed, because it made no progress; repair it and add it again"
            await self._record_event(endpoint, node, "EtcdLearnerRemoved", note, warning=True)

    async def mismatches(self, endpoint: Endpoint, nodes: Mapping[str, Node], reasons: Mapping[str, str]) -> None:
        """Record an Event for each mismatch that the previous cycle did not have."""
        for name, why in reasons.items():
            if self._mismatches.get(name) != why:
                await self._record_event(endpoint, nodes[name], "EtcdMembershipMismatch", why, warning=True)
        self._mismatches = reasons

    async def annotate(self, endpoint: Endpoint, node: Node, values: Mapping[str, str | None]) -> bool:
        """Set or delete annotations, and return whether the Node has these values now. A conflict is retried."""
        # Begin as if after a conflict, so that every try takes the Node from the last response.
        response: WriteResult = Conflict(node)
        for _ in range(_ATTEMPTS):
            if not isinstance(response, Conflict) or not isinstance(response.object, Node):
                break
            meta = response.object.metadata
            operations = annotating(response.object, values)
            if not operations:
                return True
            response = await endpoint.ask(
                PatchNode(name=meta.name, uid=meta.uid, resource_version=meta.resource_version, operations=operations)
            )
        if not isinstance(response, Patched | NotFound):
            _log.warning("annotations not written", extra={"node": node.metadata.name, "reason": _why(response)})
        return isinstance(response, Patched)

    async def report(self, endpoint: Endpoint, report: Report) -> None:
        """Write the report, even if nothing has changed, because the quorum gate needs a fresh one."""
        if await self.store(endpoint, {KEY: msgspec.json.encode(report).decode()}):
            self.reported = report
            self._counters["reports_written"] += 1

    async def store(self, endpoint: Endpoint, data: Mapping[str, str | None]) -> bool:
        """Set or delete keys of the report's ConfigMap, and return whether they were written."""
        if not (self._config.report and data):
            return False
        namespace, name = self._config.report.split("/")
        path = f"/api/v1/namespaces/{namespace}/configmaps/{name}"
        response = await endpoint.ask(PatchObject(path=path, patch={"data": data}))
        if isinstance(response, Patched):
            self.problem = ""
            return True
        missing = f"there is no ConfigMap {self._config.report}; kubectl apply -f configs/rbac.yaml creates it"
        self.problem = (
            missing if isinstance(response, NotFound) else f"ConfigMap {self._config.report}: {_why(response)}"
        )
        return False

    @staticmethod
    async def _record_event(endpoint: Endpoint, node: Node, reason: str, note: str, *, warning: bool = False) -> None:
        meta = node.metadata
        await endpoint.send(
            RecordEvent(kind="Node", name=meta.name, uid=meta.uid, warning=warning, reason=reason, note=note)
        )


def _why(response: WriteResult) -> str:
    """Describe a failed write in one line."""
    if isinstance(response, Conflict):
        return "another writer changed it at the same time; the next cycle tries again"
    return "it does not exist" if isinstance(response, NotFound | Patched) else response.reason


def annotating(node: Node, values: Mapping[str, str | None]) -> tuple[PatchOperation, ...]:
    """Return the JSON Patch that sets these annotations, where None deletes. It is empty if nothing changes."""
    existing: Mapping[str, Any] = node.metadata.annotations or {}
    operations = []
    if not node.metadata.annotations and any(value is not None for value in values.values()):
        operations.append(PatchOperation("add", "/metadata/annotations", {}))
    for name, value in values.items():
        path = f"/metadata/annotations/{name.replace('~', '~0').replace('/', '~1')}"
        if value is None and name in existing:
            operations.append(PatchOperation("remove", path))
        elif value is not None and existing.get(name) != value:
            operations.append(PatchOperation("add", path, value))
    return tuple(operations)

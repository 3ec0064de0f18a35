"""Node builders, and a fake informer that stores what is written to the Nodes."""

from collections.abc import Callable
from typing import Any

import jsonpatch
import msgspec

from beehive.api.nodes.node import ETCD_LABEL, Node, NodeCondition, NodeStatus
from beehive.api.objects.etcd import TURN_KEY
from beehive.api.objects.meta import ObjectMeta
from beehive.messages.kubernetes import (
    GetConfigMap,
    ListNodes,
    Nodes,
    NotFound,
    Patched,
    PatchNode,
    PatchNodeCondition,
    PatchObject,
    SwapTurn,
    WriteResult,
)
from modules.etcdmanager.publish.report import KEY, Report
from tests.support.fakes.peers import Peers

NAME = "etcd.k3s.cattle.io/node-name"


def node(name: str, member: str, *conditions: NodeCondition, role: str = "true", **annotations: str) -> Node:
    """Build an etcd Node. Pass annotations without their prefix, as in `remove="true"`."""
    given = {f"etcd.k3s.cattle.io/{key.replace('_', '-')}": value for key, value in annotations.items()}
    values = {NAME: member, **given} if member else given
    metadata = ObjectMeta(name=name, uid=f"uid-{name}", labels={ETCD_LABEL: role}, annotations=values)
    return Node(metadata=metadata, status=NodeStatus(conditions=conditions))


class FakeInformer:
    """A fake informer that answers requests from its own Nodes."""

    def __init__(self, *nodes: Node) -> None:
        self.nodes = {one.metadata.name: one for one in nodes}
        self.report: Report | None = None
        self.reports = 0
        self.data: dict[str, str] = {}
        """The other keys of the report's ConfigMap."""
        self.refuses: Callable[[PatchNodeCondition], WriteResult | None] = lambda _: None
        self.no_config_map = False

    def behind(self, peers: Peers) -> None:
        peers.answer(ListNodes, lambda _: Nodes(tuple(self.nodes.values())))
        peers.answer(PatchNodeCondition, self._condition)
        peers.answer(PatchNode, self._patch)
        peers.answer(PatchObject, self._object)
        peers.answer(GetConfigMap, self._config_map)
        peers.answer(SwapTurn, self._swap_turn)

    def _swap_turn(self, request: SwapTurn) -> str:
        if self.data.get(TURN_KEY, "") == request.old:
            self.data = {key: value for key, value in (self.data | {TURN_KEY: request.new}).items() if value}
        return self.data.get(TURN_KEY, "")

    def _config_map(self, _: GetConfigMap) -> dict[str, str]:
        return self.data | ({KEY: msgspec.json.encode(self.report).decode()} if self.report else {})

    def condition(self, name: str) -> NodeCondition:
        (found,) = (one for one in self.nodes[name].status.conditions or () if one.type == "EtcdIsVoter")
        return found

    def reasons(self) -> dict[str, str]:
        return {name: self.condition(name).reason for name in self.nodes}

    def annotations(self, name: str) -> dict[str, str]:
        return dict(self.nodes[name].metadata.annotations or {})

    def write(self, name: str, condition: NodeCondition) -> None:
        """Write a condition as another controller would."""
        self._condition(PatchNodeCondition(name=name, condition=condition))

    def _condition(self, patch: PatchNodeCondition) -> WriteResult:
        if answer := self.refuses(patch):
            return answer
        old = self.nodes[patch.name]
        rest = tuple(one for one in old.status.conditions or () if one.type != patch.condition.type)
        status = msgspec.structs.replace(old.status, conditions=rest if patch.remove else (*rest, patch.condition))
        self.nodes[patch.name] = msgspec.structs.replace(old, status=status)
        return Patched()

    def _patch(self, patch: PatchNode) -> WriteResult:
        plain: dict[str, Any] = msgspec.to_builtins(self.nodes[patch.name])
        steps = msgspec.json.decode(msgspec.json.encode(patch.operations))
        self.nodes[patch.name] = msgspec.convert(jsonpatch.apply_patch(plain, steps), Node)
        return Patched()

    def _object(self, patch: PatchObject) -> WriteResult:
        assert patch.path == "/api/v1/namespaces/kubeedge/configmaps/beehive-etcd"
        if self.no_config_map:
            return NotFound()
        self.data = {key: value for key, value in (self.data | patch.patch["data"]).items() if value is not None}
        if KEY in self.data:
            self.report = msgspec.json.decode(self.data.pop(KEY), type=Report)
            self.reports += 1
        return Patched()

"""The Node fields, labels and annotations that upgrades and etcd membership use."""

from msgspec import Struct

from beehive.api.objects.meta import ObjectMeta
from beehive.api.values.version import agent_version

EDGE_LABEL = "node-role.kubernetes.io/edge"
"""The label that marks an edge node. Its value is empty."""
CONTROL_PLANE_LABEL = "node-role.kubernetes.io/control-plane"
ETCD_LABEL = "node-role.kubernetes.io/etcd"
OFFLINE_LABEL = "beehive/offline"
"""The label of a Node of which neither the kubelet nor the agent is heard. The installer's DaemonSet avoids it."""
HISTORY = "nodeupgradejob.operations.kubeedge.io/history"
"""The annotation with a node's last 10 upgrades, as `old->new` items joined by `;`, newest last."""
CORDON = "beehive/cordon"
"""The annotation on a Node that a job has cordoned. Its value is a `Cordon` as JSON."""
KEEP_CORDONED = "beehive/keep-cordoned"
"""The annotation with which an operator tells Beehive to leave the node cordoned."""
HOLD = "beehive/hold"
"""The annotation with which an operator keeps every job and rollout off a node. Its value is the reason."""
READY_PODS = "beehive/ready-pods"
"""The annotation on a cordoned Node that lists the Pods that were Ready, as `namespace/name` joined by `,`."""


class NodeSpec(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True, gc=False):
    unschedulable: bool = False


class NodeCondition(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True, gc=False):
    """A v1.NodeCondition. Unlike metav1.Condition, it has a heartbeat time and no generation."""

    type: str
    status: str
    reason: str = ""
    message: str = ""
    last_heartbeat_time: str | None = None
    last_transition_time: str | None = None


class NodeInfo(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True, gc=False):
    kubelet_version: str = ""
    architecture: str = ""


class NodeStatus(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True, gc=False):
    conditions: tuple[NodeCondition, ...] | None = None
    node_info: NodeInfo = NodeInfo()


class Node(Struct, frozen=True, kw_only=True, rename="camel", gc=False):
    """A Node, reduced to the fields that the informer caches."""

    metadata: ObjectMeta
    spec: NodeSpec = NodeSpec()
    status: NodeStatus = NodeStatus()


class Cordon(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True, gc=False):
    """The value of the `CORDON` annotation: the attempt for which a node is cordoned, and its previous state."""

    job: str
    """The job's name, for display only."""
    uid: str
    """The job's UID, which identifies the job."""
    attempt: int
    was_unschedulable: bool
    from_version: str = ""
    lifted: bool = False
    """Whether someone else has uncordoned the node since. Beehive then leaves `spec.unschedulable` alone."""


def is_edge(node: Node) -> bool:
    """Return whether the node has the edge label with an empty value."""
    return (node.metadata.labels or {}).get(EDGE_LABEL) == ""


def is_etcd(node: Node) -> bool:
    """Return whether the node has the etcd role label."""
    return (node.metadata.labels or {}).get(ETCD_LABEL) == "true"


def has_cordon(node: Node) -> bool:
    """Return whether the node has Beehive's cordon annotation, even an invalid one."""
    return CORDON in (node.metadata.annotations or {})


def hold_of(node: Node) -> str | None:
    """Return why the node is held, which may be empty, or None if it is not held."""
    return (node.metadata.annotations or {}).get(HOLD)


def is_ready(node: Node) -> bool:
    """Return whether the node's Ready condition is True."""
    for condition in node.status.conditions or ():
        if condition.type == "Ready":
            return condition.status == "True"
    return False


def ready_changed_at(node: Node) -> str:
    """Return the lastTransitionTime of the node's Ready condition, or an empty string if it has none."""
    return next(
        (
            condition.last_transition_time or ""
            for condition in node.status.conditions or ()
            if condition.type == "Ready"
        ),
        "",
    )


def readiness_stamp(node: Node) -> str:
    """Return a text that changes whenever the Node's readiness does. Its time may be from a host's wrong clock."""
    return f"{is_ready(node)} {ready_changed_at(node)}"


def version_of(node: Node) -> str:
    """Return the agent's version from the kubelet version, such as `v1.22.0` from `v1.30.4-kubeedge-v1.22.0`."""
    return agent_version(node.status.node_info.kubelet_version)


def with_history(annotation: str, old: str, new: str, most: int = 10) -> str:
    """Append an upgrade to the history annotation, keeping only the last `most` items."""
    entries = [entry for entry in annotation.split(";") if entry]
    return ";".join((*entries, f"{old}->{new}")[-most:])

"""Decide from the replicas' Pods whether Beehive runs elsewhere. Only the scheduler knows where else it could run."""

from collections.abc import Container, Mapping, Sequence

from beehive.api.nodes.node import Node
from beehive.messages.drain import NodePod


def list_elsewhere(replicas: Sequence[NodePod], nodes: Mapping[str, Node], assigned: Container[str]) -> list[NodePod]:
    """Return the replicas on nodes that are neither assigned nor cordoned, and those that have yet to be scheduled."""

    def is_elsewhere(pod: NodePod) -> bool:
        if not pod.node:
            return not pod.is_unschedulable
        return pod.node not in assigned and not (pod.node in nodes and nodes[pod.node].spec.unschedulable)

    return [pod for pod in replicas if not (pod.is_terminating or pod.is_finished) and is_elsewhere(pod)]

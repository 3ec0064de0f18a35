"""Decide which Pods a drain evicts, following `kubectl drain --ignore-daemonsets`."""

from collections.abc import Iterable

from beehive.api.nodeupgradejob import Drain
from beehive.messages.drain import NodePod


def leaves(pod: NodePod) -> bool:
    """Return whether a drain removes the Pod. One that runs nothing and has been deleted counts as gone."""
    if pod.is_mirror:
        return False
    return not pod.is_terminating if pod.is_finished else pod.controller != "DaemonSet"


def to_evict(pods: Iterable[NodePod], assigned_at: str) -> list[NodePod]:
    """Return the Pods that must leave a node that was assigned at this time, with Beehive's own last.

    A Pod that tolerates the cordon and was created since is the replacement of an evicted one. Evicting it as well,
    as a new leader otherwise would, might never end.
    """
    leaving = (pod for pod in pods if leaves(pod) and not (pod.tolerates_cordon and pod.created_at >= assigned_at))
    return sorted(leaving, key=lambda pod: (pod.is_beehive, pod.namespace, pod.name))


def objection(pod: NodePod, drain: Drain) -> str:
    """Return why the job's settings forbid evicting the Pod, or an empty string.

    Beehive's own Pods keep nothing of value in their emptyDir volume.
    """
    if pod.is_finished or pod.is_terminating:
        return ""
    if pod.has_empty_dir and not drain.delete_empty_dir_data and not pod.is_beehive:
        return "has an emptyDir volume, and drain.deleteEmptyDirData is false"
    if not pod.controller and not drain.force:
        return "has no controller, and drain.force is false"
    return ""

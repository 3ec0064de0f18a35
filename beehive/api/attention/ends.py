"""Say how a problem has ended. That it is no longer found does not mean that it was solved."""

from collections.abc import Collection, Sequence
from enum import StrEnum

from beehive.api.attention import hosts, jobs
from beehive.api.attention.model import ABOUT_NO_REVISION, ETCD, Objects, Problem, Topic, revision_of
from beehive.api.node import hold_of
from beehive.api.nodeupgradejob import NodeUpgradeJob


class End(StrEnum):
    """The first word of the message, and the reason of the Event and of the condition."""

    RESOLVED = "Resolved"
    REPLACED = "Replaced"
    DELETED = "Deleted"
    SUSPENDED = "Suspended"
    HELD = "Held"


def end_of_hosts(names: Collection[str], objects: Objects, problems: Sequence[Problem]) -> End:
    """Return how the problem of these hosts has ended."""
    if any(name not in objects.nodes for name in names):
        return End.DELETED
    nodes = [objects.nodes[name] for name in names]
    if {node.metadata.uid for node in nodes}.intersection(problem.uid for problem in problems):
        return End.REPLACED
    return End.HELD if any(hold_of(node) is not None for node in nodes) else End.RESOLVED


def end_of_work(uid: str, topic: str, revision: str, objects: Objects, problems: Sequence[Problem]) -> End:
    """Return how a problem of some work or of etcd has ended. `revision` is the problem's, or empty if unknown."""
    if uid == ETCD:
        return End.REPLACED if any(problem.topic == Topic.ETCD_UNKNOWN for problem in problems) else End.RESOLVED
    work = next((work for work in objects.works if work.metadata.uid == uid), None)
    if work is None or work.metadata.deletion_timestamp:
        return End.DELETED
    if isinstance(work, NodeUpgradeJob) and (topic == Topic.FAILED or jobs.has_ended(work)):
        return End.RESOLVED if hosts.is_delivered(work, objects) else End.REPLACED
    if work.spec.suspend:
        return End.SUSPENDED
    if topic in (Topic.INVALID, *ABOUT_NO_REVISION):
        return End.RESOLVED
    successors = (Topic.INVALID, Topic.FAILED, Topic.STANDSTILL, Topic.HOSTS_AWAY)
    has_successor = any(problem.uid == uid and problem.topic in successors for problem in problems)
    return End.REPLACED if has_successor or revision not in ("", revision_of(work)) else End.RESOLVED

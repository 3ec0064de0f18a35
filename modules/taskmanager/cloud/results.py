"""The messages in which the controller receives the responses to its background requests.

Each carries the leader term in which the request began, so that responses from an earlier term can be ignored.
"""

from beehive.api.nodeupgradejob import NodeUpgradeJob
from beehive.message import Command
from beehive.messages.images import DigestsResult
from beehive.messages.kubernetes import WriteResult


class StatusWritten(Command, frozen=True, kw_only=True, gc=False, tag="taskmanager.status-written"):
    """The response to a PatchJobStatus. It is lost only if the module stops, and a restart lists all jobs again."""

    term: int
    uid: str
    answer: WriteResult
    took: float
    """The duration of the request, in seconds."""


class JobWritten(Command, frozen=True, kw_only=True, gc=False, tag="taskmanager.job-written"):
    """The response to a PatchJob (finalizer or hold). If it is lost, a restart lists all jobs again."""

    term: int
    uid: str
    answer: WriteResult


class NodeWritten(Command, frozen=True, kw_only=True, gc=False, tag="taskmanager.node-written"):
    """The response to a PatchNode (cordon, uncordon or history). If it is lost, a restart lists all nodes again."""

    term: int
    node: str
    answer: WriteResult


class DigestsFound(Command, frozen=True, kw_only=True, gc=False, tag="taskmanager.digests-found"):
    """The response to a LookUpDigests. If it is lost, a restart repeats the lookup."""

    term: int
    uid: str
    answer: DigestsResult


class LookedUp(Command, frozen=True, kw_only=True, gc=False, tag="taskmanager.looked-up"):
    """A fresh list of all jobs, or None if the list failed. If it is lost, the node repeats its report."""

    term: int
    jobs: tuple[NodeUpgradeJob, ...] | None

"""The planner's input and output types."""

from collections.abc import Callable, Hashable, Mapping, Sequence
from functools import cached_property
from typing import Any, TypeAlias, TypeVar, cast

from msgspec import Struct

from beehive.api.node import Node
from beehive.api.nodeupgradejob import JobStatus, NodeEntry, NodeUpgradeJob
from beehive.messages.etcd import QuorumEvaluated
from beehive.messages.fleet import Session
from beehive.messages.logins import Logins
from beehive.messages.tasks import ROLLBACK_FEATURE, TaskReport, WatchHealth
from modules.taskmanager.cloud.rules.node_index import NodeIndex

T = TypeVar("T")


class Fleet(Struct, frozen=True):
    """The nodes' sessions, as this leader knows them."""

    online: Mapping[str, bool] = {}
    """The connected nodes. The value is True for an upstream EdgeCore."""
    lost: Mapping[str, float] = {}
    """By node, when this leader saw its session end, in seconds since the epoch."""
    open_since: float = 0.0
    """The time from which this leader could see sessions, or 0.0 if it cannot yet."""
    offline_after: float = 90.0
    duplicates: frozenset[str] = frozenset()
    """The nodes whose identity two hosts use."""
    features: Mapping[str, tuple[str, ...]] = {}
    """By connected node, the protocol features that its agent announced."""
    sessions: Mapping[str, Session] = {}
    refused: Mapping[str, float] = {}
    """By node, when a hub last refused it for lack of room, in seconds since the epoch."""
    congested_at: float = 0.0
    """When so many refused nodes were last trying to connect that others may not have reached a hub at all."""

    def excused_until(self, node: str) -> float:
        """Return until when the cloud side may be the reason that nothing has been heard from the node."""
        session = self.sessions.get(node)
        congested_at = min(self.congested_at, session.since) if session else self.congested_at
        return max(self.open_since, self.refused.get(node, 0.0), congested_at) + self.offline_after

    def cannot_roll_back(self, node: str) -> bool:
        """Return whether the node is connected with an agent that is too old to roll back on request."""
        return node in self.online and ROLLBACK_FEATURE not in self.features.get(node, ())

    def reported(self, node: str) -> str:
        """Return the inventory of the node's current session, or an empty string."""
        session = self.sessions.get(node)
        return session.inventory if session else ""

    def gone_since(self, node: str) -> float | None:
        """Return since when this leader has seen the node without a session, or None if the node is connected."""
        return None if node in self.online else max(self.open_since, self.lost.get(node, 0.0))


class Observation(Struct, frozen=True):
    """What this leader has learned about a node under verification, beyond its cached Node."""

    stable_since: float = 0.0
    """When this leader first saw the Node's current readiness and version, and the current state of its Pods."""
    has_lease: bool | None = None
    """Whether the Node has a Lease, or None if that has not been looked up."""
    unready_pods: tuple[str, ...] | None = None
    """The Pods that were Ready before the upgrade and are not now, or None if the Pods have not been listed."""
    pods_listed_at: float = 0.0
    error: str = ""
    """Why the last lookup failed."""
    forbidden: bool = False
    """Whether the API server rejected that lookup, as opposed to not responding."""
    is_renewed: bool = False
    """Whether this leader has seen the Node's Lease renewed. It is looked up only if the job changes no version."""


class PendingUpdates(Struct, frozen=True):
    """What the controller knows beyond the stored statuses."""

    reports: Mapping[str, Mapping[str, tuple[TaskReport, ...]]] = {}
    """The unwritten reports by job UID and node, in any order."""
    cordons: Mapping[str, str] = {}
    """By node, why its cordon or another preparation step was rejected."""
    delayed: Mapping[str, str] = {}
    """By assigned node, why a preparation step has failed so far. The step is still being retried."""
    cordoned_at: Mapping[str, float] = {}
    """By assigned node, when this leader prepared it, in seconds since the epoch, or infinity while that is pending."""
    free: frozenset[str] = frozenset()
    """The nodes that were busy and have reported that they are free."""
    quorum: QuorumEvaluated = QuorumEvaluated(critical_nodes=())
    """The latest verdict on etcd's quorum."""
    etcd_idle_since: float = 0.0
    """Since when this leader has seen no etcd Node InProgress, in seconds since the epoch."""
    digests: Mapping[str, Mapping[str, str] | str] = {}
    """By job UID, the digests by architecture from its registry, or the reason why there are none."""
    missing_logins: Mapping[str, Logins] = {}
    """By job UID, why the logins in its pull Secrets are not available."""
    unanswered: Mapping[str, tuple[JobStatus, ...]] = {}
    """By job UID, the statuses whose writes got no response. Each may or may not have been stored."""
    postponed: frozenset[str] = frozenset()
    """The UIDs of the jobs whose status cannot be written now. They still claim their nodes."""
    stuck: frozenset[str] = frozenset()
    """The UIDs of the jobs that are quarantined or whose status is rejected. They are planned last, so that no other
    job waits for the nodes that they would start.
    """
    observations: Mapping[str, Mapping[str, Observation]] = {}
    """By job UID and node, the observations of the nodes under verification."""
    outages: Sequence[tuple[float, float]] = ()
    """The periods in which no leader could see the API server, oldest first. A current outage ends at infinity."""
    pod_access: Mapping[str, str] = {}
    """By UID of a new job that verifies Pods, why Beehive may not list them, or an empty string if it may."""
    drain_access: Mapping[str, str] = {}
    """By UID of a new job that drains, why Beehive may not evict Pods, or an empty string if it may."""
    failed_drains: Mapping[tuple[str, str, int], str] = {}
    """By job UID, node and attempt, what was in the way when the drain timed out."""
    unneeded_reboots: frozenset[tuple[str, str, int]] = frozenset()
    """The job UID, node and attempt of each assigned host that has answered that it needs no reboot."""
    prefetches: Mapping[str, Mapping[str, str]] = {}
    """By job UID and node, why its last prefetch failed, or an empty string if it succeeded."""
    api_server_version: str | None = None
    """The API server's version, or None if it has not been read recently."""
    index: NodeIndex | None = None
    """The index of the Nodes, or None if the planner must build one."""
    skips_init: bool = False
    """Whether a new job is stored as InProgress at once, because CloudCore queues each job that it sees in Init."""


class Start(Struct, frozen=True):
    """A node that may be started, because its assignment is stored in the API server."""

    uid: str
    node: str
    attempt: int


class Plan(Struct, frozen=True):
    """The result of planning all jobs."""

    statuses: Mapping[str, JobStatus]
    """The new status by job UID, for the jobs whose status changes."""
    start: tuple[Start, ...]
    requeue_at: float | None
    """When the plan next changes through time alone, in seconds since the epoch, or None if it never does."""
    outside_window: tuple[Start, ...] = ()
    """The stored assignments whose window has closed. They are cancelled instead of started."""
    needs_api_server_version: bool = False
    health_requests: tuple[tuple[str, WatchHealth], ...] = ()


class Holder(Struct, frozen=True):
    """A job that claims a node."""

    uid: str
    name: str
    disrupts: bool = True
    """Whether the job's kind makes the node unavailable."""


class PlanContext:
    """The input and the node claims that all jobs share during one planning pass."""

    def __init__(self, nodes: Mapping[str, Node], fleet: Fleet, updates: PendingUpdates, now: float) -> None:
        self.nodes = nodes
        self.fleet = fleet
        self.updates = updates
        self.now = now
        self.taken: dict[str, Holder] = {}
        """By node, the job that has it InProgress: in the stored status, in an unanswered write or in this plan."""
        self.wanted: dict[str, Holder] = {}
        """By node, the oldest job that is waiting to start it."""
        self.by_rollout: dict[str, list[NodeUpgradeJob]] = {}
        """By UID of a rollout, its jobs, which share their limits."""
        self.merged: dict[str, Sequence[NodeEntry]] = {}
        """By UID of each job to be planned, its entries with the pending reports merged in."""
        self.requeue_times: list[float] = []
        """The times, in seconds since the epoch, at which the plan changes without any new input."""
        self.needs_api_server_version = False
        """Whether a gate has used the API server's version, or is waiting for it."""
        self.health_requests: list[tuple[str, WatchHealth]] = []
        """The nodes whose health a verification needs, each with its request."""
        self._computed: dict[Hashable, Any] = {}

    @cached_property
    def index(self) -> NodeIndex:
        return self.updates.index or NodeIndex(self.nodes.values(), self.fleet.reported)

    def once(self, key: Hashable, compute: Callable[[], T]) -> T:
        """Return a value that is computed at most once in this pass, so that no gate scans the fleet per node."""
        if key not in self._computed:
            self._computed[key] = compute()
        return cast("T", self._computed[key])

    def taken_by_other(self, node: str, job: NodeUpgradeJob) -> str:
        """Return the name of another job that has this node InProgress, or an empty string."""
        return _other(self.taken.get(node), job)

    def wanted_by_older(self, node: str, job: NodeUpgradeJob) -> str:
        """Return the name of an older job that is waiting to start this node, or an empty string."""
        return _other(self.wanted.get(node), job)


class Allow(Struct, frozen=True):
    """A gate's decision that it has no objection to starting the node."""


ALLOW = Allow()


class Wait(Struct, frozen=True):
    """A gate's decision that the node stays Pending. It takes no slot, and the next node is considered."""

    reason: str
    """The message for `status.waiting`. Nodes with the same message are listed together."""
    until: float | None = None
    """When to evaluate the gates again, in seconds since the epoch. None waits for a change of the planner's input."""
    code: str = ""
    """A reason code to store in the entry, together with `reason`. Without one, the entry does not change."""


class End(Struct, frozen=True):
    """A gate's decision that the node is not started in this attempt."""

    phase: str
    """Skipped, or Failure to count the node against the failure budget."""
    code: str
    reason: str


Decision: TypeAlias = Allow | Wait | End
Gate: TypeAlias = Callable[[NodeUpgradeJob, NodeEntry, PlanContext], Decision]
"""A pure function that decides whether a Pending node may start now. `gates.GATES` lists them in order."""


def _other(holder: Holder | None, job: NodeUpgradeJob) -> str:
    return holder.name if holder and holder.uid != job.metadata.uid else ""

"""Gather what `plan/verification.py` needs beyond the cached Nodes: Leases, Pods, and the API server's outages.

A Node that is Ready and shows its new version needs no request, unless the job verifies Pods.

Leases and Pods are never watched, because they change constantly. A Lease is read at most once per attempt and leader
term, and early, so that a Node without one usually needs only one status write. A job that changes no version reads it
every 5 s until it has changed, because a Node stays Ready for about 40 s without a kubelet. That compares two reads, so
the host's clock does not matter. Time in which the watch of Nodes or the leader Lease fails is added to the deadline.
"""

import math
from collections import deque
from typing import cast

from msgspec.structs import replace

from beehive.api.kinds import verifies
from beehive.api.node import Node, is_ready, ready_changed_at, version_of
from beehive.api.nodeupgradejob import NodeEntry
from beehive.api.work import work_of
from beehive.environment import Environment
from beehive.message import Request
from beehive.messages.kubernetes import GetLeaseRenewal, GetNodeLease, ListPods, Pods, Rejected, Unreachable
from beehive.messages.tasks import TaskReport
from modules.taskmanager import codes
from modules.taskmanager.cloud.cache import ClusterCache
from modules.taskmanager.cloud.features.verification.rules import checked_pods, node_problem
from modules.taskmanager.cloud.job_state import JobErrorBoundary, JobState
from modules.taskmanager.cloud.requests import AsyncRequests, NodeInspected
from modules.taskmanager.cloud.requeue import RequeueTimer
from modules.taskmanager.cloud.rules.model import Observation

Lookup = GetNodeLease | GetLeaseRenewal | ListPods
POLL_SECONDS = 5.0
"""Seconds between two lookups of a node's Pods or of its Lease's renewal, and before a failed lookup is repeated."""
MAX_CONCURRENT_LOOKUPS = 16
_MAX_OUTAGES = 256
"""The number of outages that are remembered. Beyond that, the two oldest are merged into one."""


class _Subject:
    """One attempt that is being verified."""

    def __init__(self, entry: NodeEntry, since: float) -> None:
        self.entry = entry
        self.since = since
        """When the observation began, on the event loop's clock."""
        self.observation = Observation()
        self.node_state: tuple[bool, str, str] | None = None
        """The Node's readiness, the time of its last transition, and its version, when they were last compared."""
        self.renewal = ""
        """The state of the Node's Lease at the first lookup."""
        self.busy = False
        """Whether a lookup is queued or running."""
        self.not_before = 0.0
        """The earliest time of the next lookup, on the event loop's clock."""


class Verifier:
    """The observer of the nodes under verification during one leader term."""

    def __init__(
        self,
        cache: ClusterCache,
        requests: AsyncRequests,
        timer: RequeueTimer,
        boundary: JobErrorBoundary,
        environment: Environment,
    ) -> None:
        self.outages: list[tuple[float, float]] = [(0.0, math.inf)]
        """The periods that do not count against a node, by the wall clock. The first is all time before this term,
        because a leader does not know for how long its predecessor could see the API server.
        """
        self.shows_versions: set[str] = set()
        """The UIDs of the jobs in which a Node has changed its version. A Node of theirs that has not is probably only
        behind its host's report, because the watch lags while the API server is busy, so its Lease is looked up later.
        """
        self._cache = cache
        self._requests = requests
        self._timer = timer
        self._boundary = boundary
        self._environment = environment
        self._subjects: dict[tuple[str, str], _Subject] = {}
        """The attempts by job UID and node."""
        self._queue: deque[tuple[str, Lookup]] = deque()
        self._running = 0

    def set_reachable(self, reachable: bool) -> None:
        """Record the start or the end of an outage."""
        now, (began, ended) = self._environment.now(), self.outages[-1]
        if reachable and ended == math.inf:
            self.outages[-1] = began, now
        elif not reachable and ended != math.inf:
            self.outages.append((now, math.inf))
        if len(self.outages) > _MAX_OUTAGES:
            self.outages[:2] = [(0.0, self.outages[1][1])]

    def expect(self, state: JobState, node: str, report: TaskReport) -> None:
        """Start observing a node whose success is not stored yet, so that one status write can hold the result."""
        entry = state.entry(node)
        if entry is not None and report.final and not report.code and verifies(state.job.spec):
            with self._boundary.job(state):
                self._observe(state, replace(entry, historic_version=report.from_version or entry.historic_version))

    def reconcile(self) -> dict[str, dict[str, Observation]]:
        """Start the lookups that are due. Return the observations by job UID and node."""
        current = set()
        self.shows_versions &= self._cache.states.keys()
        for state in self._cache.unsettled.values():
            for entry in state.after_success():
                if entry.reason_code == codes.VERIFYING and not state.deleting:
                    current.add((state.uid, entry.node_name))
                    with self._boundary.job(state):
                        self._observe(state, entry)
        observations: dict[str, dict[str, Observation]] = {}
        for (uid, node), subject in list(self._subjects.items()):
            owner = self._cache.states.get(uid)
            if (uid, node) in current or (owner is not None and node in owner.pending):
                observations.setdefault(uid, {})[node] = subject.observation
            else:
                del self._subjects[uid, node]
        return observations

    def _observe(self, state: JobState, entry: NodeEntry) -> None:
        """Note any change of the Node, and queue the lookup that its verification needs next."""
        name, node = entry.node_name, self._cache.nodes.get(entry.node_name)
        subject = self._subjects.get((state.uid, name))
        if subject is None or subject.entry.attempt != entry.attempt:
            subject = self._subjects[state.uid, name] = _Subject(entry, self._timer.now)
        if (node_state := _state_of(node)) != subject.node_state:
            subject.node_state, subject.not_before = node_state, 0.0
            seen = subject.observation
            subject.observation = Observation(self._environment.now(), seen.has_lease, is_renewed=seen.is_renewed)
        problem = node_problem(state.job, entry, node, subject.observation.has_lease, subject.observation.is_renewed)
        if subject.busy or (problem.certain and not problem.polled if problem else not checked_pods(state.job, node)):
            return
        is_delayed = problem is not None and state.uid in self.shows_versions and not work_of(state.job.spec)
        at = max(subject.not_before, subject.since + POLL_SECONDS if is_delayed else 0.0)
        if at > self._timer.now:
            self._timer.soon(at)
            return
        subject.busy = True
        lease = GetLeaseRenewal(node=name) if work_of(state.job.spec) else GetNodeLease(node=name)
        self._queue.append((state.uid, lease if problem else ListPods(node=name)))
        self._start_lookups()

    def _start_lookups(self) -> None:
        while self._queue and self._running < MAX_CONCURRENT_LOOKUPS:
            self._running += 1
            self._start(*self._queue.popleft())

    def _start(self, uid: str, request: Lookup) -> None:
        def then(answer: bool | str | Pods | Rejected | Unreachable, _: float) -> NodeInspected:
            return NodeInspected(term=self._requests.term, uid=uid, node=request.node, answer=answer)

        self._requests.ask(cast(Request[bool | str | Pods | Rejected | Unreachable], request), then)

    def handle_response(self, result: NodeInspected) -> None:
        """Record the result of a lookup."""
        self._running -= 1
        self._start_lookups()
        subject, state = self._subjects.get((result.uid, result.node)), self._cache.states.get(result.uid)
        if subject is None or state is None:
            return
        subject.busy, subject.not_before = False, self._timer.now + POLL_SECONDS
        seen, now = replace(subject.observation, error="", forbidden=False), self._environment.now()
        match result.answer:
            case Pods(not_ready=not_ready):
                checked = set(checked_pods(state.job, self._cache.nodes.get(result.node)))
                unready = tuple(name for name in not_ready if name in checked)
                stable_since = seen.stable_since if unready == seen.unready_pods else now
                seen = replace(seen, unready_pods=unready, pods_listed_at=now, stable_since=stable_since)
            case Rejected(reason=why) | Unreachable(reason=why):
                seen = replace(seen, unready_pods=None, error=why, forbidden=isinstance(result.answer, Rejected))
            case str(renewal):
                subject.renewal = subject.renewal or renewal
                seen = replace(seen, has_lease=bool(renewal), is_renewed=renewal != subject.renewal)
            case has_lease:
                seen, subject.not_before = replace(seen, has_lease=has_lease), 0.0
        subject.observation = seen


def _state_of(node: Node | None) -> tuple[bool, str, str]:
    return (False, "", "") if node is None else (is_ready(node), ready_changed_at(node), version_of(node))

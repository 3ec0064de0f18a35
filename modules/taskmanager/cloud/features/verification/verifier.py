"""Gather the Leases, Pods and outages that `rules.py` needs, and send its requests for health and rollbacks.

A Node that is Ready and shows its new version needs no request, unless the job verifies Pods.

Leases and Pods are never watched, because they change constantly. A Lease is read at most once per attempt and leader
term, and early, so that a Node without one usually needs only one status write. A job that changes no version reads it
every 5 s until it has changed, because a Node stays Ready for about 40 s without a kubelet. That compares two reads, so
the host's clock does not matter. Time in which the watch of Nodes or the leader Lease fails is added to the deadline.
"""

import math
from dataclasses import dataclass, field
from functools import partial

from msgspec.structs import replace

from beehive.api.nodes.node import Node, is_ready, ready_changed_at, version_of
from beehive.api.objects.kind_specs import work_of
from beehive.api.objects.kinds import verifies
from beehive.api.objects.nodeupgradejob import NodeEntry
from beehive.messages.fleet import SendToNode
from beehive.messages.kubernetes import GetLeaseRenewal, GetNodeLease, ListPods, Pods
from beehive.messages.tasks import TaskReport
from modules.rules.health_requests import HealthRequests
from modules.taskmanager import codes
from modules.taskmanager.cloud.features.base import Feature, find_feature
from modules.taskmanager.cloud.features.etcd.quorum import QuorumTracker
from modules.taskmanager.cloud.features.verification.rules import (
    Observation,
    VerificationFacts,
    checked_pods,
    node_problem,
)
from modules.taskmanager.cloud.job_state import JobState
from modules.taskmanager.cloud.lookup import Lookup
from modules.taskmanager.cloud.rules.commands import roll_back_task
from modules.taskmanager.cloud.rules.model import Plan
from modules.taskmanager.cloud.rules.result import Failed, Ok, Pending, Result

ROLLBACK_RESEND_SECONDS = 15.0
"""Seconds after which a rollback request is repeated if the host has not responded."""
POLL_SECONDS = 5.0
"""Seconds between two lookups of a node's Pods or of its Lease's renewal, and before a failed lookup is repeated."""
MAX_CONCURRENT_LOOKUPS = 16
_MAX_OUTAGES = 256
"""The number of outages that are remembered. Beyond that, the two oldest are merged into one."""


@dataclass(eq=False, slots=True)
class _Subject:
    """One attempt that is being verified."""

    uid: str
    node: str
    attempt: int
    since: float
    """When the observation began, on the event loop's clock."""
    observation: Observation = field(default_factory=Observation)
    node_state: tuple[bool, str, str] | None = None
    """The Node's readiness, the time of its last transition, and its version, when they were last compared."""
    renewal: str = ""
    """The state of the Node's Lease at the first lookup."""


class Verifier(Feature):
    """The observer of the nodes under verification."""

    asks = (GetNodeLease, GetLeaseRenewal, ListPods)

    def set_up(self) -> None:
        self._outages: list[tuple[float, float]] = [(0.0, math.inf)]
        """The periods that do not count against a node, by the wall clock. The first is all time before this term,
        because a leader does not know for how long its predecessor could see the API server.
        """
        self._shows_versions: set[str] = set()
        """The UIDs of the jobs in which a Node has changed its version. A Node of theirs that has not is probably only
        behind its host's report, because the watch lags while the API server is busy, so its Lease is looked up later.
        """
        self._subjects: dict[tuple[str, str], _Subject] = {}
        """The attempts by job UID and node."""
        self._lookups = Lookup[_Subject, bool | str | Pods](
            self._term,
            lambda subject: self._subjects.get((subject.uid, subject.node)) is subject,
            POLL_SECONDS,
            ok_for=POLL_SECONDS,
            failed_for=POLL_SECONDS,
            max_concurrent=MAX_CONCURRENT_LOOKUPS,
            on_result=self._record,
        )
        self._quorum = find_feature(QuorumTracker, self._earlier)
        self._health_requests = HealthRequests()
        self._rollbacks: dict[tuple[str, int], float] = {}
        """By node and session epoch, when to repeat its rollback request, on the event loop's clock."""

    def on_version_changed(self, state: JobState) -> None:
        self._shows_versions.add(state.uid)

    def on_session_changed(self, node: str) -> None:
        self._health_requests.forget(node)

    def on_final_report(self, state: JobState, node: str, report: TaskReport) -> None:
        """Start observing a node whose success is not stored yet, so that one status write can hold the result."""
        entry = state.entry(node)
        if entry is not None and not report.code and verifies(state.job.spec):
            with self._term.guarding(state):
                self._observe_node(
                    state, replace(entry, historic_version=report.from_version or entry.historic_version)
                )

    def observe(self) -> VerificationFacts:
        self._track_outages(self._term.lasting.is_api_reachable)
        current = set()
        self._shows_versions &= self._cache.states.keys()
        for state in self._cache.unsettled.values():
            for entry in state.after_success():
                if entry.reason_code == codes.VERIFYING and not state.deleting:
                    current.add((state.uid, entry.node_name))
                    with self._term.guarding(state):
                        self._observe_node(state, entry)

        # Keep a subject while its entry is being verified, or while its node's report has yet to be stored.
        observations: dict[str, dict[str, Observation]] = {}
        for (uid, node), subject in list(self._subjects.items()):
            owner = self._cache.states.get(uid)
            if (uid, node) in current or (owner is not None and node in owner.pending):
                observations.setdefault(uid, {})[node] = subject.observation
            else:
                del self._subjects[uid, node]
        return VerificationFacts(observations, self._outages)

    async def act(self, plan: Plan) -> None:
        await self._request_rollbacks()
        async for command in self._term.yielder.between(self._health_requests.due(plan.health_requests)):
            await self._term.dispatcher.send(command)

    async def _request_rollbacks(self) -> None:
        """Send the stored rollback requests that are new, or due again, or whose node has a new session."""
        now = self._timer.now
        former = self._rollbacks
        self._rollbacks = {}
        stored = [
            (state, entry)
            for state in self._cache.unsettled.values()
            for entry in state.after_success()
            if entry.reason_code == codes.ROLLBACK_REQUESTED
        ]
        async for state, entry in self._term.yielder.between(stored):
            session = self._cache.sessions.get(entry.node_name)
            if session and not session.legacy and self._cache.fleet().can_run(session.node, state.job.spec):
                key = entry.node_name, session.epoch
                self._rollbacks[key] = former.get(key, now)
                if self._rollbacks[key] <= now:
                    command = self._quorum.amend_rollback(roll_back_task(state.job, entry), state.job, entry)
                    if command is None:
                        continue
                    await self._term.dispatcher.send(SendToNode(node=session.node, body=command))
                    self._rollbacks[key] = now + ROLLBACK_RESEND_SECONDS
                self._timer.soon(self._rollbacks[key])

    def _track_outages(self, reachable: bool) -> None:
        """Begin or end the current outage if the API server's reachability has changed."""
        now = self._term.environment.now()
        began, ended = self._outages[-1]
        if reachable and ended == math.inf:
            self._outages[-1] = began, now
        elif not reachable and ended != math.inf:
            self._outages.append((now, math.inf))
        if len(self._outages) > _MAX_OUTAGES:
            _, second_ended = self._outages[1]
            self._outages[:2] = [(0.0, second_ended)]

    def _observe_node(self, state: JobState, entry: NodeEntry) -> None:
        """Note any change of the Node, and queue the lookup that its verification needs next."""
        name = entry.node_name
        node = self._cache.nodes.get(entry.node_name)
        subject = self._subjects.get((state.uid, name))
        if subject is None or subject.attempt != entry.attempt:
            subject = self._subjects[state.uid, name] = _Subject(state.uid, name, entry.attempt, self._timer.now)
        node_state = _state_of(node)

        # A change of the Node restarts its stable period and discards the list of Pods. What is known about its Lease
        # still holds.
        if node_state != subject.node_state:
            self._lookups.expire(subject)
            subject.node_state = node_state
            old = subject.observation
            subject.observation = Observation(self._term.environment.now(), old.has_lease, is_renewed=old.is_renewed)
        problem = node_problem(state.job, entry, node, subject.observation.has_lease, subject.observation.is_renewed)
        if problem is None:
            if checked_pods(state.job, node):
                self._look_up(subject, ListPods(node=name))
        elif problem.polled or not problem.certain:
            self._look_up_lease(state, subject)

    def _look_up_lease(self, state: JobState, subject: _Subject) -> None:
        """Look up whether the Node has a Lease or, for a job that changes no version, whether it is being renewed."""
        if work_of(state.job.spec):
            self._look_up(subject, GetLeaseRenewal(node=subject.node))
            return
        # If other Nodes of the job have shown their new version, this one probably will too, so its lookup can wait.
        if state.uid in self._shows_versions and self._timer.postpone_until(subject.since + POLL_SECONDS):
            return
        self._look_up(subject, GetNodeLease(node=subject.node))

    def _look_up(self, subject: _Subject, request: ListPods | GetNodeLease | GetLeaseRenewal) -> None:
        self._lookups.get(subject, partial(self._term.requests.result, request))

    def _record(self, subject: _Subject, result: Result[bool | str | Pods]) -> None:
        """Store the result of a lookup in the node's observation, and request a reconcile."""
        state = self._cache.states.get(subject.uid)
        if state is None:
            return
        updated = replace(subject.observation, error="", forbidden=False)
        now = self._term.environment.now()
        match result:
            case Ok(Pods(not_ready=not_ready)):
                checked = set(checked_pods(state.job, self._cache.nodes.get(subject.node)))
                unready = tuple(name for name in not_ready if name in checked)
                stable_since = updated.stable_since if unready == updated.unready_pods else now
                updated = replace(updated, unready_pods=unready, pods_listed_at=now, stable_since=stable_since)
            case Failed() | Pending():
                updated = replace(
                    updated, unready_pods=None, error=result.reason or "", forbidden=isinstance(result, Failed)
                )
            case Ok(str(renewal)):
                # The Lease counts as renewed once it differs from the first lookup. It is empty if there is no Lease.
                subject.renewal = subject.renewal or renewal
                updated = replace(updated, has_lease=bool(renewal), is_renewed=renewal != subject.renewal)
            case Ok(bool(has_lease)):
                updated = replace(updated, has_lease=has_lease)
                self._lookups.expire(subject)  # The Pods may be next.
        subject.observation = updated
        self._term.reconcile_when_writable(state)


def _state_of(node: Node | None) -> tuple[bool, str, str]:
    return (False, "", "") if node is None else (is_ready(node), ready_changed_at(node), version_of(node))

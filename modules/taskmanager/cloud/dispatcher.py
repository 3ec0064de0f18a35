"""Send commands and acknowledgements to nodes. A start or a cancel is sent once per attempt and session."""

import logging
from collections.abc import Collection, Iterable

from beehive.api.kinds import can_understand
from beehive.api.nodeupgradejob import IN_PROGRESS, KIND, NodeEntry
from beehive.environment import Environment
from beehive.errors import InboxFullError, UndeliverableError
from beehive.messages.fleet import NodeMessage, PostResult, SendToNode
from beehive.messages.health_requests import HealthRequests
from beehive.messages.tasks import (
    PREFETCH_FEATURE,
    ROLLBACK_FEATURE,
    Downstream,
    PrefetchTask,
    ReportAck,
    StartTask,
    TaskReport,
    WatchHealth,
)
from beehive.module import Endpoint
from beehive.module_metrics import ModuleMetrics
from modules.taskmanager.cloud.cache import ClusterCache
from modules.taskmanager.cloud.job_state import JobState, PendingReport
from modules.taskmanager.cloud.metrics import STEP, steps
from modules.taskmanager.cloud.rules.commands import cancel_task, lease, roll_back_task
from modules.taskmanager.cloud.rules.entries import attempt_of, entries_of
from modules.taskmanager.cloud.rules.ownership import cordon_of
from modules.taskmanager.cloud.yielder import Yielder
from modules.taskmanager.codes import AFTER_SUCCESS, ROLLBACK_REQUESTED

log = logging.getLogger(__name__)
ROLLBACK_RESEND_SECONDS = 15.0
"""Seconds after which a rollback request is repeated if the host has not responded."""


class Dispatcher:
    """The only sender of messages to nodes. The caller ensures that a node is cordoned before it is started."""

    def __init__(
        self,
        endpoint: Endpoint,
        cache: ClusterCache,
        environment: Environment,
        metrics: ModuleMetrics,
        yielder: Yielder,
    ) -> None:
        self._endpoint = endpoint
        self._yielder = yielder
        self._cache = cache
        self._environment = environment
        self.health_requests = HealthRequests()
        self._last_command: dict[str, tuple[str, int, int, str]] = {}
        """By node, the job UID, attempt, session epoch and kind (start or cancel) of the last command."""
        self.legacy_started: set[tuple[str, str, int]] = set()
        """The job UID, node and attempt of each start that an upstream EdgeCore may have received."""
        self._metrics = metrics
        self._started_at: dict[str, tuple[tuple[str, int], float]] = {}
        """By node, the job UID and attempt that it was last told to start, and the wall-clock time of that command."""
        self._counted: dict[str, tuple[tuple[str, int], set[str]]] = {}
        """By node, the job UID, attempt and steps already measured. The agent and keadm both send a final report."""
        self._rollbacks: dict[tuple[str, int], float] = {}
        """By node and session epoch, when to repeat its rollback request, on the event loop's clock."""

    async def observe_steps(self, reports: Iterable[PendingReport]) -> None:
        """Record the step durations of each upgrade that has ended."""
        async for pending in self._yielder.between(reports):
            node, attempt = pending.message.node, (pending.report.uid, pending.report.attempt)
            state = self._cache.states.get(pending.report.uid)
            if not pending.report.final or (state and state.job.kind != KIND):
                continue
            key, at = self._started_at.get(node, (("", 0), 0.0))
            sent = at if key == attempt else None
            if self._counted.get(node, (("", 0), set()))[0] != attempt:
                self._counted[node] = attempt, set()
            counted = self._counted[node][1]
            for step, result, seconds in steps(pending.report.results, sent):
                if step not in counted:
                    counted.add(step)
                    self._metrics.observe(STEP, seconds, step, result)

    def inherit(self) -> None:
        """Assume that the previous leader sent a start for every InProgress entry.

        An upstream EdgeCore must not get the command again, because a second `Check` starts a second upgrade there.
        """
        self.forget_gone_jobs()
        self.legacy_started |= {
            (state.uid, entry.node_name, attempt_of(entry, state.job.status))
            for state, entry in self._cache.in_flight()
        }

    def forget_gone_jobs(self) -> None:
        """Forget the starts sent to upstream EdgeCores for deleted jobs. The other records outlive the leader term."""
        self.legacy_started = {key for key in self.legacy_started if key[0] in self._cache.states}

    def assume_started(self, state: JobState) -> None:
        """Assume that another controller sent a start for each entry it assigned, so no upstream EdgeCore gets two."""
        self.legacy_started |= {
            (state.uid, entry.node_name, attempt_of(entry, state.job.status))
            for entry in entries_of(state.job.status)
            if entry.phase == IN_PROGRESS and not entry.attempt
        }

    def keep(self, assigned: Collection[str]) -> None:
        """Forget the starts of nodes no longer assigned, so that a new assignment in the same attempt is sent too."""
        for node in [node for node, sent in self._last_command.items() if sent[3] == "start" and node not in assigned]:
            del self._last_command[node]

    def forget(self, node: str) -> None:
        """Forget the node's last command, so that it is sent again."""
        self._last_command.pop(node, None)

    def has_started(self, node: str, uid: str, attempt: int) -> bool:
        """Return whether the last command in the node's current session was to start this attempt."""
        session = self._cache.sessions.get(node)
        return session is not None and self._last_command.get(node) == (uid, attempt, session.epoch, "start")

    async def start(self, state: JobState, entry: NodeEntry, command: StartTask) -> None:
        """Send a start command, at most once per session."""
        key = (state.uid, entry.node_name, entry.attempt)
        session = self._cache.sessions.get(entry.node_name)
        if session is None or (session.legacy and key in self.legacy_started):
            return
        if command.spec.rollback and ROLLBACK_FEATURE not in session.features:
            return  # this agent would download the version instead
        if not can_understand(state.job.spec, session.features):
            return  # this agent would take the task for an upgrade
        if await self._once(entry.node_name, command, "start"):
            begun = (state.uid, entry.attempt)
            if self._started_at.get(entry.node_name, (("", 0), 0.0))[0] != begun:
                self._started_at[entry.node_name] = begun, self._environment.now()
            if session.legacy:
                self.legacy_started.add(key)

    async def request_rollbacks(self, now: float) -> float | None:
        """Send the stored rollback requests that are new, or due again, or whose node has a new session.

        Return when the next one is due. Both times are on the event loop's clock.
        """
        former, self._rollbacks = self._rollbacks, {}
        stored = [(state, entry) for state in self._cache.unsettled.values() for entry in state.after_success()]
        async for state, entry in self._yielder.between(stored):
            session = self._cache.sessions.get(entry.node_name)
            if entry.reason_code != ROLLBACK_REQUESTED or session is None or ROLLBACK_FEATURE not in session.features:
                continue
            if not can_understand(state.job.spec, session.features):
                continue
            key = entry.node_name, session.epoch
            self._rollbacks[key] = former.get(key, now)
            if self._rollbacks[key] <= now:
                await self._send(SendToNode(node=entry.node_name, body=roll_back_task(state.job, entry)))
                self._rollbacks[key] = now + ROLLBACK_RESEND_SECONDS
        return min(self._rollbacks.values(), default=None)

    async def cancel(self, state: JobState, entry: NodeEntry, why: str) -> None:
        """Send a cancel, at most once per session. If the entry lacks its attempt, use the one in the node's cordon."""
        if entry.reason_code in AFTER_SUCCESS:
            return  # the upgrade is over, and a rollback must not be interrupted
        node = None if entry.attempt else self._cache.nodes.get(entry.node_name)
        cordon = cordon_of(node) if node else None
        attempt = cordon.attempt if cordon and cordon.uid == state.uid else entry.attempt
        command = cancel_task(state.job.metadata.name, state.uid, attempt, why)
        await self._once(entry.node_name, command, "cancel")

    async def prefetch(self, node: str, task: PrefetchTask) -> None:
        """Send a prefetch task, if the node is connected with an agent that understands it."""
        session = self._cache.sessions.get(node)
        if session is not None and PREFETCH_FEATURE in session.features:
            await self._send(SendToNode(node=node, body=task))

    async def watch_health(self, wanted: Iterable[tuple[str, WatchHealth]]) -> None:
        """Send those of the requests that are due."""
        async for command in self._yielder.between(self.health_requests.due(wanted)):
            await self._send(command)

    async def respond(self, message: NodeMessage, command: Downstream) -> bool:
        """Send a response to a node's message. Return whether CloudHub was given the response."""
        return await self._send(SendToNode(node=message.node, body=command, answers=message.message_id))

    async def acknowledge(
        self, message: NodeMessage, report: TaskReport, state: JobState | None, outcome: str = "seen"
    ) -> None:
        """Acknowledge a report that is stored or irrelevant, and renew the node's lease if its entry is InProgress."""
        if message.ticket:
            await self._send(PostResult(ticket=message.ticket, outcome=outcome))
            return
        entry = state.entry(message.node) if state else None
        running = entry is not None and entry.phase == IN_PROGRESS and entry.attempt == report.attempt
        left = (
            lease(state.job, entry, self._environment.now(), self._cache.nodes.get(message.node))
            if state and entry and running and not state.job.spec.abort
            else 0
        )
        command = ReportAck(
            job=report.job, uid=report.uid, attempt=report.attempt, revision=report.revision, lease_seconds=left
        )
        await self.respond(message, command)

    async def defer(self, message: NodeMessage) -> None:
        """Leave a message unacknowledged so that the node repeats it. A waiting HTTP POST is told to retry."""
        if message.ticket:
            await self._send(PostResult(ticket=message.ticket, outcome="not-yet"))

    async def _once(self, node: str, command: Downstream, kind: str) -> bool:
        session = self._cache.sessions.get(node)
        if session is None:
            return False
        key = (command.uid, command.attempt, session.epoch, kind)
        if self._last_command.get(node) == key or not await self._send(SendToNode(node=node, body=command)):
            return False
        self._last_command[node] = key
        return True

    async def _send(self, message: SendToNode | PostResult) -> bool:
        if isinstance(message, SendToNode):
            self._yielder.check()
        if isinstance(message, SendToNode) and not isinstance(message.body, StartTask):
            session = self._cache.sessions.get(message.node)
            if session is not None and session.legacy:
                return False
        try:
            await self._endpoint.send(message)
        except (InboxFullError, UndeliverableError) as error:
            log.warning("sending a message to a node failed and will be retried: %s", error)
            return False
        return True

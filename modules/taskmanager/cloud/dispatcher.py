"""Send commands and acknowledgements to nodes. A start or a cancel is sent once per attempt and session."""

import logging
from collections.abc import Collection
from typing import NamedTuple

from beehive.api.objects.nodeupgradejob import IN_PROGRESS, NodeEntry
from beehive.environment import Environment
from beehive.errors import InboxFullError, UndeliverableError
from beehive.messages.fleet import NodeMessage, PostResult, SendToNode
from beehive.messages.tasks import (
    CancelTask,
    Downstream,
    PrefetchTask,
    ReportAck,
    StartTask,
    TaskReport,
)
from beehive.module import Endpoint
from beehive.module_metrics import ModuleMetrics
from modules.taskmanager.cloud.cache import ClusterCache
from modules.taskmanager.cloud.job_state import JobState
from modules.taskmanager.cloud.metrics import STEP, steps
from modules.taskmanager.cloud.rules.commands import cancel_task, lease
from modules.taskmanager.cloud.rules.entries import attempt_of, entries_of
from modules.taskmanager.cloud.rules.model import Start
from modules.taskmanager.cloud.yielder import Yielder
from modules.taskmanager.codes import AFTER_SUCCESS

log = logging.getLogger(__name__)


class _Sent(NamedTuple):
    """A start or a cancel, and the session in which it was sent."""

    kind: type[StartTask | CancelTask]
    uid: str
    attempt: int
    epoch: int


class Dispatcher:
    """The only sender of messages to nodes. The caller ensures that a node is fit and prepared for its start."""

    def __init__(
        self,
        endpoint: Endpoint,
        cache: ClusterCache,
        environment: Environment,
        metrics: ModuleMetrics,
        yielder: Yielder,
        upstream_starts: set[Start],
    ) -> None:
        self._endpoint = endpoint
        self._cache = cache
        self._environment = environment
        self._metrics = metrics
        self._yielder = yielder
        self._upstream_starts = upstream_starts
        """The starts that KubeEdge's own EdgeCore, whose sessions are `legacy`, may have received. It would upgrade
        twice if it got one again.
        """
        self._last_command: dict[str, _Sent] = {}
        """By node, the last start or cancel that it was sent."""
        self._started_at: dict[str, tuple[Start, float]] = {}
        """By node, its last start and the wall-clock time at which that was first sent."""
        self._measured: dict[str, tuple[Start, set[str]]] = {}
        """By node, an attempt and its steps that were measured. The agent and keadm both send a final report."""

    def observe_steps(self, node: str, report: TaskReport) -> None:
        """Record the step durations in the final report of an upgrade.

        Each step of an attempt is recorded once, although the agent and keadm both report it.
        """
        attempt = Start(report.uid, node, report.attempt)
        # The time at which the last start was sent counts only if it was the start of this attempt.
        last_sent_attempt, last_sent_at = self._started_at.get(node, (None, None))
        sent_at = last_sent_at if last_sent_attempt == attempt else None

        last_measured_attempt, measured_steps = self._measured.get(node, (None, set()))
        if last_measured_attempt != attempt:
            measured_steps = set()
        new_steps: set[str] = set()
        for step, result, seconds in steps(report.results, sent_at):
            if step not in measured_steps | new_steps:
                new_steps.add(step)
                self._metrics.observe(STEP, seconds, step, result)
        self._measured[node] = attempt, measured_steps | new_steps

    def inherit(self) -> None:
        """Assume that the previous leader sent a start for every InProgress entry.

        An upstream EdgeCore must not get the command again, because a second `Check` starts a second upgrade there.
        """
        self.forget_gone_jobs()
        self._upstream_starts |= {
            Start(state.uid, entry.node_name, attempt_of(entry, state.job.status))
            for state, entry in self._cache.in_flight()
        }

    def forget_gone_jobs(self) -> None:
        """Forget the starts that were sent to upstream EdgeCores for jobs that have been deleted.

        The starts of existing jobs are kept, even from one leader term to the next.
        """
        self._upstream_starts -= {start for start in self._upstream_starts if start.uid not in self._cache.states}

    def assume_started(self, state: JobState) -> None:
        """Treat the job's InProgress entries that KubeEdge's controller assigned as already started.

        Such entries have no attempt number. An upstream EdgeCore that got a second start would upgrade twice.
        """
        self._upstream_starts |= {
            Start(state.uid, entry.node_name, attempt_of(entry, state.job.status))
            for entry in entries_of(state.job.status)
            if entry.phase == IN_PROGRESS and not entry.attempt
        }

    def keep(self, assigned: Collection[str]) -> None:
        """Forget the starts of nodes no longer assigned, so that a new assignment in the same attempt is sent too."""
        self._last_command = {
            node: sent for node, sent in self._last_command.items() if sent.kind is CancelTask or node in assigned
        }

    def forget(self, node: str) -> None:
        """Forget the node's last command, so that it is sent again."""
        self._last_command.pop(node, None)

    def has_started(self, node: str, uid: str, attempt: int) -> bool:
        """Return whether the last command in the node's current session was to start this attempt."""
        session = self._cache.sessions.get(node)
        return session is not None and self._last_command.get(node) == _Sent(StartTask, uid, attempt, session.epoch)

    async def start(self, state: JobState, entry: NodeEntry, command: StartTask) -> None:
        """Send a start command, at most once per session."""
        key = Start(state.uid, entry.node_name, entry.attempt)
        session = self._cache.sessions.get(entry.node_name)
        if session is None or (session.legacy and key in self._upstream_starts):
            return
        was_sent = await self._send_once(entry.node_name, command)
        if not was_sent:
            return
        last_start, _ = self._started_at.get(key.node, (None, None))
        if last_start != key:
            self._started_at[key.node] = key, self._environment.now()
        if session.legacy:
            self._upstream_starts.add(key)

    async def cancel(self, state: JobState, entry: NodeEntry, why: str) -> None:
        """Send a cancel, at most once per session. If the entry lacks its attempt, use the one in the node's cordon."""
        if entry.reason_code in AFTER_SUCCESS:
            return  # the upgrade is over, and a rollback must not be interrupted
        cordon = None if entry.attempt else self._cache.cordon_for(entry.node_name, state.uid)
        attempt = cordon.attempt if cordon else entry.attempt
        command = cancel_task(state.job.metadata.name, state.uid, attempt, why)
        await self._send_once(entry.node_name, command)

    async def prefetch(self, node: str, task: PrefetchTask) -> None:
        """Send a prefetch task, if the node's agent is served. Any agent may be told to stop a download."""
        if node in self._cache.sessions and (task.spec is None or self._cache.fleet().is_served(node)):
            await self.send(SendToNode(node=node, body=task))

    async def respond(self, message: NodeMessage, command: Downstream) -> bool:
        """Send a response to a node's message. Return whether CloudHub was given the response."""
        return await self.send(SendToNode(node=message.node, body=command, answers=message.message_id))

    async def acknowledge(
        self, message: NodeMessage, report: TaskReport, state: JobState | None, outcome: str = "seen"
    ) -> None:
        """Acknowledge a report that is stored or irrelevant, and renew the node's lease if its entry is InProgress.

        A message with a ticket came by HTTP POST, and gets `outcome` as its response instead. The lease is the time in
        which the node may still begin its upgrade.
        """
        if message.ticket:
            await self.send(PostResult(ticket=message.ticket, outcome=outcome))
            return
        entry = state.entry(message.node) if state else None
        running = entry is not None and entry.phase == IN_PROGRESS and entry.attempt == report.attempt
        lease_seconds: float = 0
        if state and entry and running and not state.job.spec.abort:
            lease_seconds = lease(state.job, entry, self._environment.now(), self._cache.nodes.get(message.node))
        command = ReportAck(
            job=report.job,
            uid=report.uid,
            attempt=report.attempt,
            revision=report.revision,
            lease_seconds=lease_seconds,
        )
        await self.respond(message, command)

    async def defer(self, message: NodeMessage) -> None:
        """Leave a message unacknowledged so that the node repeats it. A waiting HTTP POST is told to retry."""
        if message.ticket:
            await self.send(PostResult(ticket=message.ticket, outcome="not-yet"))

    async def _send_once(self, node: str, command: StartTask | CancelTask) -> bool:
        """Send the command unless it was the last one in the node's current session. Return whether it was sent."""
        session = self._cache.sessions.get(node)
        if session is None:
            return False
        key = _Sent(type(command), command.uid, command.attempt, session.epoch)
        if self._last_command.get(node) == key:
            return False
        was_sent = await self.send(SendToNode(node=node, body=command))
        if was_sent:
            self._last_command[node] = key
        return was_sent

    async def send(self, message: SendToNode | PostResult) -> bool:
        """Pass the message to CloudHub, and return whether that has succeeded.

        A command other than a start is not sent to an upstream EdgeCore, which would not understand it.
        """
        if isinstance(message, SendToNode):
            self._yielder.check()
            session = self._cache.sessions.get(message.node)
            if session is not None and session.legacy and not isinstance(message.body, StartTask):
                return False
        try:
            await self._endpoint.send(message)
        except (InboxFullError, UndeliverableError) as error:
            log.warning("sending a message to a node failed and will be retried: %s", error)
            return False
        return True

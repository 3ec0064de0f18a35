"""The I/O around etcd's turn. It reports events to `modules.rules.etcd_turn.step`, and does what that returns."""

from collections.abc import Sequence
from functools import partial
from typing import NamedTuple

from msgspec.structs import replace

from beehive.api.nodes.node import is_etcd, is_ready
from beehive.api.objects.kinds import disrupts, kind_of
from beehive.api.objects.nodeupgradejob import NodeEntry, NodeUpgradeJob
from beehive.messages.etcd import QuorumEvaluated
from beehive.messages.fleet import SendToNode
from beehive.messages.kubernetes import SwapTurn, Unreachable
from beehive.messages.tasks import (
    LeaseRequest,
    RollBackTask,
    StartTask,
    StopLease,
    TaskReport,
    TaskSpec,
)
from modules.rules import etcd_turn
from modules.rules.etcd_turn import Attempt
from modules.taskmanager import codes
from modules.taskmanager.cloud.features.base import Feature
from modules.taskmanager.cloud.features.etcd import rules
from modules.taskmanager.cloud.rules.commands import cancel_task
from modules.taskmanager.cloud.rules.entries import attempt_of, since
from modules.taskmanager.cloud.rules.model import Plan, Start

_PERMISSION_SECONDS = 10.0
_MIN_WAIT_SECONDS = 55.0
"""A host waits for a permission for as long as a verdict is valid, which is this with the default period."""
_FORGET_SECONDS = 20.0
"""A host that still waits for a permission repeats its request sooner than this."""
_READ_SECONDS = 5.0
_ASK_SECONDS = 60.0


class _OpenRequest(NamedTuple):
    """A host's request for a permission."""

    body: LeaseRequest
    asked_at: float
    """When it first arrived, by the wall clock, which dates the probes."""
    repeated_at: float
    """When `body` arrived, on the event loop's clock."""


class QuorumTracker(Feature):
    """The input of the etcd gates, and the last check of each command that can stop a server."""

    asks = (SwapTurn,)

    def set_up(self) -> None:
        self._state = etcd_turn.TurnState()
        is_expected = self._term.endpoint.has_publisher(QuorumEvaluated)
        why = "there is no verdict yet" if is_expected else "this process runs without the module etcdmanager"
        self._verdict = QuorumEvaluated(critical_nodes=(), known=False, nodes=None, reason=why)
        self._has_servers = False
        """Whether the record must be read."""
        self._requests: dict[str, _OpenRequest] = {}
        self._rollbacks_held_at: dict[str, float] = {}
        self._read_at: float | None = 0.0
        """When the record may be read again, on the event loop's clock. It is None during a swap."""
        self._ask_at: float | None = None
        """Likewise, when the holder's host may be asked again. It is None until there is a need."""

    def _step(self, event: etcd_turn.Event) -> tuple[etcd_turn.Action, ...]:
        former_holder = self._state.holder
        self._state, actions = etcd_turn.step(self._state, event)
        if self._state.holder != former_holder or self._state.holder in self._state.assigned:
            self._ask_at = None
        return actions

    def observe(self) -> rules.EtcdFacts:
        """Return the latest verdict, the turn, and since when no server has been in progress."""
        self._verdict = self._term.lasting.quorum or self._verdict
        observed = self._observe_jobs()
        if not self._state.has_seen_jobs:
            self._has_servers = any(map(is_etcd, self._cache.nodes.values()))
        self._has_servers |= bool(observed.assigned or self._verdict.nodes or self._cache.index.servers)
        for action in self._step(observed):
            if isinstance(action, etcd_turn.StartAgain):
                self._term.dispatcher.forget(action.attempt.node)

        stuck = (
            attempt
            for attempt in observed.assigned
            if etcd_turn.lacks_turn(self._state, attempt, self._server(attempt))
        )
        return replace(
            rules.facts_of(self._state, self._verdict, observed.now),
            turn_problem=self._state.problem if self._has_servers else None,
            rollbacks_held_at=self._rollbacks_held_at,
            without_turn=frozenset(attempt.node for attempt in stuck),
        )

    def _observe_jobs(self) -> etcd_turn.JobsObserved:
        assigned = []
        started = []
        for state in self._cache.unsettled.values():
            if state.deleting or not kind_of(state.job).disrupts:
                continue
            for entry in state.in_flight():
                node = entry.node_name
                if self._takes_turns(state.job, node):
                    attempt = Attempt(state.job.metadata.name, state.uid, node, attempt_of(entry, state.job.status))
                    assigned.append(attempt)
                    if entry.action_flow or self._term.dispatcher.has_started(node, state.uid, entry.attempt):
                        started.append(attempt)
        return etcd_turn.JobsObserved(
            now=self._term.environment.now(),
            probe=rules.probe_of(self._verdict),
            assigned=tuple(assigned),
            started=tuple(started),
            finished=tuple(filter(self._has_stored_result, self._state.may_stop)),
        )

    def _has_stored_result(self, attempt: Attempt) -> bool:
        entry = self._entry_of(attempt)
        return entry is not None and codes.is_reported_by_node(entry.phase, entry.reason_code)

    def _entry_of(self, attempt: Attempt) -> NodeEntry | None:
        state = self._cache.states.get(attempt.uid)
        entry = state.entry(attempt.node) if state else None
        return entry if entry and entry.attempt == attempt.number else None

    def _takes_turns(self, job: NodeUpgradeJob, node: str) -> bool:
        nodes = self._cache.nodes
        return rules.is_server(node, nodes, self._verdict) and disrupts(job.spec, nodes.get(node))

    def _server(self, attempt: Attempt) -> etcd_turn.Server:
        state = self._cache.states.get(attempt.uid)
        if state is None:
            return etcd_turn.Server(objection="its job was deleted")
        now = self._term.environment.now()
        return rules.server_of(attempt.node, state.job.spec, self._cache.nodes, self._verdict, now)

    def withdraw(self, assignments: Sequence[Start]) -> dict[Start, str]:
        """Withdraw the nodes that etcd has come to need."""
        return {
            start: "etcd needs this node for its quorum"
            for start in assignments
            if rules.endangers_quorum(
                self._cache.states[start.uid].job, start.node, self._cache.index.servers, self._verdict
            )
        }

    # ---- commands ---------------------------------------------------------------------------------------------------

    def amend_start(self, command: StartTask, job: NodeUpgradeJob, node: str) -> StartTask | None:
        """Hold a server's start until its turn is stored."""
        if not self._takes_turns(job, node):
            return command
        spec = self._spec_to_send(command.spec, Attempt(job.metadata.name, command.uid, node, command.attempt), None)
        return None if spec is None else replace(command, spec=spec)

    def amend_rollback(self, command: RollBackTask, job: NodeUpgradeJob, entry: NodeEntry) -> RollBackTask | None:
        """Return the command that follows a failed verification, or None until a new probe allows a second restart."""
        node = entry.node_name
        if not self._takes_turns(job, node):
            return command
        attempt = Attempt(job.metadata.name, command.uid, node, command.attempt)
        spec = self._spec_to_send(command.spec, attempt, since(entry))
        if spec is None:
            self._rollbacks_held_at[node] = self._term.environment.now()
            self._timer.soon(self._timer.now + 1)
            return None
        return replace(command, spec=spec)

    def _spec_to_send(self, spec: TaskSpec, attempt: Attempt, rollback_since: float | None) -> TaskSpec | None:
        can_ask = self._cache.fleet().is_served(attempt.node)
        server = self._server(attempt)
        actions = self._step(
            etcd_turn.CommandDue(attempt=attempt, server=server, can_ask=can_ask, rollback_since=rollback_since)
        )
        if etcd_turn.Send(must_ask=True) in actions:
            lifetime = (self._verdict.valid_until or 0) - (self._verdict.observed_at or 0)
            return replace(spec, stop_lease_wait=max(_MIN_WAIT_SECONDS, lifetime))
        return spec if etcd_turn.Send(must_ask=False) in actions else None

    # ---- messages from hosts ----------------------------------------------------------------------------------------

    def on_node_message(self, node: str, body: TaskReport | LeaseRequest) -> None:
        if isinstance(body, TaskReport):
            attempt = Attempt(body.job, body.uid, node, body.attempt)
            if not body.uid:  # KubeEdge's EdgeCore names only the job.
                same_job = (known for known in self._state.may_stop if (known.job, known.node) == (body.job, node))
                attempt = next(same_job, attempt)
            before = self._state
            self._step(rules.report_of(attempt, body, self._entry_of(attempt)))
            if self._state != before:
                self._timer.soon()
        elif body.stop_id:
            earlier = self._requests.get(node)
            is_repeated = earlier is not None and earlier.body.stop_id == body.stop_id
            asked_at = earlier.asked_at if earlier and is_repeated else self._term.environment.now()
            self._requests[node] = _OpenRequest(body, asked_at, self._timer.now)
            self._timer.batch()

    def on_session_changed(self, node: str) -> None:
        holder = self._state.holder
        if holder and holder.node == node and self._ask_at is not None:
            self._ask_at = 0.0
            self._timer.soon()

    # ---- the end of a pass ------------------------------------------------------------------------------------------

    async def act(self, plan: Plan) -> None:
        if self._has_servers:
            holder = self._state.holder
            node = self._cache.nodes.get(holder.node) if holder else None
            ended = etcd_turn.PassEnded(
                now=self._term.environment.now(), is_holder_ready=node is None or is_ready(node)
            )
            for action in self._step(ended):
                if isinstance(action, etcd_turn.AskHost):
                    await self._ask_host(action.attempt)
                elif isinstance(action, etcd_turn.Swap):
                    self._swap(SwapTurn(old=action.old, new=action.new))
        for name, request in list(self._requests.items()):
            if self._timer.now > request.repeated_at + _FORGET_SECONDS:
                del self._requests[name]
            elif response := self._respond(name, request):
                del self._requests[name]
                await self._term.dispatcher.send(SendToNode(node=name, body=response))

    def _respond(self, node: str, request: _OpenRequest) -> StopLease | None:
        """Return the permission or the refusal, or None if the host must wait."""
        body = request.body
        attempt = Attempt(body.job, body.uid, node, body.attempt)
        response = StopLease(job=body.job, uid=body.uid, attempt=body.attempt, stop_id=body.stop_id or "")
        event = etcd_turn.PermissionRequested(attempt=attempt, asked_at=request.asked_at, server=self._server(attempt))
        match self._step(event):
            case [etcd_turn.Grant()]:
                host_uptime = (body.uptime or 0.0) + self._timer.now - request.repeated_at
                return replace(response, until=host_uptime + _PERMISSION_SECONDS)
            case [etcd_turn.Refuse(reason)]:
                return replace(response, refusal=reason)
        return None

    async def _ask_host(self, holder: Attempt) -> None:
        now = self._timer.now
        if self._ask_at is None:
            entry = self._entry_of(holder)
            self._ask_at = now + _ASK_SECONDS if entry and entry.reason_code == codes.BUSY else now
        state = self._cache.states.get(holder.uid)
        may_be_reassigned = state is not None and state.write.is_in_flight
        if now >= self._ask_at and holder.node in self._cache.sessions and not may_be_reassigned:
            self._ask_at = now + _ASK_SECONDS
            command = cancel_task(holder.job, holder.uid, holder.number, "this node is not in progress in the job")
            await self._term.dispatcher.send(SendToNode(node=holder.node, body=command))

    def _swap(self, request: SwapTurn) -> None:
        """Begin one swap at a time. A mere read, or a repetition after a failure, waits until it is due."""
        if self._read_at is None:
            return
        if (self._state.problem or request.new == request.old) and self._timer.postpone_until(self._read_at):
            return
        self._read_at = None
        self._term.requests.look_up(partial(self._term.requests.response, request), partial(self._swapped, request))

    async def _swapped(self, request: SwapTurn, response: str | Unreachable) -> None:
        self._read_at = self._timer.now + _READ_SECONDS
        self._timer.soon()
        if isinstance(response, Unreachable):
            self._step(etcd_turn.RecordUnreachable(codes.one_line(response.reason)))
        else:
            self._step(etcd_turn.RecordRead(now=self._term.environment.now(), stored=response, wanted=request.new))

"""Let servers go down one at a time, and let a host stop its etcd member only on a yes that is seconds old."""

from collections.abc import Sequence
from typing import NamedTuple

from msgspec.structs import replace

from beehive.api.kinds import disrupts, kind_of
from beehive.api.node import is_etcd
from beehive.api.nodeupgradejob import NodeEntry, NodeUpgradeJob
from beehive.messages.etcd import QuorumEvaluated
from beehive.messages.fleet import SendToNode
from beehive.messages.kubernetes import SwapTurn
from beehive.messages.tasks import (
    STOP_LEASE_FEATURE,
    LeaseRequest,
    RollBackTask,
    StartTask,
    StopLease,
    TaskReport,
    TaskSpec,
)
from modules.taskmanager import codes
from modules.taskmanager.cloud.features.base import Feature
from modules.taskmanager.cloud.features.etcd import rules
from modules.taskmanager.cloud.features.etcd.turn import TurnKeeper
from modules.taskmanager.cloud.rules.entries import attempt_of, since
from modules.taskmanager.cloud.rules.model import Plan, Start

_LEASE_SECONDS = 10.0
_MIN_WAIT_SECONDS = 55.0
"""A host waits for as long as a verdict is valid, which is this with the default period."""
_FORGET_SECONDS = 20.0
"""A host that still waits for its answer repeats its request sooner than this."""


class _Question(NamedTuple):
    """A host's request to stop its member."""

    request: LeaseRequest
    asked_at: float
    """When it first arrived, by the wall clock, which dates the probes."""
    repeated_at: float
    """When `request` arrived, on the event loop's clock."""


class QuorumTracker(Feature):
    """The input of the etcd gates, and the last check of each command that can stop a server."""

    asks = (SwapTurn,)

    def set_up(self) -> None:
        is_expected = self._term.endpoint.has_publisher(QuorumEvaluated)
        why = "there is no verdict yet" if is_expected else "this process runs without the module etcdmanager"
        self._verdict = QuorumEvaluated(critical_nodes=(), known=False, nodes=None, reason=why)
        self._idle_since: float | None = None
        """Since when no server has been InProgress, as far as this leader has seen."""
        self._keeper = TurnKeeper(self._term)
        self._has_servers: bool | None = None
        """Whether the turn must be read. It is None before the first reconcile."""
        self._assigned: dict[Start, str] = {}
        """The assignments of servers, each with its job's name."""
        self._repairs: set[Start] = set()
        """Those that were started while their member was silent."""
        self._questions: dict[str, _Question] = {}
        self._rollbacks_held_at: dict[str, float] = {}

    def observe(self) -> rules.EtcdFacts:
        """Return the latest verdict, the turn, and since when no server has been in progress."""
        self._verdict = self._term.lasting.quorum or self._verdict
        now = self._term.environment.now()
        keeper = self._keeper
        self._update_assigned()
        if self._has_servers is None:
            self._has_servers = any(map(is_etcd, self._cache.nodes.values()))
        self._has_servers |= bool(self._assigned or self._verdict.nodes or self._cache.index.servers)
        keeper.observe(self._assigned)
        self._idle_since = None if self._assigned else min(self._idle_since or now, now)
        for attempt in [attempt for attempt in self._repairs if attempt.node not in self._verdict.silent_nodes]:
            self._repairs.remove(attempt)
            self._term.dispatcher.forget(attempt.node)  # Its member is back, so a new start must make it ask.
        return rules.EtcdFacts(
            quorum=self._verdict,
            etcd_idle_since=max(self._idle_since or now, min(keeper.ended_by_others_at, now)),
            turn=keeper.turn,
            has_turn_result=keeper.has_result,
            turn_problem=keeper.problem if self._has_servers else None,
            rollbacks_held_at=self._rollbacks_held_at,
            without_turn=frozenset(attempt.node for attempt in self._assigned if self._lacks_turn(attempt)),
        )

    def _update_assigned(self) -> None:
        before = self._assigned
        self._assigned = {}
        states = (
            state for state in self._cache.unsettled.values() if kind_of(state.job).disrupts and not state.deleting
        )
        for state in states:
            for entry in state.in_flight():
                if not self._takes_turns(state.job, entry.node_name):
                    continue
                attempt = Start(state.uid, entry.node_name, attempt_of(entry, state.job.status))
                self._assigned[attempt] = state.job.metadata.name

                # An earlier leader may have started it, or this one before it knew that the node is a server.
                is_started = entry.action_flow or self._term.dispatcher.has_started(
                    attempt.node, state.uid, entry.attempt
                )
                if attempt not in before and (is_started or self._has_servers is None):
                    self._keeper.note_may_stop(attempt, state.job.metadata.name)

    def _takes_turns(self, job: NodeUpgradeJob, node: str) -> bool:
        nodes = self._cache.nodes
        return rules.is_server(node, nodes, self._verdict) and disrupts(job.spec, nodes.get(node))

    def withdraw(self, assignments: Sequence[Start]) -> dict[Start, str]:
        """Withdraw the nodes that etcd has come to need."""
        return {
            start: "etcd needs this node for its quorum"
            for start in assignments
            if rules.endangers_quorum(self._cache.states[start.uid].job, start.node, self._verdict)
        }

    # ---- commands ---------------------------------------------------------------------------------------------------

    def amend_start(self, command: StartTask, job: NodeUpgradeJob, node: str) -> StartTask | None:
        """Hold a server's start until its turn is stored."""
        attempt = Start(command.uid, node, command.attempt)
        if not self._takes_turns(job, node):
            return command
        if node not in self._cache.sessions or not self._has_turn(attempt, job):
            return None
        if node in self._verdict.silent_nodes:
            self._repairs.add(attempt)
        return replace(command, spec=self._spec_to_send(command.spec, attempt, job))

    def amend_rollback(self, command: RollBackTask, job: NodeUpgradeJob, entry: NodeEntry) -> RollBackTask | None:
        """Return the command that follows a failed verification, or None until a new probe allows a second restart."""
        node = entry.node_name
        attempt = Start(command.uid, node, command.attempt)
        if not self._takes_turns(job, node):
            return command
        now = self._term.environment.now()
        is_allowed = rules.has_probed_since(since(entry), self._verdict) and not rules.objection(
            node, job.spec, self._verdict, now
        )
        if not self._has_turn(attempt, job) or (self._needs_yes(job, node) and not is_allowed):
            self._rollbacks_held_at[node] = now
            self._timer.soon(self._timer.now + 1)
            return None
        return replace(command, spec=self._spec_to_send(command.spec, attempt, job))

    def _has_turn(self, attempt: Start, job: NodeUpgradeJob) -> bool:
        keeper = self._keeper
        if keeper.is_held_by(attempt):
            return True
        return not keeper.can_take(attempt) and rules.may_pass_turn(attempt.node, job.spec, keeper.turn, self._verdict)

    def _lacks_turn(self, attempt: Start) -> bool:
        keeper = self._keeper
        if keeper.may_stop(attempt) or keeper.can_take(attempt):
            return False
        return not self._has_turn(attempt, self._cache.states[attempt.uid].job)

    def _needs_yes(self, job: NodeUpgradeJob, node: str) -> bool:
        is_member = rules.is_member(node, self._cache.nodes, self._verdict)
        return is_member and not job.spec.allow_quorum_loss and node not in self._verdict.silent_nodes

    def _spec_to_send(self, spec: TaskSpec, attempt: Start, job: NodeUpgradeJob) -> TaskSpec:
        """Make the host ask before it stops. If it cannot or need not, note that it may stop from now on."""
        if self._needs_yes(job, attempt.node) and STOP_LEASE_FEATURE in self._cache.sessions[attempt.node].features:
            lifetime = (self._verdict.valid_until or 0) - (self._verdict.observed_at or 0)
            return replace(spec, stop_lease_wait=max(_MIN_WAIT_SECONDS, lifetime))
        self._keeper.note_may_stop(attempt, job.metadata.name)
        return spec

    # ---- the yes ----------------------------------------------------------------------------------------------------

    def on_node_message(self, node: str, body: TaskReport | LeaseRequest) -> None:
        if isinstance(body, TaskReport):
            self._keeper.note_report(node, body)
        elif body.stop_id:
            earlier = self._questions.get(node)
            is_repeated = earlier is not None and earlier.request.stop_id == body.stop_id
            asked_at = earlier.asked_at if earlier and is_repeated else self._term.environment.now()
            self._questions[node] = _Question(body, asked_at, self._timer.now)
            self._timer.batch()

    def on_session_changed(self, node: str) -> None:
        self._keeper.note_session(node)

    async def act(self, plan: Plan) -> None:
        if self._has_servers:
            await self._keeper.act(self._verdict)
        for node, question in list(self._questions.items()):
            if self._timer.now > question.repeated_at + _FORGET_SECONDS:
                del self._questions[node]
            elif answer := self._answer(node, question):
                del self._questions[node]
                await self._term.dispatcher.send(SendToNode(node=node, body=answer))

    def _answer(self, node: str, question: _Question) -> StopLease | None:
        """Return the yes or the no, or None until a probe has begun after the question."""
        request = question.request
        verdict = self._verdict
        attempt = Start(request.uid, node, request.attempt)
        answer = StopLease(job=request.job, uid=request.uid, attempt=request.attempt, stop_id=request.stop_id or "")
        if attempt not in self._assigned:
            return None if verdict.nodes is None else replace(answer, refusal="its job no longer has it in progress")
        job = self._cache.states[request.uid].job
        if not self._has_turn(attempt, job):
            return None

        # A host asks again before a reboot. If it has stopped its member already, waiting would only keep that down.
        has_stopped = self._keeper.may_stop(attempt) and node in verdict.silent_nodes
        if rules.is_member(node, self._cache.nodes, verdict) and not has_stopped:
            is_needed = verdict.known and node in verdict.critical_nodes
            if not is_needed and not rules.has_probed_since(question.asked_at, verdict):
                return None
            if wait := rules.objection(node, job.spec, verdict, self._term.environment.now()):
                return replace(answer, refusal=codes.one_line(wait.reason))
        self._keeper.note_may_stop(attempt, request.job)
        return replace(answer, until=(request.uptime or 0.0) + self._timer.now - question.repeated_at + _LEASE_SECONDS)

"""Keep the one stored record of whose turn it is to go down.

An attempt on a server takes the turn before its host gets any command. It ends once the job no longer has the node
in progress, the host can no longer stop, and the cluster has been seen afterwards. Whether a host is still at work is
never guessed: it is sent a cancel, to which every agent responds with the state of that attempt.
"""

from collections.abc import Mapping
from functools import partial

from msgspec.structs import replace

from beehive.api.etcd import Turn, decode_turn, encode_turn
from beehive.api.last_change import LAST_CHANGE
from beehive.api.node import is_ready
from beehive.api.nodeupgradejob import NodeEntry
from beehive.api.rollout_records import INSTALLATION, TARGET_INSTALLATION
from beehive.environment import rfc3339
from beehive.messages.etcd import QuorumEvaluated
from beehive.messages.fleet import SendToNode
from beehive.messages.kubernetes import SwapTurn, Unreachable
from beehive.messages.tasks import TaskReport
from modules.taskmanager import codes
from modules.taskmanager.cloud.features.etcd.rules import has_probed_since, holder_of, may_take_turn
from modules.taskmanager.cloud.rules.commands import cancel_task
from modules.taskmanager.cloud.rules.model import Start
from modules.taskmanager.cloud.term import Term

_READ_SECONDS = 5.0
"""How often a turn that is taken is read again, because an observer or a person may end it."""
_ASK_SECONDS = 60.0


class TurnKeeper:
    """The turn, as one leader term knows it."""

    def __init__(self, term: Term) -> None:
        self._term = term
        self._cache = term.cache
        self.turn: Turn | None = None
        self.problem: str | None = "its record has not been read yet"
        self.ended_by_others_at = 0.0
        self._stored = ""
        self._is_swapping = False
        self._read_at = 0.0
        self._assigned: Mapping[Start, str] = {}
        """The assignments of servers, each with its job's name."""
        self._may_stop: dict[Start, str] = {}
        """Likewise, the attempts whose host may stop without asking again, or of which this leader does not know."""
        self._result_at: float | None = None
        """Since when the holder has been neither assigned nor able to stop."""
        self._ask_at: float | None = None
        """When to ask the holder's host, on the event loop's clock. It is None while there is no need."""
        self._records: set[tuple[str, str]] = set()
        """The UID of the holder's Node with each of its annotations that record a job's end."""

    @property
    def has_result(self) -> bool:
        return self._result_at is not None

    def is_held_by(self, attempt: Start) -> bool:
        return self.turn is not None and self.turn.is_assigned and holder_of(self.turn) == attempt

    def can_take(self, attempt: Start) -> bool:
        return not self.problem and may_take_turn(attempt, self.turn, has_result=self.has_result)

    def may_stop(self, attempt: Start) -> bool:
        return attempt in self._may_stop

    def note_may_stop(self, attempt: Start, job: str) -> None:
        self._may_stop[attempt] = job

    def note_session(self, node: str) -> None:
        if self.turn and self.turn.node == node and self._ask_at is not None:
            self._ask_at = 0.0
            self._term.timer.soon()

    def note_report(self, node: str, report: TaskReport) -> None:
        """Learn from a host's report whether it may still stop."""
        attempt = Start(report.uid, node, report.attempt)
        if not report.uid:  # KubeEdge's EdgeCore names only the job.
            same_job = (known for known, job in self._may_stop.items() if known.node == node and job == report.job)
            attempt = next(same_job, attempt)
        if (attempt not in self._may_stop and attempt not in self._assigned) or self._is_outdated(attempt, report):
            return
        if report.code == codes.BUSY and not report.wait_seconds:  # Something else is changing that host.
            self._may_stop[attempt] = report.job
        elif report.final or not report.action:
            self._may_stop.pop(attempt, None)
            self._term.timer.soon()

    def _is_outdated(self, attempt: Start, report: TaskReport) -> bool:
        """Return whether the report repeats one from before the last command to start or to roll back."""
        entry = self._entry_of(attempt)
        if entry is None or attempt not in self._assigned:
            return False
        if report.final:
            return not report.code and entry.reason_code in (codes.ROLLBACK_REQUESTED, codes.ROLLING_BACK)
        return report.revision <= entry.revision

    def _entry_of(self, attempt: Start) -> NodeEntry | None:
        state = self._cache.states.get(attempt.uid)
        entry = state.entry(attempt.node) if state else None
        return entry if entry and entry.attempt == attempt.attempt else None

    def observe(self, assigned: Mapping[Start, str]) -> None:
        """Note which servers are assigned, and whether the holder's attempt has ended."""
        self._assigned = assigned
        for attempt in list(self._may_stop):
            if (entry := self._entry_of(attempt)) and codes.is_reported_by_node(entry.phase, entry.reason_code):
                del self._may_stop[attempt]
        holder = holder_of(self.turn) if self.turn and self.turn.uid else None
        if holder is None or holder in assigned:
            self._forget_holder()
            return
        if self._has_lost_record(holder.node):
            self._may_stop.pop(holder, None)
        self._result_at = None if holder in self._may_stop else self._result_at or self._term.environment.now()

    def _forget_holder(self) -> None:
        self._result_at = self._ask_at = None
        self._records = set()

    def _has_lost_record(self, name: str) -> bool:
        """Return whether a person has removed such an annotation, which is how release 0.7.0 says a host is idle."""
        if name not in self._cache.nodes:
            return False
        meta = self._cache.nodes[name].metadata
        keys = (
            key for key in meta.annotations or () if key.startswith((LAST_CHANGE, INSTALLATION, TARGET_INSTALLATION))
        )
        before = self._records
        self._records = {(meta.uid, key) for key in keys}
        return any(uid == meta.uid for uid, _ in before - self._records)

    async def act(self, verdict: QuorumEvaluated) -> None:
        """Take, mark, end or read the turn, and ask its holder if that is due."""
        await self._ask_holder()
        if self._is_swapping:
            return
        wanted = self._find_wanted(verdict)
        is_changed = wanted != self.turn
        if not (is_changed or self.turn or self.problem):
            return
        if (self.problem or not is_changed) and self._term.timer.postpone_until(self._read_at):
            return
        request = SwapTurn(old=self._stored, new=encode_turn(wanted) if is_changed else self._stored)
        self._is_swapping = True
        self._term.requests.look_up(partial(self._term.requests.response, request), partial(self._adopt, request))

    def _find_wanted(self, verdict: QuorumEvaluated) -> Turn | None:
        """Return the turn as it should be stored. An attempt that has passed the turn gets it once it is free."""
        now = rfc3339(self._term.environment.now())
        turn = None if self._has_ended(verdict) else self.turn
        for attempt, job in (*self._assigned.items(), *self._may_stop.items()):
            if may_take_turn(attempt, turn, has_result=self.has_result):
                if turn is None or holder_of(turn) != attempt:
                    turn = Turn(since=now, node=attempt.node, job=job, uid=attempt.uid, attempt=attempt.attempt)
                break
        if turn is None or not turn.uid:
            return turn
        return replace(turn, unassigned="" if holder_of(turn) in self._assigned else turn.unassigned or now)

    def _has_ended(self, verdict: QuorumEvaluated) -> bool:
        """Return whether a probe, or without an observer a Ready Node, has followed the holder's result."""
        if self.turn is None or self._result_at is None:
            return False
        is_current = verdict.valid_until is not None and self._term.environment.now() < verdict.valid_until
        if is_current and self.turn.node in (verdict.nodes or ()):
            return has_probed_since(self._result_at, verdict)
        node = self._cache.nodes.get(self.turn.node)
        return node is None or is_ready(node)

    async def _ask_holder(self) -> None:
        turn = self.turn
        if turn is None or (holder := holder_of(turn)) in self._assigned or holder not in self._may_stop:
            return
        now = self._term.timer.now
        if self._ask_at is None:
            entry = self._entry_of(holder)
            self._ask_at = now + _ASK_SECONDS if entry and entry.reason_code == codes.BUSY else now
        state = self._cache.states.get(turn.uid)
        may_be_reassigned = state is not None and state.write.is_in_flight
        if now >= self._ask_at and turn.node in self._cache.sessions and not may_be_reassigned:
            self._ask_at = now + _ASK_SECONDS
            command = cancel_task(turn.job, turn.uid, turn.attempt, "this node is not in progress in the job")
            await self._term.dispatcher.send(SendToNode(node=turn.node, body=command))

    async def _adopt(self, request: SwapTurn, response: str | Unreachable) -> None:
        self._is_swapping = False
        self._read_at = self._term.timer.now + _READ_SECONDS
        self._term.timer.soon()
        if isinstance(response, Unreachable):
            self.problem = codes.one_line(response.reason)
            return
        before = self.turn
        self.problem = None
        self._stored = response
        self.turn = decode_turn(response)
        if (before and holder_of(before)) == (self.turn and holder_of(self.turn)):
            return
        self._forget_holder()
        if response == request.new:
            return

        # A person, an observer or an earlier leader has written it.
        if before:
            self.ended_by_others_at = self._term.environment.now()
            if holder_of(before) not in self._assigned:
                self._may_stop.pop(holder_of(before), None)
        if self.turn and self.turn.uid:
            self.note_may_stop(holder_of(self.turn), self.turn.job)

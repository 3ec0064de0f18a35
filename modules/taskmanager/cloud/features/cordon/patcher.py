"""Patch Nodes to the cordon state that `rules.py` computes: concurrently, but one patch at a time per node."""

import logging
from collections import OrderedDict
from collections.abc import Container, Iterator, Mapping
from functools import partial
from itertools import islice, takewhile

import anyio
import msgspec

from beehive.api.nodes.inventory import history_key, running_version
from beehive.api.nodes.node import Node
from beehive.api.objects.kind_specs import work_of
from beehive.api.objects.nodeupgradejob import SUCCESSFUL, NodeEntry
from beehive.api.objects.waits import WaitCode
from beehive.backoff import doubling
from beehive.error_boundary import ErrorBoundary
from beehive.messages.kubernetes import Conflict, NotFound, Patched, PatchNode, Rejected, Unreachable, WriteResult
from modules.taskmanager import codes
from modules.taskmanager.cloud.features.base import Obstacle, PreparationStep, find_feature
from modules.taskmanager.cloud.features.cordon.rules import (
    Change,
    Patch,
    late_history,
    patch_of,
    record_patch,
    released_flag,
)
from modules.taskmanager.cloud.features.verification.pod_baseline import PodBaseline
from modules.taskmanager.cloud.job_state import RESTORED, JobState, went_back
from modules.taskmanager.cloud.requests import NodeWritten
from modules.taskmanager.cloud.rules.model import Wait
from modules.taskmanager.cloud.rules.ownership import Owner, cordon_of, is_applied

log = logging.getLogger(__name__)
_FIRST_WINDOW = 2
"""The number of concurrent patches after an idle period. Each response allows one more (slow start), because each patch
needs its own connection and the first node should not wait for dozens of TLS handshakes.
"""
_HANG_SECONDS = 1.0
"""Seconds after which an unanswered patch no longer occupies the window. It still counts against the limit."""
_REPORT_AFTER_TRIES = 2
"""The number of failed tries after which the job's status reports a cordon failure."""
_MAX_DOUBLINGS = 16


class PatchFailure(msgspec.Struct, frozen=True):
    """A failed Node patch and the time of its retry, on the event loop's clock."""

    why: str
    reported: str
    """The error shown in the job's status. It is updated only on tries 1, 2, 4, 8 and so on, because the text may
    differ on every try.
    """
    tries: int
    at: float
    rejected: bool
    """Whether the patch was rejected after the node's deadline, and the planner has yet to act on that."""


class PendingPatch(msgspec.Struct, frozen=True):
    """A Node patch that awaits its response."""

    uid: str
    version: str
    """The resourceVersion from which the patch was computed."""
    late: Change | None
    """The late success that the patch adds to the history annotation, if any."""
    hangs_at: float
    """When the patch starts to count as hanging, on the event loop's clock."""


class CordonPatcher(PreparationStep):
    """The step that cordons a node. The patch that uncordons it also adds to its history annotation."""

    asks = (PatchNode,)

    def set_up(self) -> None:
        self._owners: Mapping[str, Owner] = {}
        """The assignment of each node that must be cordoned."""
        self._lifted: dict[str, Owner] = {}
        """The assignments whose nodes must be schedulable again before they start."""
        self.late: dict[str, Change] = {}
        """By node, a success that was reported after the node had been uncordoned."""
        self._boundary = ErrorBoundary("the cordon of a node", self._term.environment, log)
        self._pods = find_feature(PodBaseline, self._earlier)
        self._queue: OrderedDict[str, None] = OrderedDict()
        """The nodes that are waiting to be reconciled, in order."""
        self._pending: dict[str, PendingPatch] = {}
        """By node, the patch that is in flight, oldest first."""
        self._failures: dict[str, PatchFailure] = {}
        self._window = _FIRST_WINDOW
        """How many patches may be in flight, apart from those that hang. It grows with each response."""
        self._awaits_hang = False
        """Whether a timer is running that starts more patches once those in flight count as hanging."""
        self._assigned = False
        """Whether `prepare` has been called. Until then, every cordon would appear to be orphaned."""

    async def inherit(self) -> None:
        """Queue a history line for each node's newest success, if the previous leader did not write it."""
        newest: dict[str, tuple[JobState, NodeEntry]] = {}
        for state in self._cache.states.values():
            async for entry in self._term.yielder.between(state.job.status.node_status or ()):
                _, known = newest.get(entry.node_name, (None, None))
                if entry.phase == SUCCESSFUL and (known is None or known.since < entry.since):
                    newest[entry.node_name] = state, entry
        for state, entry in newest.values():
            if not self._is_in_history(entry, state):
                self.succeeded_late(state, entry)

    def obstacles(self) -> Iterator[tuple[str, Obstacle]]:
        for node, failure in self._failures.items():
            if failure.tries >= _REPORT_AFTER_TRIES:
                yield node, Wait(WaitCode.PREPARING, f"not cordoned, so not started: {failure.reported}")
            if failure.rejected and node in self._owners:
                yield node, Rejected(failure.why)

    def errors(self) -> list[tuple[str, str]]:
        """Return each node whose last patch failed, with the error. A health probe calls this from another thread."""
        return [(node, failure.why) for node, failure in self._failures.copy().items()]

    def is_ready(self, node: str, owner: Owner) -> bool:
        """Return whether the cordon for this assignment has been applied."""
        return is_applied(self._cache.nodes.get(node), owner)

    def prepare(self, owners: Mapping[str, Owner]) -> None:
        """Cordon these nodes.

        If a node's patch was rejected while its job cannot be written either, the rejection is forgotten after one
        plan. Both failures probably have the same cause, so the node should not fail once that cause is gone.
        """
        for node, failure in self._failures.items():
            if failure.rejected and (state := self._cache.job_of(node)) and state.write.error:
                self._failures[node] = msgspec.structs.replace(failure, rejected=False)
        self._owners = owners
        self._lifted = {node: owner for node, owner in self._lifted.items() if owners.get(node) == owner}
        self._assigned = True
        self._queue.update(dict.fromkeys(owners))
        self._start_patches()

    def lift(self, name: str, owner: Owner) -> bool:
        """Make an assigned node schedulable again. Return whether no cordon of Beehive's own is left on it."""
        self._lifted[name] = owner
        self.touch(name)
        return name not in self._cache.nodes or not released_flag(self._cache.nodes[name])

    def release(self, assigned: Container[str]) -> None:
        """Uncordon the nodes that are not assigned, write the pending history lines, and retry the failed patches."""
        self._queue.update(dict.fromkeys(name for name in (*self._cache.cordoned, *self.late) if name not in assigned))
        self._queue.update(dict.fromkeys(self._failures))  # even if no patch is needed, so that the error is cleared
        self._start_patches()

    def touch(self, name: str) -> None:
        """Bring one node's cordon up to date after the Node has changed.

        If a patch is in flight, nothing happens now, because its response causes the same check.
        """
        if self._assigned and name not in self._pending:
            self._queue[name] = None
            self._start_patches()

    def _start_patches(self) -> None:
        """Start as many patches as the window allows. The rest follow as earlier ones finish or start to hang."""
        now = self._timer.now
        limit = self._limit(now)
        while self._queue and len(self._pending) < limit:
            name, _ = self._queue.popitem(last=False)
            if name in self._pending:
                continue
            if name not in self._failures or not self._timer.postpone_until(self._failures[name].at):
                self._try(name)
        if not self._pending:
            self._window = _FIRST_WINDOW
        elif self._queue and len(self._pending) < self._term.config.max_concurrent_cordons and not self._awaits_hang:
            # Only the window holds up the queue. If no response arrives, continue when the newest patch hangs.
            hangs_at = next(reversed(self._pending.values())).hangs_at
            self._awaits_hang = True
            self._term.requests.look_up(partial(anyio.sleep, hangs_at - now), self._continue_after_hang)

    async def _continue_after_hang(self, _: None) -> None:
        """Start more patches, because those that hang no longer count towards the window. That needs no reconcile."""
        self._awaits_hang = False
        self._start_patches()

    def _limit(self, now: float) -> int:
        """Return how many patches may be in flight now, including those that hang.

        Return 0 until half of the window is free, because patches that are started in batches cost less CPU.

        A patch hangs if it has had no response for `_HANG_SECONDS`. It then leaves the window, but still counts towards
        `max_concurrent_cordons`.
        """
        hanging = len(list(takewhile(lambda patch: patch.hangs_at <= now, self._pending.values())))
        window = min(self._window, self._term.config.max_concurrent_cordons - hanging)
        in_window = len(self._pending) - hanging
        return hanging + window if in_window <= window // 2 else 0

    def _try(self, name: str) -> None:
        """Patch one node. Treat an exception as a rejection for that node alone, so that other nodes continue."""
        with self._boundary.guarding(node=name) as guard:
            self._patch(name)
        if guard.incident:
            self._back_off(name, f"an internal error in the controller (incident {guard.incident})", rejected=True)
            self._timer.soon(self._failures[name].at)

    def _patch(self, name: str) -> None:
        """Start the patch that the node needs, if any: a cordon, an uncordon, or a history line for a late success."""
        node = self._cache.nodes.get(name)
        operations = self._cordon_patch(name, node) if node else ()
        # A late success gets a patch of its own, once the node needs no other.
        late = None if operations else self.late.get(name)
        if node is not None and late is not None:
            operations = late_history(node, late)
        if node is None or not operations:
            self._clear_failure(name)
            self.late.pop(name, None)
            return
        meta = node.metadata
        self._pending[name] = PendingPatch(meta.uid, meta.resource_version, late, self._timer.now + _HANG_SECONDS)
        request = PatchNode(name=name, uid=meta.uid, resource_version=meta.resource_version, operations=operations)
        self._term.requests.write(request, lambda answer: NodeWritten(term=self._term.number, node=name, answer=answer))

    def _cordon_patch(self, name: str, node: Node) -> Patch:
        """Return the patch that cordons or uncordons the node, with a rollout's record. It may be empty."""
        owner = self._owners.get(name)
        operations = patch_of(node, owner, self._success(node), self._pods.ready_pods(name, owner))
        if not operations:
            return released_flag(node) if name in self._lifted else ()
        return operations + record_patch(node, owner, self._cache.find_entry)

    def succeeded_late(self, state: JobState, entry: NodeEntry) -> None:
        """Queue a history line for a late success. It gets its own patch unless a pending uncordon includes it."""
        spec = state.job.spec
        if work_of(spec) is None:
            self.late[entry.node_name] = Change(entry.historic_version, _new_version(entry, state), spec.target)

    def _is_in_history(self, entry: NodeEntry, state: JobState) -> bool:
        """Return whether the node's history annotation needs no line for this success.

        That is so if the line exists, if another controller ran the upgrade, or if the Node was deleted or recreated.
        """
        node = self._cache.nodes.get(entry.node_name)
        if node is None or not entry.attempt or (node.metadata.creation_timestamp or "") > entry.since:
            return True
        lines = (node.metadata.annotations or {}).get(history_key(node, state.job.spec.target), "").split(";")
        return any(line.endswith(f"->{_new_version(entry, state)}") for line in lines)

    def _success(self, node: Node) -> Change | None:
        """Return the version change of the attempt in the node's cordon annotation, if that attempt succeeded."""
        cordon = cordon_of(node)
        state = self._cache.states.get(cordon.uid) if cordon else None
        entry = state.entry(node.metadata.name) if state else None
        if cordon is None or state is None or entry is None or work_of(state.job.spec):
            return None

        # The host has reported success, and the deletion of the job means that no verification will follow.
        unverified = state.deleting and entry.reason_code == codes.VERIFYING
        if not (entry.phase == SUCCESSFUL or unverified) or entry.attempt != cordon.attempt:
            return None
        target = state.job.spec.target
        old = entry.historic_version or cordon.from_version or codes.clean_version(running_version(node, target))
        return Change(old, _new_version(entry, state), target)

    def handle_response(self, name: str, response: WriteResult) -> None:
        """Handle the response to a Node patch."""
        sent = self._pending.pop(name, None)
        if sent is None:
            return
        self._window += 1
        match response:
            case Patched(object=Node() as node):
                self._clear_failure(name)
                self._cache.adopt_node(node)
                if sent.late is not None and self.late.get(name) == sent.late:
                    del self.late[name]
            case NotFound():
                self._clear_failure(name)
                self._cache.drop_node(name, sent.uid)
            case Conflict(object=Node() as node) if went_back(node, sent.version):
                self._back_off(name, RESTORED, rejected=False)
            case Conflict(object=Node() as node) if node.metadata.resource_version != sent.version:
                self._cache.adopt_node(node)
            case Rejected(reason=why) | Unreachable(reason=why):
                self._back_off(name, why, rejected=isinstance(response, Rejected))
            case _:
                self._back_off(name, "another client changed the Node", rejected=True)
        self.touch(name)

    def _clear_failure(self, name: str) -> None:
        """Clear the node's error and request a reconcile, since the job's status may show that error."""
        if self._failures.pop(name, None):
            self._timer.soon()

    def _back_off(self, name: str, why: str, rejected: bool) -> None:
        """Record a failed patch, and set the time of its next try.

        `rejected` says that the patch was refused, as opposed to getting no response. That fails the node only after
        its deadline.
        """
        former = self._failures.get(name)
        tries = former.tries + 1 if former else 1
        delays = doubling(self._term.config.initial_backoff, self._term.config.max_backoff)
        *_, delay = islice(delays, min(tries, _MAX_DOUBLINGS))
        # The reported error changes only if the number of tries is a power of two.
        reported = former.reported if former and tries.bit_count() > 1 else why
        owner = self._owners.get(name)
        is_overdue = owner is not None and self._cache.is_overdue(owner.uid, name, self._term.environment.now())
        self._failures[name] = PatchFailure(why, reported, tries, self._timer.now + delay, rejected and is_overdue)
        if self._failures[name].rejected or tries == _REPORT_AFTER_TRIES:
            self._timer.soon()
        if tries == 1:
            log.warning("patching Node %s failed and will be retried: %s", name, why)


def _new_version(entry: NodeEntry, state: JobState) -> str:
    return entry.current_version or state.job.spec.version_for(entry.node_name)

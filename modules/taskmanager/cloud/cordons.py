"""Patch Nodes to the cordon state that `plan/cordon.py` computes: concurrently, but one patch at a time per node."""

import logging
import math
from collections import OrderedDict
from collections.abc import Iterator
from itertools import takewhile

import msgspec

from beehive.api.node import HISTORY, Node, version_of
from beehive.api.nodeupgradejob import SUCCESSFUL, NodeEntry
from beehive.backoff import doubling
from beehive.environment import Environment
from beehive.error_boundary import ErrorBoundary
from beehive.messages.kubernetes import Conflict, NotFound, Patched, PatchNode, Rejected, Unreachable, WriteResult
from modules.taskmanager import codes
from modules.taskmanager.cloud.cache import ClusterCache
from modules.taskmanager.cloud.job_state import SET_BACK, JobState, went_back
from modules.taskmanager.cloud.plan.cordon import Change, Owner, Patch, cordon_of, late_history, patch_of, stands
from modules.taskmanager.cloud.plan.deadline import deadline
from modules.taskmanager.cloud.plan.entries import attempt_of
from modules.taskmanager.cloud.plan.hold import is_on_hold, needs_hold
from modules.taskmanager.cloud.requests import AsyncRequests
from modules.taskmanager.cloud.requeue import RequeueTimer
from modules.taskmanager.cloud.results import NodeWritten
from modules.taskmanager.config import CloudConfig

log = logging.getLogger(__name__)
_FIRST_WINDOW = 2
"""The number of concurrent patches after an idle period. Each response allows one more (slow start), because each patch
needs its own connection and the first node should not wait for dozens of TLS handshakes.
"""
_HANGS = 1.0
"""Seconds after which an unanswered patch no longer occupies the window. It still counts against the limit."""
_LASTING = 2
"""The number of failed tries after which the job's status reports a cordon failure."""


class Trouble(msgspec.Struct, frozen=True):
    """A failed Node patch and the time of its retry, on the event loop's clock."""

    why: str
    told: str
    """The error shown in the job's status. It is updated only on tries 1, 2, 4, 8 and so on, because the text may
    differ on every try.
    """
    tries: int
    at: float
    refused: bool
    """Whether the patch was rejected after the node's deadline, and the planner has yet to act on that."""


class UnderWay(msgspec.Struct, frozen=True):
    """A Node patch that awaits its response."""

    uid: str
    version: str
    """The resourceVersion from which the patch was computed."""
    late: Change | None
    """The late success that the patch adds to the history annotation, if any."""
    hangs_at: float
    """When the patch starts to count as hanging, on the event loop's clock."""


class CordonReconciler:
    """The reconciler of Node cordons and history annotations for one leader term."""

    def __init__(
        self,
        books: ClusterCache,
        background: AsyncRequests,
        alarm: RequeueTimer,
        config: CloudConfig,
        world: Environment,
    ) -> None:
        self.owners: dict[str, Owner] = {}
        """The stored InProgress entry of each node that has one."""
        self.late: dict[str, Change] = {}
        """By node, a success that was reported after the node had been uncordoned."""
        self.stood_at: dict[str, float] = {}
        """The wall-clock time at which each cordon made by this leader was applied, or infinity while it is pending."""
        self._world = world
        self._seam = ErrorBoundary("the cordon of a node", world, log)
        self._books = books
        self._background = background
        self._alarm = alarm
        self._config = config
        self._queue: OrderedDict[str, None] = OrderedDict()
        """The nodes that are waiting to be reconciled, in order."""
        self._under_way: dict[str, UnderWay] = {}
        self._trouble: dict[str, Trouble] = {}
        self._window = _FIRST_WINDOW
        self._assigned = False
        """Whether `owners` has been read from the jobs. Until then, every cordon would appear to be orphaned."""

    def take_refusals(self) -> dict[str, str]:
        """Return, by node, why its cordon was rejected.

        While the node's job cannot be written either, each rejection is returned only once, because the Node may well
        become writable together with the job.
        """
        found = {node: one for node, one in self._trouble.items() if one.refused and node in self.owners}
        for node, one in found.items():
            desk = self._books.desks.get(self.owners[node].uid)
            if desk is not None and desk.trouble:
                self._trouble[node] = msgspec.structs.replace(one, refused=False)
        return {node: one.why for node, one in found.items()}

    def held_up(self) -> dict[str, str]:
        """Return, by assigned node, why its cordon is still pending. Ignore a single failure."""
        lasting = ((node, one.told) for node, one in self._trouble.items() if one.tries >= _LASTING)
        return {node: why for node, why in lasting if self.stood_at.get(node) == math.inf}

    def troubles(self) -> list[tuple[str, str]]:
        """Return each node whose last patch failed, with the error. A health probe calls this from another thread."""
        return [(node, one.why) for node, one in self._trouble.copy().items()]

    def stands(self, node: str) -> bool:
        """Return whether the cordon for this node's InProgress entry has been applied."""
        owner = self.owners.get(node)
        return owner is not None and stands(self._books.nodes.get(node), owner)

    def assign(self) -> None:
        """Recompute from the stored statuses which job and attempt owns each node."""
        former, self._assigned = self.owners, True
        now = self._world.now()
        held = {uid for uid, desk in self._books.desks.items() if is_on_hold(desk.job) or needs_hold(desk.job, now)}
        self.owners = {
            entry.node_name: Owner(
                desk.job.metadata.name, desk.uid, attempt_of(entry, desk.job.status), entry.historic_version
            )
            for desk, entry in self._books.in_flight()
            if not desk.deleting
            if desk.uid not in held or self._is_cordoned_for(entry.node_name, desk.uid)
        }
        self.stood_at = {name: at for name, at in self.stood_at.items() if name in self.owners}
        for name, owner in self.owners.items():
            if former.get(name) != owner and not self.stands(name):
                self.stood_at[name] = math.inf

    def _is_cordoned_for(self, name: str, uid: str) -> bool:
        """Return whether the node is cordoned for this job.

        While KubeEdge's CRD is installed, a running Beehive job looks as if it needed a hold, but must keep its
        cordons.
        """
        node = self._books.nodes.get(name)
        cordon = cordon_of(node) if node else None
        return cordon is not None and cordon.uid == uid

    def mend(self) -> None:
        """Reconcile every node that has or needs a cordon, a history line or a retry."""
        self._queue.update(dict.fromkeys(self._concerned()))
        self._pump()

    def touch(self, name: str) -> None:
        """Reconcile one node after it has changed."""
        if self._assigned:
            self._queue[name] = None
            self._pump()

    def _pump(self) -> None:
        """Start as many patches as the window allows. The rest follow as earlier ones finish or start to hang."""
        now = self._alarm.now
        most = self._most(now)
        while self._queue and len(self._under_way) < most:
            name, _ = self._queue.popitem(last=False)
            trouble = self._trouble.get(name)
            if name in self._under_way:
                continue
            if trouble is not None and trouble.at > now:
                self._alarm.soon(trouble.at)
            else:
                self._try(name)
        if not self._under_way:
            self._window = _FIRST_WINDOW
        elif self._queue and len(self._under_way) < self._config.max_concurrent_cordons:
            self._alarm.soon(next(reversed(self._under_way.values())).hangs_at)

    def _most(self, now: float) -> int:
        """Return the limit on concurrent patches, or 0 until half the window is free, because batches cost less CPU."""
        hanging = len(list(takewhile(lambda one: one.hangs_at <= now, self._under_way.values())))
        window = min(self._window, self._config.max_concurrent_cordons - hanging)
        return hanging + window if len(self._under_way) - hanging <= window // 2 else 0

    def _concerned(self) -> Iterator[str]:
        yield from list(self.owners)
        yield from [name for name in self._books.ours if name not in self.owners]
        yield from [name for name in self.late if name not in self.owners and name not in self._books.ours]
        yield from list(self._trouble)  # even if no patch is needed any more, so that the error is cleared

    def _try(self, name: str) -> None:
        """Patch one node. Treat an exception as a rejection for that node alone, so that other nodes continue."""
        with self._seam.guarding(node=name) as guard:
            self._patch(name)
        if guard.incident:
            self._postpone(name, f"an error inside the controller (log mark {guard.incident})", refused=True)
            self._alarm.soon(self._trouble[name].at)

    def _patch(self, name: str) -> None:
        node = self._books.nodes.get(name)
        late = self.late.get(name)
        if self.stood_at.get(name) == math.inf and self.stands(name):
            self.stood_at[name] = self._world.now()
        operations: Patch = ()
        if node is not None:
            operations = patch_of(node, self.owners.get(name), self._success(node))
            if not operations and late is not None:
                operations = late_history(node, late)
            else:
                late = None
        if node is None or not operations:
            self._relieve(name)
            self.late.pop(name, None)
            return
        meta = node.metadata
        self._under_way[name] = UnderWay(meta.uid, meta.resource_version, late, self._alarm.now + _HANGS)
        request = PatchNode(name=name, uid=meta.uid, resource_version=meta.resource_version, operations=operations)
        term = self._background.term
        self._background.ask(request, lambda answer, _: NodeWritten(term=term, node=name, answer=answer))

    def succeeded_late(self, desk: JobState, entry: NodeEntry) -> None:
        """Queue a history line for a late success. It gets its own patch unless a pending uncordon includes it."""
        self.late[entry.node_name] = Change(entry.historic_version, entry.current_version or desk.job.spec.version)

    def is_told(self, entry: NodeEntry, desk: JobState) -> bool:
        """Return whether the node's history annotation needs no line for this success.

        That is so if the line exists, if another controller ran the upgrade, or if the Node was deleted or recreated.
        """
        node = self._books.nodes.get(entry.node_name)
        if node is None or not entry.attempt or (node.metadata.creation_timestamp or "") > entry.since:
            return True
        told = (node.metadata.annotations or {}).get(HISTORY, "").split(";")
        return any(one.endswith(f"->{entry.current_version or desk.job.spec.version}") for one in told)

    def _success(self, node: Node) -> Change | None:
        """Return the version change of the attempt in the node's cordon annotation, if that attempt succeeded."""
        held = cordon_of(node)
        desk = self._books.desks.get(held.uid) if held else None
        entry = desk.entry(node.metadata.name) if desk else None
        if held is None or desk is None or entry is None:
            return None
        if entry.phase != SUCCESSFUL or entry.attempt != held.attempt:
            return None
        old = entry.historic_version or held.from_version or codes.version_word(version_of(node))
        return Change(old, entry.current_version or desk.job.spec.version)

    def answered(self, name: str, answer: WriteResult) -> None:
        """Handle the response to a Node patch."""
        sent = self._under_way.pop(name, None)
        if sent is None:
            return
        self._window += 1
        match answer:
            case Patched(object=Node() as node):
                self._relieve(name)
                self._books.adopt_node(node)
                if sent.late is not None and self.late.get(name) == sent.late:
                    del self.late[name]
            case NotFound():
                self._relieve(name)
                self._books.drop_node(name, sent.uid)
            case Conflict(object=Node() as node) if went_back(node, sent.version):
                self._postpone(name, SET_BACK, refused=False)
            case Conflict(object=Node() as node) if node.metadata.resource_version != sent.version:
                self._books.adopt_node(node)
            case Rejected(reason=why) | Unreachable(reason=why):
                self._postpone(name, why, refused=isinstance(answer, Rejected))
            case _:
                self._postpone(name, "it was changed by somebody else", refused=True)
        self.touch(name)

    def _is_overdue(self, name: str) -> bool:
        owner = self.owners.get(name)
        desk = self._books.desks.get(owner.uid) if owner else None
        entry = desk.entry(name) if desk else None
        return desk is not None and entry is not None and deadline(entry, desk.job.spec) <= self._world.now()

    def _relieve(self, name: str) -> None:
        """Clear the node's error and request a reconcile, since the job's status may show that error."""
        if self._trouble.pop(name, None):
            self._alarm.soon()

    def _postpone(self, name: str, why: str, refused: bool) -> None:
        former = self._trouble.get(name)
        tries = former.tries + 1 if former else 1
        delays = doubling(self._config.initial_backoff, self._config.max_backoff)
        pause = next(delay for index, delay in enumerate(delays, 1) if index == min(tries, 16))
        told = former.told if former and tries.bit_count() > 1 else why
        self._trouble[name] = Trouble(why, told, tries, self._alarm.now + pause, refused and self._is_overdue(name))
        if self._trouble[name].refused or tries == _LASTING:
            self._alarm.soon()
        if tries == 1:
            log.warning("node %s cannot be patched for now: %s", name, why)

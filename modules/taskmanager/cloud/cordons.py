"""Brings the nodes in line with the rule of `cordon.py`: many patches at once, one at a time for each node."""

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
from beehive.messages.kubernetes import Away, Denied, Missing, Patched, PatchNode, Stale, WriteAnswer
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
"""Patches under way after a rest; each answer allows one more (slow start). Each needs a connection of its own, and the
first node is not to wait for dozens of TLS handshakes."""
_HANGS = 1.0
"""Seconds after which a patch keeps its place among `cordons_at_once`, and holds up no other."""
_LASTING = 2
"""Failed tries of a cordon from which on its job says so."""


class Trouble(msgspec.Struct, frozen=True):
    """A patch that does not stand, and when it is tried again (on the loop's clock)."""

    why: str
    told: str
    """What its job says: `why` of the second try, the fourth, the eighth… A text may change with each try."""
    tries: int
    at: float
    refused: bool
    """The API server said no when the node's time was over, and that still counts."""


class UnderWay(msgspec.Struct, frozen=True):
    """A patch that was not answered yet."""

    uid: str
    version: str
    """resourceVersion that it was decided on."""
    late: Change | None
    """The late success that it tells, if any."""
    hangs_at: float
    """On the loop's clock."""


class CordonReconciler:
    """The node patches of one term."""

    def __init__(
        self,
        books: ClusterCache,
        background: AsyncRequests,
        alarm: RequeueTimer,
        config: CloudConfig,
        world: Environment,
    ) -> None:
        self.owners: dict[str, Owner] = {}
        """Node -> the entry in flight that stands in a written status."""
        self.late: dict[str, Change] = {}
        """Node -> a success heard after its cordon was undone."""
        self.stood_at: dict[str, float] = {}
        """Node of `owners` that was ours to cordon -> when that stood, by the wall clock; infinite: not yet."""
        self._world = world
        self._seam = ErrorBoundary("the cordon of a node", world, log)
        self._books = books
        self._background = background
        self._alarm = alarm
        self._config = config
        self._queue: OrderedDict[str, None] = OrderedDict()
        """Nodes to be looked at, in order."""
        self._under_way: dict[str, UnderWay] = {}
        self._trouble: dict[str, Trouble] = {}
        self._window = _FIRST_WINDOW
        self._assigned = False
        """`owners` was read from the jobs; until then every cordon would look like nobody's."""

    def take_refusals(self) -> dict[str, str]:
        """Node -> why its cordon is refused, for the plan.

        While its job cannot be written either, each refusal is told once: when the job can, the node may well too.
        """
        found = {node: one for node, one in self._trouble.items() if one.refused and node in self.owners}
        for node, one in found.items():
            desk = self._books.desks.get(self.owners[node].uid)
            if desk is not None and desk.trouble:
                self._trouble[node] = msgspec.structs.replace(one, refused=False)
        return {node: one.why for node, one in found.items()}

    def held_up(self) -> dict[str, str]:
        """Marked node -> why its cordon does not stand, after more than a hiccup."""
        lasting = ((node, one.told) for node, one in self._trouble.items() if one.tries >= _LASTING)
        return {node: why for node, why in lasting if self.stood_at.get(node) == math.inf}

    def troubles(self) -> list[tuple[str, str]]:
        """The nodes whose last patch does not stand, each with why; asked by a probe, in a thread of its own."""
        return [(node, one.why) for node, one in self._trouble.copy().items()]

    def stands(self, node: str) -> bool:
        """The cordon for the entry in flight on this node was made."""
        owner = self.owners.get(node)
        return owner is not None and stands(self._books.nodes.get(node), owner)

    def assign(self) -> None:
        """Read from the written statuses again whose the nodes are."""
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
        """A running job of ours looks unseen while KubeEdge's CRD is installed, and must keep its cordons."""
        node = self._books.nodes.get(name)
        cordon = cordon_of(node) if node else None
        return cordon is not None and cordon.uid == uid

    def mend(self) -> None:
        """Look at every node that the rule concerns."""
        self._queue.update(dict.fromkeys(self._concerned()))
        self._pump()

    def touch(self, name: str) -> None:
        """Look at this node: it changed."""
        if self._assigned:
            self._queue[name] = None
            self._pump()

    def _pump(self) -> None:
        """Begin as many patches as may be under way; the others follow as those are answered, or hang."""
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
        elif self._queue and len(self._under_way) < self._config.cordons_at_once:
            self._alarm.soon(next(reversed(self._under_way.values())).hangs_at)

    def _most(self, now: float) -> int:
        """How many may be under way; no more until half of the window is free: together they cost less CPU."""
        hanging = len(list(takewhile(lambda one: one.hangs_at <= now, self._under_way.values())))
        window = min(self._window, self._config.cordons_at_once - hanging)
        return hanging + window if len(self._under_way) - hanging <= window // 2 else 0

    def _concerned(self) -> Iterator[str]:
        yield from list(self.owners)
        yield from [name for name in self._books.ours if name not in self.owners]
        yield from [name for name in self.late if name not in self.owners and name not in self._books.ours]
        yield from list(self._trouble)  # also where nothing is to be patched any more: that ends it

    def _try(self, name: str) -> None:
        """A bug that one node trips is that node's refusal (promise 11)."""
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
        """A late success gets its line of history in a patch of its own, unless the uncordon still takes it along."""
        self.late[entry.node_name] = Change(entry.historic_version, entry.current_version or desk.job.spec.version)

    def is_told(self, entry: NodeEntry, desk: JobState) -> bool:
        """Does the node's history tell this success, or can it not: not ours, or of a node that is no more?"""
        node = self._books.nodes.get(entry.node_name)
        if node is None or not entry.attempt or (node.metadata.creation_timestamp or "") > entry.since:
            return True
        told = (node.metadata.annotations or {}).get(HISTORY, "").split(";")
        return any(one.endswith(f"->{entry.current_version or desk.job.spec.version}") for one in told)

    def _success(self, node: Node) -> Change | None:
        """How the attempt ended that the node's annotation names, if it went well."""
        held = cordon_of(node)
        desk = self._books.desks.get(held.uid) if held else None
        entry = desk.entry(node.metadata.name) if desk else None
        if held is None or desk is None or entry is None:
            return None
        if entry.phase != SUCCESSFUL or entry.attempt != held.attempt:
            return None
        old = entry.historic_version or held.from_version or codes.version_word(version_of(node))
        return Change(old, entry.current_version or desk.job.spec.version)

    def answered(self, name: str, answer: WriteAnswer) -> None:
        """Take in what came of a patch."""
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
            case Missing():
                self._relieve(name)
                self._books.drop_node(name, sent.uid)
            case Stale(object=Node() as node) if went_back(node, sent.version):
                self._postpone(name, SET_BACK, refused=False)
            case Stale(object=Node() as node) if node.metadata.resource_version != sent.version:
                self._books.adopt_node(node)
            case Denied(reason=why) | Away(reason=why):
                self._postpone(name, why, refused=isinstance(answer, Denied))
            case _:
                self._postpone(name, "it was changed by somebody else", refused=True)
        self.touch(name)

    def _is_overdue(self, name: str) -> bool:
        owner = self.owners.get(name)
        desk = self._books.desks.get(owner.uid) if owner else None
        entry = desk.entry(name) if desk else None
        return desk is not None and entry is not None and deadline(entry, desk.job.spec) <= self._world.now()

    def _relieve(self, name: str) -> None:
        """Its trouble is over, which its job may have to say."""
        if self._trouble.pop(name, None):
            self._alarm.soon()

    def _postpone(self, name: str, why: str, refused: bool) -> None:
        former = self._trouble.get(name)
        tries = former.tries + 1 if former else 1
        delays = doubling(self._config.retry_first, self._config.retry_cap)
        pause = next(delay for index, delay in enumerate(delays, 1) if index == min(tries, 16))
        told = former.told if former and tries.bit_count() > 1 else why
        self._trouble[name] = Trouble(why, told, tries, self._alarm.now + pause, refused and self._is_overdue(name))
        if self._trouble[name].refused or tries == _LASTING:
            self._alarm.soon()
        if tries == 1:
            log.warning("node %s cannot be patched for now: %s", name, why)

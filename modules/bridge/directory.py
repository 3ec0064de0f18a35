"""Knows which hub has each node's session, and keeps it to one session per node. It does no I/O.

Hubs number their sessions independently, so each session gets an epoch for the whole fleet here. If two hubs have a
session for one node, the later one counts and the other is pinged. If that answers, the later one is pinged too,
because the hubs' clocks may differ. An agent never keeps two connections, so two answers prove that there are two
hosts. A session that does not answer is evicted. Commands that change the host wait for the outcome.
"""

import itertools
from collections.abc import Callable

from msgspec import Struct
from msgspec.structs import replace

from beehive.api.nodes.identities import Identities
from beehive.message import Event
from beehive.messages.fleet import InventoryReported, NodeOffline, SendToNode, Session, announcement_of
from beehive.messages.hubs import EvictSession, ProbeSession, SessionAlive
from beehive.messages.tasks import RollBackTask, StartTask

PROBE_TIMEOUT = 4.0
REMEMBERED = 120.0
"""Seconds for which a node stays a duplicate, as within one hub."""


class _Place(Struct, gc=False):
    """A session on a hub."""

    hub: str
    epoch: int
    """The hub's own epoch."""
    flagged: bool
    """Whether the hub itself has seen two hosts."""
    is_contested: bool
    """Whether the hub itself may have an earlier box of this name."""
    session: Session
    """The session as the leader's modules see it. It gets the fleet's epoch when it becomes the current one."""


class _Contest(Struct):
    """A session that has been replaced from another hub, until it is known which of the two is alive."""

    rival: _Place
    """The session that has been replaced."""
    held: list[SendToNode]
    """The commands that wait for the outcome."""
    probed: _Place
    """The session that was pinged last, which is either the rival or the current one."""
    probe: int = 0
    """The number of that ping."""
    deadline: float = 0.0


class Directory:
    """The sessions of all hubs. `send` takes a hub and a command for it, and `publish` an event for the local bus."""

    def __init__(
        self,
        new_epoch: Callable[[], int],
        clock: Callable[[], float],
        publish: Callable[[Event], None],
        send: Callable[[str, SendToNode | ProbeSession | EvictSession], None],
    ) -> None:
        self._new_epoch = new_epoch
        self._clock = clock
        self._publish = publish
        self._send = send
        self.identities = Identities()
        self._places: dict[str, _Place] = {}
        """The current session of each node."""
        self._contests: dict[str, _Contest] = {}
        """By node that has sessions on two hubs, the check of which of them is alive."""
        self._duplicates: dict[str, float] = {}
        """By node whose identity two hosts have used, the time until which it counts as a duplicate."""
        self._probes = itertools.count(1)
        self._features: dict[tuple[str, ...], tuple[str, ...]] = {}
        """One copy of each list of features, which all sessions share."""

    def __len__(self) -> int:
        return len(self._places)

    def sessions(self) -> tuple[Session, ...]:
        """Return the session of each connected node."""
        return tuple([place.session for place in self._places.values()])

    def epoch_of(self, hub: str, node: str, epoch: int) -> int:
        """Return the fleet's epoch for a hub's session, or 0 if that is not the node's current session."""
        place = self._places.get(node)
        return place.session.epoch if place and place.epoch == epoch and place.hub == hub else 0

    def route(self, command: SendToNode) -> None:
        """Send a command to the node's hub. Without a session, drop it; the next session gets it again.

        A command that changes the host is also dropped if the node is a duplicate, and waits while that is being
        checked.
        """
        node = command.node
        if isinstance(command.body, StartTask | RollBackTask):
            if node in self._duplicates:
                return
            if contest := self._contests.get(node):
                contest.held.append(command)
                return
        if place := self._places.get(node):
            self._send(place.hub, command)

    # ---- what the hubs report ---------------------------------------------------------------------------------------

    def online(self, hub: str, session: Session, *, announce: bool = True) -> None:
        """Record a hub's new session, or a change of the flags of one that is known.

        A new session from the hub that has the current one simply replaces it, because that hub checks for duplicates
        itself. A session from another hub starts a contest between the two. A contest that is running starts again, and
        keeps its held commands.
        """
        node = session.node
        if known := self._find(hub, node, session.epoch):
            known.flagged = session.duplicate
            known.is_contested = session.is_contested
            self._refresh(node)
            return
        if self.identities.has_ended(node, session.identity):
            self._send(
                hub, EvictSession(node=node, epoch=session.epoch, current_identity=self.identities.current(node))
            )
            return

        features = self._features.setdefault(session.features, session.features)
        place = _Place(hub, session.epoch, session.duplicate, session.is_contested, replace(session, features=features))
        previous = self._places.get(node)
        contest = self._contests.get(node)
        rival = contest.rival if contest else None

        # Another hub has a session for this node. The later session becomes current, and the other becomes the rival
        # that is pinged. There is only one rival at a time, so an earlier one is evicted.
        if previous and previous.hub != hub:
            if rival:
                self._send(rival.hub, EvictSession(node=node, epoch=rival.epoch))
            if session.since >= previous.session.since:
                rival = previous
            else:
                rival = place
                place = previous

        # Now `place` is the session that must be current, and `rival` is the one to ping, if any.
        if rival:
            held = contest.held if contest else []
            contest = self._contests[node] = _Contest(rival, held, probed=rival)
            self._probe(contest, rival)
        if place is not previous:
            self._install(place, announce=announce)

    def offline(self, hub: str, node: str, epoch: int, *, announce: bool = True) -> None:
        """Record the end of a hub's session.

        If the node had sessions on two hubs, the remaining one becomes current and gets the commands that were held
        back.
        """
        place = self._find(hub, node, epoch)
        if place is None:
            return
        contest = self._contests.pop(node, None)
        if contest is None:
            del self._places[node]
            if announce:
                self._publish(NodeOffline(node=node, epoch=place.session.epoch))
            return
        if place is contest.rival:
            self._refresh(node)
        else:
            self._install(contest.rival, announce=announce)
        for command in contest.held:
            self.route(command)

    def inventory(self, hub: str, event: InventoryReported) -> None:
        """Keep a session's inventory, and announce it if that is the node's current session."""
        if place := self._find(hub, event.node, event.epoch):
            place.session = replace(place.session, inventory=event.inventory)
            if place is self._places[event.node]:
                self._publish(replace(event, epoch=place.session.epoch))

    def alive(self, hub: str, event: SessionAlive) -> None:
        """Handle the answer to a ping.

        The replaced session is pinged first. If it answers, the current one is pinged. If that answers too, there are
        two hosts, so the node is marked as a duplicate and the replaced session is evicted.
        """
        node = event.node
        contest = self._contests.get(event.node)
        if contest is None:
            return
        is_from_probed = contest.probed.hub == hub and contest.probed.epoch == event.epoch
        if not is_from_probed or contest.probe != event.probe:
            return
        if contest.probed is contest.rival:
            self._probe(contest, self._places[node])
            return
        del self._contests[node]
        self._duplicates[node] = self._clock() + REMEMBERED
        self._send(contest.rival.hub, EvictSession(node=node, epoch=contest.rival.epoch, duplicate=True))
        self._refresh(node)

    def drop_hub(self, hub: str) -> list[str]:
        """Remove a hub's sessions without announcing that. Return the nodes that have no session now."""
        rivals = [contest.rival for contest in self._contests.values()]
        places = [place for place in (*rivals, *self._places.values()) if place.hub == hub]
        for place in places:
            self.offline(hub, place.session.node, place.epoch, announce=False)
        return [place.session.node for place in places if place.session.node not in self._places]

    def expire(self) -> None:
        """Evict the sessions that have not answered their probe, and forget the duplicates that have not recurred."""
        now = self._clock()
        unanswered = [(node, contest.probed) for node, contest in self._contests.items() if contest.deadline <= now]
        for node, place in unanswered:
            self._send(place.hub, EvictSession(node=node, epoch=place.epoch))
            self.offline(place.hub, node, place.epoch)
        for node in [node for node, until in self._duplicates.items() if until <= now]:
            del self._duplicates[node]
            self._refresh(node)

    # ---- internals --------------------------------------------------------------------------------------------------

    def _find(self, hub: str, node: str, epoch: int) -> _Place | None:
        """Return a hub's session if it is the node's current one or its rival, and otherwise None."""
        contest = self._contests.get(node)
        for place in (self._places.get(node), contest.rival if contest else None):
            if place and place.epoch == epoch and place.hub == hub:
                return place
        return None

    def _install(self, place: _Place, *, announce: bool) -> None:
        """Make a session the node's current one, under a new epoch."""
        node = place.session.node
        session = place.session = replace(self._with_flags(place), epoch=self._new_epoch())
        self._places[node] = place
        self._end_earlier_boxes(place, tell_hub=announce)
        if announce:
            self._publish(announcement_of(session))
            if session.inventory:
                self._publish(InventoryReported(node=node, epoch=session.epoch, inventory=session.inventory))

    def _refresh(self, node: str) -> None:
        """Announce the node's session again if its flags have changed."""
        place = self._places.get(node)
        if place and (session := self._with_flags(place)) != place.session:
            place.session = session
            self._end_earlier_boxes(place, tell_hub=True)
            self._publish(announcement_of(session))

    def _with_flags(self, place: _Place) -> Session:
        node = place.session.node
        duplicate = place.flagged or node in self._duplicates
        is_suspected = duplicate or place.is_contested or node in self._contests
        is_contested = is_suspected and self.identities.is_later(node, place.session.identity)
        return replace(place.session, duplicate=duplicate, is_contested=is_contested)

    def _end_earlier_boxes(self, place: _Place, *, tell_hub: bool) -> None:
        """The hub must know the current identity too, or a replaced box could displace the session there."""
        session = place.session
        self.identities.connected(session.node, session.identity, is_contested=session.is_contested)
        if tell_hub and (current := self.identities.current(session.node)):
            self._send(place.hub, EvictSession(node=session.node, epoch=0, current_identity=current))

    def _probe(self, contest: _Contest, place: _Place) -> None:
        contest.probed = place
        contest.probe = next(self._probes)
        contest.deadline = self._clock() + PROBE_TIMEOUT
        self._send(place.hub, ProbeSession(node=place.session.node, epoch=place.epoch, probe=contest.probe))

"""The directory keeps one session per node across hubs, and the roster knows which hubs to wait for."""

import itertools

from hypothesis import given
from hypothesis import strategies as st

from beehive.api.nodes.identities import Identity
from beehive.messages.fleet import InventoryReported, NodeOffline, NodeOnline, SendToNode, Session
from beehive.messages.hubs import EvictSession, ProbeSession, SessionAlive
from modules.bridge.directory import PROBE_TIMEOUT, REMEMBERED, Directory
from modules.bridge.roster import FORGET_AFTER, Roster
from tests.support.hub.loopback import TASK

START = SendToNode(node="n", body=TASK)


class Hubs:
    """Hubs that answer the probes of the sessions in `alive`, and close the evicted ones."""

    def __init__(self, *alive):
        self.alive, self.now, self.events, self.queue, self.sent = set(alive), 0.0, [], [], []
        self.directory = Directory(
            itertools.count(1).__next__, lambda: self.now, self.events.append, lambda *one: self.queue.append(one)
        )

    def settle(self):
        for _ in range(3):
            while self.queue:
                hub, command = self.queue.pop(0)
                self.sent.append((hub, command))
                if isinstance(command, ProbeSession) and (hub, command.epoch) in self.alive:
                    self.directory.alive(hub, SessionAlive(node="n", epoch=command.epoch, probe=command.probe))
            self.now += PROBE_TIMEOUT
            self.directory.expire()


@given(st.permutations([1.0, 2.0]), st.sampled_from("ab"))
def test_the_live_session_wins_whatever_the_clocks_say(times, live):
    hubs = Hubs((live, 7))
    for hub, since in zip("ab", times, strict=True):
        hubs.directory.online(hub, Session("n", 7, since, inventory=hub))
    hubs.directory.route(START)
    assert all(isinstance(command, ProbeSession) for _, command in hubs.queue)
    hubs.settle()
    (session,) = hubs.directory.sessions()
    assert (session.inventory, session.duplicate) == (live, False)
    assert hubs.events[-1] == InventoryReported(node="n", epoch=session.epoch, inventory=live)
    assert [hub for hub, command in hubs.sent if command == START] == [live]
    assert [hub for hub, command in hubs.sent if isinstance(command, EvictSession)] == list({"a", "b"} - {live})
    assert [hub for hub in "ab" if hubs.directory.epoch_of(hub, "n", 7)] == [live]
    assert not any(isinstance(event, NodeOffline) for event in hubs.events)


def test_duplicate_is_remembered_on_any_hub_for_a_while():
    hubs = Hubs(("a", 1), ("b", 1))
    hubs.directory.online("a", Session("n", 1, 1.0))
    hubs.directory.online("b", Session("n", 1, 2.0))
    hubs.directory.route(START)
    hubs.settle()
    assert hubs.sent[-1] == ("a", EvictSession(node="n", epoch=1, duplicate=True))
    hubs.directory.offline("b", "n", 1)
    hubs.directory.online("c", Session("n", 1, 3.0))
    hubs.directory.route(START)
    assert (hubs.events[-1].duplicate, hubs.queue) == (True, [])
    hubs.now += REMEMBERED
    hubs.directory.expire()
    assert hubs.events[-1] == NodeOnline(node="n", epoch=hubs.events[-2].epoch)


@given(st.permutations([1.0, 2.0]), st.sampled_from([("old",), ("new",), ("old", "new")]))
def test_later_box_ends_the_earlier_one_only_if_it_alone_answers(times, live):
    hubs = Hubs(*((hub, 7) for hub in live))
    for hub, since, identity in zip(("old", "new"), times, (10, 20), strict=True):
        hubs.directory.online(hub, Session("n", 7, since, identity=Identity(identity)))
    assert hubs.directory.identities.current("n") == 10

    hubs.settle()

    current = 20 if live == ("new",) else 10
    assert hubs.directory.identities.current("n") == current
    assert max(event.identity.since for event in hubs.events if not event.is_contested) == current


def test_answer_from_before_the_newest_session_proves_nothing():
    hubs = Hubs(("b", 2))
    hubs.directory.online("a", Session("n", 1, 1.0))
    hubs.directory.online("b", Session("n", 1, 2.0))
    _, early = hubs.queue.pop()
    hubs.directory.online("b", Session("n", 2, 3.0))
    hubs.directory.alive("a", SessionAlive(node="n", epoch=1, probe=early.probe))
    hubs.settle()
    assert not hubs.directory.sessions()[0].duplicate


def test_lost_hub_leaves_its_rival_in_place_and_names_its_other_nodes():
    hubs = Hubs()
    for hub, node, since in (("a", "n", 1.0), ("b", "n", 2.0), ("b", "m", 2.0)):
        hubs.directory.online(hub, Session(node, 1, since))
    hubs.directory.route(START)
    assert hubs.directory.drop_hub("b") == ["m"]
    assert hubs.queue[-1] == ("a", START)


def test_hub_is_waited_for_until_it_or_all_its_nodes_return_or_time_is_up():
    roster = Roster()
    roster.linked("a", ("a", "b", "c"))
    roster.linked("b", ())
    roster.lost("a", ("n", "m"))
    roster.found("n")
    assert set(roster.missing) == {"a", "c"}
    roster.found("m")
    assert (roster.wait(FORGET_AFTER - 1), roster.wait(1)) == ([], ["c"])
    roster.linked("d", ("a", "b", "c"))
    assert roster.missing == {}

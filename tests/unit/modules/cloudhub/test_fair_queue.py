"""The hub's connection queue is fair between source addresses."""

from collections import Counter

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from modules.cloudhub.ports.fair_queue import Capacity, FairQueue, origin

CAPACITY = Capacity(places=3, places_each=2, queue=8, queue_each=4)
STEPS = st.lists(st.sampled_from(["a", "b", "c", "next", "leave"]), max_size=60)


@settings(max_examples=100)
@given(STEPS)
def test_queue_invariants(steps: list[str]) -> None:
    line: FairQueue[int] = FairQueue(CAPACITY)
    waiting: dict[str, list[int]] = {"a": [], "b": [], "c": []}
    served: list[str] = []
    for number, step in enumerate(steps):
        if step in waiting:
            room = len(line) < CAPACITY.queue and len(waiting[step]) < CAPACITY.queue_each
            waiting[step].append(number)
            out = line.arrive(step, number)
            assert (out is None) is room
            if out is not None:
                (loser,) = (queue for queue in waiting.values() if queue[-1:] == [out])
                assert len(loser) == max(map(len, waiting.values()))
                loser.pop()
        elif step == "leave" and served:
            line.left(served.pop(0))
        elif step == "next":
            first = line.next()
            may = [one for one, queue in waiting.items() if queue and served.count(one) < CAPACITY.places_each]
            assert (first is None) == (not may or len(served) >= CAPACITY.places)
            if first is not None:
                assert waiting[first[0]].pop(0) == first[1]
                served.append(first[0])
        assert line.served == len(served) <= CAPACITY.places
        assert max(Counter(served).values(), default=0) <= CAPACITY.places_each
        assert len(line) == sum(map(len, waiting.values()))


def test_addresses_take_turns() -> None:
    line: FairQueue[int] = FairQueue(Capacity(places=100, places_each=100))
    for number in range(3):
        line.arrive("a", number)
    line.arrive("b", 3)
    assert [first and first[0] for first in (line.next(), line.next(), line.next(), line.next())] == [
        "a",
        "b",
        "a",
        "a",
    ]
    assert line.next() is None


def test_address_at_its_limit_does_not_block_others() -> None:
    line: FairQueue[int] = FairQueue(Capacity(places=10, places_each=1))
    for address in ("a", "a", "b"):
        line.arrive(address, 0)
    assert line.next() == ("a", 0)
    assert line.next() == ("b", 0)
    assert line.next() is None
    line.left("a")
    assert line.next() == ("a", 0)


def test_clear_returns_the_waiting_items() -> None:
    line: FairQueue[int] = FairQueue(CAPACITY)
    line.arrive("a", 1)
    line.arrive("b", 2)
    assert list(line.clear()) == [1, 2]
    assert (len(line), line.next()) == (0, None)


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ("2001:db8:1:2::1", "2001:db8:1:2:ffff::9"),
        ("fe80::1%eth0", "fe80::2%eth1"),
        ("::ffff:192.0.2.1", "192.0.2.1"),
    ],
)
def test_addresses_of_one_host_share_a_key(one: str, other: str) -> None:
    assert origin(one) == origin(other)


@pytest.mark.parametrize(
    ("one", "other"),
    [("2001:db8:1:2::1", "2001:db8:1:3::1"), ("192.0.2.1", "192.0.2.2"), ("::ffff:192.0.2.1", "::ffff:192.0.2.2")],
)
def test_addresses_of_different_hosts_have_different_keys(one: str, other: str) -> None:
    assert origin(one) != origin(other)


def test_full_queue_still_admits_a_new_address() -> None:
    line: FairQueue[int] = FairQueue(Capacity(256, 64))
    for number in range(5000):
        line.arrive("ab"[number % 2], number)
        line.next()
    line.arrive("c", -1)
    assert line.next() == ("c", -1)


def test_tie_favours_an_item_that_can_be_served_at_once() -> None:
    line: FairQueue[int] = FairQueue(Capacity(3, 1, queue=2))
    for number, address in enumerate("aabb"):
        line.arrive(address, number)
        line.next()
    assert line.arrive("c", 4) == 1
    assert line.next() == ("c", 4)
    assert line.arrive("d", 5) is None
    assert line.arrive("e", 6) == 6, "among equals who came first stays"

"""Decide from the heartbeats that arrive at a member whether all of its links work. No I/O is performed.

Each peer sends a heartbeat on each of two streams at a fixed interval. etcd adds their sizes to one counter, which does
not name the peer. Its gauge of active peers does, but stays at 1 for a frozen link and can stay at 0 for a healed one.
"""

import math
from collections.abc import Collection, Mapping

from msgspec import Struct

from modules.etcdmanager.probe.snapshot import Links, version_numbers

_LATE = 1.0
"""Seconds by which a window is shortened before a heartbeat counts as missed."""
_EARLY = 0.1
"""Seconds by which a window is lengthened before all heartbeats count as arrived."""
_MAX_SAMPLES = 200
_HOLDS_FOR = 12.0
"""Seconds for which a result stands in for none. While all windows are short, only some readings are conclusive."""


class Link(Struct, frozen=True):
    """What one peer adds to the counter: `size` bytes every `interval` seconds."""

    size: int
    interval: float


class Sample(Struct, frozen=True):
    """One reading of the counter, which was taken between the monotonic times `asked` and `answered`."""

    asked: float
    answered: float
    received: float


def heartbeat_size(sender: str, receiver: str) -> int:
    """Return the bytes that a link counts in each interval, given the versions of etcd at its ends.

    One stream counts the receiver's own encoding of a heartbeat, and the other also the fields that the sender adds.
    """
    sends = version_numbers(sender)
    receives = version_numbers(receiver)
    if receives < (3, 6):
        return 60
    if receives < (3, 7):
        return 52 if sends < (3, 6) else 40
    return 22 if sends < (3, 7) else 4


class HeartbeatCounter:
    """The readings of one member since it last restarted, or its peers or its gauge last changed."""

    def __init__(self) -> None:
        self._samples: list[Sample] = []
        self._conditions: object = None
        """The peers and the gauge's active peers at the time of these samples."""
        self._result = False
        """The last conclusive result, which says whether all heartbeats arrived."""
        self._result_until = -math.inf
        """The monotonic time until which that result is returned in place of an inconclusive one."""

    def count(self, sample: Sample, peers: Mapping[int, Link], active: frozenset[int]) -> Links:
        """Add a sample of the received bytes, and return whether the heartbeats of all `peers` arrive.

        The shortest window of samples that is conclusive decides. `active` holds the peers that etcd's gauge shows as
        connected. Counting starts again when it or `peers` changes.
        """
        has_restarted = bool(self._samples) and sample.received < self._samples[-1].received
        if has_restarted or self._conditions != (peers, active):
            self._samples = []
            self._conditions = (peers, active)
            self._result_until = -math.inf
        complete = self._first_conclusive_result(sample, peers)
        self._samples = [*self._samples[-_MAX_SAMPLES:], sample]
        if complete is not None:
            self._result = complete
            self._result_until = sample.asked + _HOLDS_FOR
        elif sample.asked < self._result_until:
            complete = self._result
        return Links(frozenset(peers), complete)

    def _first_conclusive_result(self, sample: Sample, peers: Mapping[int, Link]) -> bool | None:
        """Compare the sample with ever older ones, until that shows whether all heartbeats have arrived."""
        if not peers:
            return True
        for earlier in reversed(self._samples):
            result = _all_arrived(earlier, sample, peers.values())
            if result is not None:
                return result
        return None


def _all_arrived(first: Sample, last: Sample, links: Collection[Link]) -> bool | None:
    """Return whether the bytes received between two samples show heartbeats on all links, or None if undecided.

    The counter is a sum over all links, so it is compared with two bounds. Fewer bytes than working links must have
    sent prove that one is down. More bytes than could have arrived without the smallest contribution prove that all
    work. A number between the two needs a longer window.
    """
    arrived = last.received - first.received
    # Each sample was taken at some moment during its request, so only the limits of the window's length are known.
    shortest = last.asked - first.answered - _LATE
    longest = last.answered - first.asked + _EARLY

    least_from_all_links = sum(link.size * math.floor(shortest / link.interval) for link in links)
    if arrived < least_from_all_links:
        return False

    most_from_each_link = [link.size * math.ceil(longest / link.interval) for link in links]
    most_with_one_link_down = sum(most_from_each_link) - min(most_from_each_link)
    if arrived > most_with_one_link_down:
        return True
    return None

"""Judge the Nodes that have not stayed Ready in a soak.

A Node is also not Ready while its host is off, boots, has no link or is changed by another job. That is evidence
against the release only if the host's agent answers that none of these has happened lately.

A lapse is a time during the soak in which a Node is not Ready, whether or not it has become Ready again.
"""

from collections.abc import Callable, Iterable
from enum import Enum, auto
from itertools import islice
from typing import NamedTuple

from beehive.api.health import ANSWER_INTERVAL
from beehive.api.inventory import Health
from beehive.api.node import Node, is_ready, ready_changed_at
from beehive.api.skew import is_control_plane
from beehive.environment import parse_time

_CLOCK_SKEW = 30.0
"""Seconds by which a node's clock may be ahead, without its return from the upgrade looking like a later one."""
_SETTLING = 300.0
"""Seconds that a Node has to become Ready after a boot, a change, a planned restart or a lost link."""
_SAME_TIME = 60.0
_COMPARED = 50


class SoakingHost(NamedTuple):
    """What a rollout or a reboot policy knows about a host that it has changed."""

    node: Node
    health: Health | None
    is_ready: bool
    can_answer: bool
    """Whether `health` is from the agent's current session."""
    is_soaking: bool
    """Whether the host is up, and nobody has stopped the target."""
    changed_at: str | None


class Lapse(Enum):
    """A lapse that nothing has explained."""

    CERTAIN = auto()
    """Nothing but the release is to blame."""
    SUSPECTED = auto()
    """The agent must be asked."""


def find_lapse(seen: SoakingHost, start: str, now: float, unchanged: Callable[[], Iterable[Node]]) -> Lapse | None:
    """Judge a Node whose soak began at `start`. One that has become Ready since reveals a lapse that no leader saw.

    `unchanged` returns the Nodes whose hosts are up and lack the change. Only a control plane can cause their lapse.
    """
    health = seen.health
    if seen.is_ready and ready_changed_at(seen.node) <= start:
        return None
    changed_at = parse_time(ready_changed_at(seen.node))
    if seen.is_ready and not parse_time(start) + _CLOCK_SKEW < changed_at <= now:
        return None
    if health is None or not health.host:  # An agent older than 0.6.0 cannot explain it.
        return Lapse.CERTAIN
    if not seen.is_soaking:
        return None
    if health.owes_counts:
        return Lapse.SUSPECTED
    if seen.is_ready and health.counts and health.counts.has_wrong_clock:  # The kubelet has dated the change.
        return None
    if not _has_answered(seen, changed_at, now):
        return Lapse.SUSPECTED
    if _blames_release(seen, changed_at):
        return Lapse.CERTAIN if is_control_plane(seen.node) or not _is_shared(seen.node, unchanged()) else None
    return None if seen.is_ready else Lapse.SUSPECTED  # The answer excuses the Node only for now.


def _is_shared(node: Node, unchanged: Iterable[Node]) -> bool:
    """Return whether most of these Nodes, which lack the change, have had the same lapse, as after an outage."""
    changed_at = parse_time(ready_changed_at(node))
    offsets = [(other, parse_time(ready_changed_at(other)) - changed_at) for other in islice(unchanged, _COMPARED)]
    # A Node that has been not Ready for long says nothing, and one that has not returned yet has the same lapse.
    earliest = -_SETTLING if is_ready(node) else -_SAME_TIME
    alike = [
        abs(offset) <= _SAME_TIME or not is_ready(other)
        for other, offset in offsets
        if is_ready(other) or offset >= earliest
    ]
    return 2 * sum(alike) > len(alike)


def _has_answered(seen: SoakingHost, changed_at: float, now: float) -> bool:
    """Return whether the agent's latest answer is recent enough to judge the lapse.

    An answer is dated by `asked_at`, the time at which the cloud sent the request for it. For a Node that is Ready
    again, that must be after it became Ready. A Node that is still not Ready is asked about in every `ANSWER_INTERVAL`,
    and needs a recent answer.
    """
    assert seen.health
    needed_from = changed_at
    if not seen.is_ready:
        # A request from the last interval always counts, and one from before the last two never does. One in between
        # counts if it was sent after the Node stopped being Ready.
        needed_from = max(min(changed_at, now - ANSWER_INTERVAL), now - 2 * ANSWER_INTERVAL)
    return seen.can_answer and seen.health.asked_at >= needed_from


def _blames_release(seen: SoakingHost, changed_at: float) -> bool:
    """Return whether the agent's answer leaves the release as the only cause of the lapse.

    The answer says since when the host has been steady, which means without a boot, a change, a planned restart or a
    lost link. The release is to blame if nothing has happened since the upgrade, or if the Node was still not Ready
    `_SETTLING` seconds after the last such event.
    """
    assert seen.health
    steady_since: float = seen.health.steady_since
    if seen.changed_at and steady_since <= parse_time(seen.changed_at) + _CLOCK_SKEW:
        # The upgrade excuses nothing, but the host may have returned during it.
        back_for = seen.health.counts.back_for if seen.health.counts else None
        if back_for is None:
            return True
        steady_since = seen.health.asked_at - back_for

    # The lapse has lasted until the Node became Ready again, or else at least until the agent was asked.
    not_ready_until = changed_at if seen.is_ready else seen.health.asked_at
    return not_ready_until - steady_since >= _SETTLING

"""Measure for how long each host has soaked. Time in which it is away or its service is stopped does not count.

A host gets a clock in the status at its first interruption. The clock holds the `seconds` that the host had soaked
until its last interruption, and the time `since` when it soaks again. A stopped clock has no `since`.
"""

import math
import zlib
from collections.abc import Mapping
from typing import NamedTuple

from msgspec.structs import replace

from beehive.api.noderollout import NodeSoak, StageStatus
from beehive.environment import rfc3339
from modules.rollout.plan.classify import Snapshot
from modules.rollout.plan.jobs import seconds
from modules.rollout.plan.observe import ObservedNode
from modules.rollout.plan.presence import Presence, find_departure

_MAX_TIMED = 500
"""About how many hosts of a stage are timed. In a larger stage they are a sample, so that the status stays small."""
_MIN_STRETCH = 3600
"""Seconds for which a host that keeps falling silent must stay, for that time to count. Otherwise a release that cuts
the network soon after each boot would soak a little with every boot."""


class SoakProgress(NamedTuple):
    """How far the hosts of a stage have soaked."""

    clocks: tuple[NodeSoak, ...] | None
    """The value for `StageStatus.soaks`."""
    end: float
    """When enough hosts will have soaked in full. It is infinite while too many are away."""
    delayed: dict[str, float]
    """By host that has yet to make up for an interruption, when it will have."""


def measure(snapshot: Snapshot, row: StageStatus, starts: Mapping[str, str], length: int, spare: int) -> SoakProgress:
    """Return the progress of a soak of `length` seconds. Up to `spare` hosts need not complete it.

    `starts` says when each host began to soak. A host that joined late does not prolong the soak, but at least one
    host must soak for the full length.

    Three times decide when the soak ends:

    * `common_end` is when it ends if no host is interrupted: `length` seconds after the first host began.
    * `ends` has that time for each host, postponed if the host must make up for an interruption.
    * `first_full` is when the first host will have soaked for the full length, counted from its own start.

    The soak ends when all but the excused hosts have reached their end, and not before `first_full`.
    """
    now = snapshot.observed.now
    common_end = seconds(min(starts.values())) + length
    if not length:
        return SoakProgress(None, common_end, {})

    # In a large stage, time only one host in `stride`. The hash of the name selects the same hosts in every pass.
    stride = 2 ** max(0, math.ceil(math.log2(len(starts) / _MAX_TIMED)))
    timed = [name for name in starts if stride == 1 or zlib.crc32(name.encode()) % stride == 0] or list(starts)

    # Advance the clocks, and find the end of each timed host.
    stored = {clock.name: clock for clock in row.soaks or ()}
    clocks = []
    ends = {}
    uninterrupted_starts = []
    for name in timed:
        seen = snapshot.nodes[name]
        # A host that has never been interrupted needs no clock in the status.
        if name not in stored and is_soaking(seen):
            ends[name] = common_end
            uninterrupted_starts.append(starts[name])
            continue
        clock = advance(stored.get(name) or NodeSoak(name=name, since=starts[name]), seen, now)
        clocks.append(clock)
        ends[name] = max(common_end, find_end(clock, length))

    # The first host to soak in full either has a clock, or is the earliest of those without an interruption.
    first_full = min((ends[clock.name] for clock in clocks), default=math.inf)
    if uninterrupted_starts:
        first_full = min(first_full, seconds(min(uninterrupted_starts)) + length)

    # Scale `spare` to the sample: if a quarter of the hosts are timed, a quarter as many are excused. One host always
    # remains. Without the `excused` latest ends, the latest remaining one is the end of the soak.
    excused = min(len(timed) - 1, max(0, spare) * len(timed) // len(starts))
    end = max(first_full, sorted(ends.values())[-1 - excused])
    return SoakProgress(tuple(clocks) or None, end, {name: at for name, at in ends.items() if at > max(now, end)})


def is_soaking(seen: ObservedNode) -> bool:
    """Return whether the time that passes now shows anything about the release on this host."""
    return seen.presence is Presence.PRESENT and not (seen.health and seen.health.is_stopped)


def advance(clock: NodeSoak, seen: ObservedNode, now: float) -> NodeSoak:
    """Stop the clock of a host that has left, and start that of one which has returned."""
    if is_soaking(seen):
        return clock if clock.since else replace(clock, since=rfc3339(now))
    if not clock.since:
        return clock

    # The host has left since the last pass. Add the stretch that it has soaked, up to the time at which it was last
    # heard from. A short stretch counts for nothing if the host falls silent repeatedly.
    is_silent = seen.presence is Presence.SILENT
    departure = None if seen.can_answer else find_departure(seen.node)
    left_at = min(now, seconds(departure)) if departure else now
    stretch = max(0, int(left_at - seconds(clock.since)))
    if is_silent and clock.was_silent and stretch < _MIN_STRETCH:
        stretch = 0
    return replace(clock, since=None, seconds=clock.seconds + stretch, was_silent=clock.was_silent or is_silent)


def find_end(clock: NodeSoak, length: int) -> float:
    """Return when the host will have soaked for `length` seconds.

    Return 0.0 if it had done so before an interruption, and infinity while its clock is stopped.
    """
    has_soaked = clock.seconds >= length
    if clock.since:
        return 0.0 if has_soaked else seconds(clock.since) + length - clock.seconds
    # Even a soak of no length needs the host to be there.
    return 0.0 if has_soaked and length else math.inf

"""Convert what agents of any release report into one `Reading`, so that the verdicts need not know their age.

* An agent from 0.7.0 on counts its running time and its interruptions.
* One of 0.6.0 reports its state. The cloud counts the absences that it sees, and the running time between them.
* An older one cannot explain an absence, so all time since the upgrade counts.
"""

import math
from typing import NamedTuple

from msgspec.structs import replace

from beehive.api.nodes.inventory import Counts, Health, RunCounts
from beehive.api.objects.noderollout import NodeSoak
from beehive.environment import parse_time, rfc3339
from modules.rollout.plan.nodes.observe import ObservedNode
from modules.rules.soak import running_time
from modules.rules.soak.presence import Presence, find_departure


class Reading(NamedTuple):
    """How far a host is with its proof."""

    due: float
    """When it has the proof if it keeps running."""
    memory: NodeSoak | None = None
    """What the status must keep about it."""
    is_timed_by_cloud: bool = False


class Reader(NamedTuple):
    """Reads the hosts of one soak in one pass."""

    length: int
    now: float
    unobserved_from: float | None

    def read(self, seen: ObservedNode, stored: NodeSoak | None, start: str, due: float) -> Reading:
        """Read a host whose soak has begun at `start`, and ends at `due` unless it is interrupted."""
        health = seen.health
        name = seen.node.metadata.name
        if health is None:
            return Reading(due)
        if health.host and not health.keeps_counts:
            new = NodeSoak(name=name, since=start)
            clock = _advance(stored or new, seen, self.now, self.unobserved_from)
            if clock == new:  # It needs a clock only once it is interrupted.
                return Reading(due, is_timed_by_cloud=True)
            due, clock = self._apply(clock, _count(clock, parse_time(start), self.now), int(self.now))
            return Reading(due, clock, is_timed_by_cloud=True)
        if health.counts:
            due, memory = self._apply(stored or NodeSoak(name=name), health.counts, health.asked_at)
            return Reading(due, self._for_downgrade(memory, due - health.asked_at))
        if health.host and (stored or not seen.is_soaking):  # It has counted something that the cloud has yet to hear.
            return Reading(0.0, stored or NodeSoak(name=name))
        return Reading(due, stored)

    def _apply(self, memory: NodeSoak, counts: RunCounts, counted_at: float) -> tuple[float, NodeSoak]:
        """Return when the host has its proof if it keeps running, and the memory with what the counts show."""
        missing = running_time.missing_seconds(counts, self.length)
        excess = running_time.describe_excess(counts, self.length) if missing > 0 else None
        return counted_at + missing, replace(memory, proved=memory.proved and missing <= 0, excess=excess or "")

    def _for_downgrade(self, memory: NodeSoak, missing: float) -> NodeSoak:
        """Add the seconds from which a cloud of 0.6.0 would continue. Tenths of the soak cause few writes."""
        tenths = math.ceil(10 * max(0.0, missing) / max(1, self.length))
        return replace(memory, since=None, seconds=self.length * max(0, 10 - tenths) // 10)


def time_recovery(
    clock: NodeSoak, seen: ObservedNode, health: Health, length: int, now: float
) -> tuple[NodeSoak, float]:
    """Return what to remember of a failed host, and when it will have recovered if it keeps running."""
    if health.counts:
        missing = running_time.missing_recovery(health.counts, length)
        return replace(clock, recovered=clock.recovered and missing <= 0), health.asked_at + missing
    if clock.failed_at < health.failed_at and (health.asked_at or health.failed_at <= now):
        clock = NodeSoak(name=clock.name, failed_at=max(int(now), health.failed_at))
    if clock.recovered or health.keeps_counts:
        return clock, math.inf
    clock = replace(clock, since=None, seconds=0) if health.is_broken else _advance(clock, seen, now, None)
    return clock, parse_time(clock.since) + length - clock.seconds if clock.since else math.inf


def _advance(clock: NodeSoak, seen: ObservedNode, now: float, unobserved_from: float | None) -> NodeSoak:
    """Stop the clock of a host that has left, and start that of one which has returned.

    `unobserved_from` is set in a new leader's first pass. The host may have been off since then, as the cloud was.
    """
    if clock.since and unobserved_from is not None:
        clock = _stop(clock, unobserved_from)
    if seen.is_soaking:
        return clock if clock.since else replace(clock, since=rfc3339(now))
    if not clock.since:
        return clock
    clock = _stop(clock, now if seen.can_answer else min(now, find_departure(seen.node) or now))
    return replace(
        clock,
        shutdowns=clock.shutdowns + (seen.presence is Presence.AWAY),
        silences=clock.silences + (seen.presence is Presence.SILENT),
    )


def _stop(clock: NodeSoak, at: float) -> NodeSoak:
    return replace(clock, since=None, seconds=clock.seconds + max(0, int(at - parse_time(clock.since))))


def _count(clock: NodeSoak, began: float, now: float) -> RunCounts:
    """Return the counts of a clock that was first started at `began`."""
    running = clock.seconds + (int(now) - int(parse_time(clock.since)) if clock.since else 0)
    since = Counts(
        seconds=max(0, running),
        away=max(0, int(now - began) - running),
        shutdowns=clock.shutdowns,
        lost_links=clock.silences + clock.was_silent,
    )
    return RunCounts(since=since, clean_seconds=running)

"""Count for a host whose agent is of release 0.6.0, which reports its state but no counts.

The cloud counts the absences that it sees, and the running time between them. Such a host has no past.
"""

from msgspec.structs import replace

from beehive.api.inventory import Counts, RunCounts
from beehive.api.noderollout import NodeSoak
from beehive.api.presence import Presence, find_departure
from beehive.environment import parse_time, rfc3339
from modules.rollout.plan.observe import ObservedNode


def advance(clock: NodeSoak, seen: ObservedNode, now: float, unobserved_from: float | None) -> NodeSoak:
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


def read(clock: NodeSoak, began: float, now: float) -> RunCounts:
    """Return the counts of a clock that was first started at `began`."""
    running = clock.seconds + (int(now) - int(parse_time(clock.since)) if clock.since else 0)
    since = Counts(
        seconds=max(0, running),
        away=max(0, int(now - began) - running),
        shutdowns=clock.shutdowns,
        lost_links=clock.silences + clock.was_silent,
    )
    return RunCounts(since=since, clean_seconds=running)

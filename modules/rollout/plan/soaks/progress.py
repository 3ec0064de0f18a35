"""Work out from an agent's counts how far its host is with a soak, or with the recovery from a failure."""

import math
from typing import NamedTuple

from msgspec.structs import replace

from beehive.api.nodes.inventory import Health
from beehive.api.objects.noderollout import NodeSoak
from modules.rollout.plan.nodes.observe import ObservedNode
from modules.rules.soak import running_time


class Progress(NamedTuple):
    """How far a host is with its proof."""

    due: float
    """When it has the proof if it keeps running."""
    memory: NodeSoak | None = None
    """What the status must keep about it."""


def find_progress(seen: ObservedNode, stored: NodeSoak | None, length: int, due: float) -> Progress:
    """Return the progress of a host whose soak takes `length` seconds, and ends at `due` unless it is interrupted."""
    health = seen.health
    if health is None:
        return Progress(due)
    memory = stored or NodeSoak(name=seen.node.metadata.name)
    if health.counts:
        missing = running_time.missing_seconds(health.counts, length)
        excess = running_time.describe_excess(health.counts, length) if missing > 0 else None
        memory = replace(memory, proved=memory.proved and missing <= 0, excess=excess or "")
        return Progress(health.asked_at + missing, memory)
    if health.host and (stored or not seen.is_soaking):  # It has counted something that the cloud has yet to hear.
        return Progress(0.0, memory)
    return Progress(due, stored)


def time_recovery(memory: NodeSoak, health: Health, length: int, now: float) -> tuple[NodeSoak, float]:
    """Return what to remember of a failed host, and when it will have recovered if it keeps running."""
    if health.counts:
        missing = running_time.missing_recovery(health.counts, length)
        return replace(memory, recovered=memory.recovered and missing <= 0), health.asked_at + missing
    has_failed_again = memory.failed_at < health.failed_at and (health.asked_at or health.failed_at <= now)
    if has_failed_again:
        memory = NodeSoak(name=memory.name, failed_at=max(int(now), health.failed_at))
    return memory, math.inf

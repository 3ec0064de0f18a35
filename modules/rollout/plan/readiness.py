"""Judge the Nodes that have not stayed Ready in a soak.

A Node is also not Ready while its host is off, boots, has no link or is changed by another job. That is evidence
against the release only if the host's agent answers that none of these has happened lately.
"""

from collections.abc import Mapping
from typing import NamedTuple

from beehive.api.node import Node, is_ready, ready_changed_at
from beehive.environment import rfc3339
from beehive.messages.health_requests import ANSWER_INTERVAL
from modules.rollout.plan.classify import Snapshot
from modules.rollout.plan.jobs import seconds
from modules.rollout.plan.observe import ObservedNode
from modules.rollout.plan.soak_clock import is_soaking

_CLOCK_SKEW = 30.0
"""Seconds by which a node's clock may be ahead, without its return from the upgrade looking like a later one."""
_SETTLING = 300.0
"""Seconds that a Node has to become Ready after a boot, a change, a planned restart or a lost link."""


class Lapses(NamedTuple):
    """The Nodes that are not Ready, or have not been for a while."""

    certain: set[str]
    """Those for which nothing but the release is to blame."""
    suspected: list[str]
    """Those whose agents must be asked."""


def find_lapses(snapshot: Snapshot, starts: Mapping[str, str]) -> Lapses:
    """Find the Nodes that have not stayed Ready. `starts` maps each node to the start of its soak."""
    now = snapshot.observed.now
    periods = {start: (rfc3339(seconds(start) + _CLOCK_SKEW), rfc3339(now)) for start in set(starts.values())}
    lapses = Lapses(set(), [])
    for name, start in starts.items():
        seen = snapshot.nodes[name]
        if not _has_lapsed(seen.node, *periods[start]):
            continue
        if seen.health is None or not seen.health.host:  # An older agent cannot explain it.
            lapses.certain.add(name)
        elif not is_soaking(seen):
            continue
        elif _is_unexplained(seen, now):
            lapses.certain.add(name)
        elif not seen.is_ready or not _has_answered(seen, now):
            lapses.suspected.append(name)
    return lapses


def _has_lapsed(node: Node, start: str, now: str) -> bool:
    """Return whether the Node is not Ready, or has become Ready again since `start`.

    The latter reveals an interruption even if no leader saw it.
    """
    return not is_ready(node) or start < ready_changed_at(node) <= now


def _has_answered(seen: ObservedNode, now: float) -> bool:
    """Return whether the agent has answered since the Node's readiness changed, and lately if it is still not Ready."""
    assert seen.health
    changed_at = seconds(ready_changed_at(seen.node))
    needed_from = changed_at
    if not seen.is_ready:
        # An answer from the last interval always counts, and one that is older than two intervals never does.
        needed_from = max(min(changed_at, now - ANSWER_INTERVAL), now - 2 * ANSWER_INTERVAL)
    return seen.can_answer and seen.health.asked_at >= needed_from


def _is_unexplained(seen: ObservedNode, now: float) -> bool:
    """Return whether the agent's answer rules out that a recent boot, change or lost link has caused the lapse."""
    assert seen.health
    if not _has_answered(seen, now):
        return False
    steady_since = seen.health.steady_since
    if seen.record and steady_since <= seconds(seen.record.ended) + _CLOCK_SKEW:  # Only the upgrade has happened.
        return True
    lapsed_at = seconds(ready_changed_at(seen.node)) if seen.is_ready else seen.health.asked_at
    return lapsed_at - steady_since >= _SETTLING

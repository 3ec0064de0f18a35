"""Judge the Nodes that have not stayed Ready in a soak.

A Node is also not Ready while its host is off, boots, has no link or is changed by another job. That is evidence
against the release only if the host's agent answers that none of these has happened lately.

A lapse is a time during the soak in which a Node is not Ready, whether or not it has become Ready again.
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
    """Find the Nodes that have not stayed Ready. `starts` maps each node to the start of its soak.

    A Node with a lapse is neither certain nor suspected in two cases: its host is away or its service is stopped, or it
    is Ready again and its agent's answer has explained the lapse.
    """
    now = snapshot.observed.now
    periods = {start: (rfc3339(seconds(start) + _CLOCK_SKEW), rfc3339(now)) for start in set(starts.values())}
    lapses = Lapses(set(), [])
    for name, start in starts.items():
        seen = snapshot.nodes[name]
        if not _has_lapsed(seen.node, *periods[start]):
            continue
        if seen.health is None or not seen.health.host:
            # An agent older than 0.6.0 does not report the state of its host, so it cannot explain the lapse.
            lapses.certain.add(name)
        elif not is_soaking(seen):
            continue  # The host is away or its service is stopped, which pauses its soak instead.
        elif _blames_release(seen, now):
            lapses.certain.add(name)
        elif not seen.is_ready or not _has_answered(seen, now):
            # The answer is missing, or it excuses the Node only for now. The agent is asked again.
            lapses.suspected.append(name)
    return lapses


def _has_lapsed(node: Node, start: str, now: str) -> bool:
    """Return whether the Node is not Ready, or has become Ready again since `start`.

    The latter reveals an interruption even if no leader saw it.
    """
    return not is_ready(node) or start < ready_changed_at(node) <= now


def _has_answered(seen: ObservedNode, now: float) -> bool:
    """Return whether the agent's latest answer is recent enough to judge the lapse.

    An answer is dated by `asked_at`, the time at which the cloud sent the request for it. For a Node that is Ready
    again, that must be after it became Ready. A Node that is still not Ready is asked about in every `ANSWER_INTERVAL`,
    and needs a recent answer.
    """
    assert seen.health
    changed_at = seconds(ready_changed_at(seen.node))
    needed_from = changed_at
    if not seen.is_ready:
        # A request from the last interval always counts, and one from before the last two never does. One in between
        # counts if it was sent after the Node stopped being Ready.
        needed_from = max(min(changed_at, now - ANSWER_INTERVAL), now - 2 * ANSWER_INTERVAL)
    return seen.can_answer and seen.health.asked_at >= needed_from


def _blames_release(seen: ObservedNode, now: float) -> bool:
    """Return whether the agent's answer leaves the release as the only cause of the lapse.

    The answer says since when the host has been steady, which means without a boot, a change, a planned restart or a
    lost link. The release is to blame if nothing has happened since the upgrade, or if the Node was still not Ready
    `_SETTLING` seconds after the last such event.
    """
    assert seen.health
    if not _has_answered(seen, now):
        return False
    steady_since = seen.health.steady_since
    if seen.record and steady_since <= seconds(seen.record.ended) + _CLOCK_SKEW:  # Only the upgrade has happened.
        return True

    # The lapse has lasted until the Node became Ready again, or else at least until the agent was asked.
    not_ready_until = seconds(ready_changed_at(seen.node)) if seen.is_ready else seen.health.asked_at
    return not_ready_until - steady_since >= _SETTLING

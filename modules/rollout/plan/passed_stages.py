"""Keep watch over the stages that have passed while a later one runs.

A crash there is evidence, but one among many nodes that work. It stops further nodes until that node has soaked again,
and fails the rollout only beyond the tolerance of all nodes that have been upgraded.
"""

import math
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from beehive.api import noderollout as api
from beehive.api.noderollout import Failure, NodeSoak, StageStatus
from beehive.api.tolerance import tolerance
from beehive.api.warnings import listed
from beehive.environment import rfc3339
from beehive.messages.tasks import WatchHealth
from modules.rollout.plan import health, model, soak_clock, stage
from modules.rollout.plan.allocation import Share
from modules.rollout.plan.classify import FAILED, IN_PROGRESS, SILENT, UPDATED, Snapshot
from modules.rollout.plan.model import Step

_MAX_RECOVERING = 1000
"""The most crashed nodes that a status has room to follow, whatever the tolerance is."""
_CLOCK_SKEW = 30.0


class Review(NamedTuple):
    """What the stages that have passed mean for the rest of the rollout."""

    rows: list[StageStatus]
    """The rows of all stages."""
    failure: Failure | None = None
    pause: Step | None = None
    """Why no further node may start, and no further stage may pass."""
    requests: tuple[tuple[str, WatchHealth], ...] = ()


class _Passed(NamedTuple):
    """One stage that has passed."""

    row: StageStatus
    share: Share
    crashes: dict[str, str]
    """By node whose target has crashed or failed a probe, the reason."""


def review(snapshot: Snapshot, rows: Sequence[StageStatus], shares: Sequence[Share]) -> Review:
    """Judge the stages that have passed."""
    # Collect the crashes of each passed stage. A stage fails if its nodes were changed by hand and none of them has the
    # version any more.
    passed = []
    for row, share in zip(rows, shares, strict=True):
        if row.phase != api.PASSED:
            continue
        has_version = share.counts[UPDATED] or share.counts[IN_PROGRESS]
        failure = None if has_version else stage.fail_by_hand(snapshot, share)
        if failure:
            return Review(_fail(snapshot, rows, {row.name: row.unhealthy}), failure)
        crashes = health.find_failures(snapshot, row, health.find_troubled(snapshot, row.name))
        passed.append(_Passed(stage.count_nodes(snapshot, row, share), share, crashes))
    if not passed:
        return Review(list(rows))

    # The tolerance is a share of all nodes that have had their upgrade so far, in any stage, or of the passed stages'
    # size if that is larger. `spare` is what the failed and rolled back nodes of those stages leave of it.
    upgraded = sum(share.counts[state] for share in shares for state in (UPDATED, SILENT, FAILED))
    base = max(upgraded, sum(earlier.row.total for earlier in passed))
    spare = tolerance(snapshot.template.failure_tolerate).max_failures(base)
    spare -= sum(earlier.row.failed + earlier.row.rolled_back for earlier in passed)
    if failure := _check_crashes(snapshot, passed, spare, sum(share.counts[UPDATED] for share in shares)):
        counts = {earlier.row.name: len(earlier.crashes) for earlier in passed if earlier.crashes}
        return Review(_fail(snapshot, rows, counts), failure)
    return _find_pause(snapshot, rows, passed, spare)


def _check_crashes(snapshot: Snapshot, passed: Sequence[_Passed], spare: int, upgraded: int) -> Failure | None:
    """Return a failure if more nodes of the passed stages have crashed than `spare`, or if all `upgraded` ones have."""
    crashes = {name: why for earlier in passed for name, why in earlier.crashes.items()}
    if not crashes or len(crashes) <= min(spare, upgraded - 1, _MAX_RECOVERING):
        return None
    first = next(earlier.row.name for earlier in passed if earlier.crashes)
    return health.fail_stage(snapshot, first, sorted(crashes), crashes, upgraded)


def _fail(snapshot: Snapshot, rows: Sequence[StageStatus], unhealthy: Mapping[str, int]) -> list[StageStatus]:
    """Return the rows with the stages in `unhealthy` marked as failed, so that a retry repeats their soaks.

    `unhealthy` maps each of those stages to its number of unhealthy nodes. The stages that have not passed are reset.
    """
    now = rfc3339(snapshot.observed.now)
    failed = []
    for row in rows:
        if row.name in unhealthy:
            failed.append(replace(row, phase=api.FAILED, completion_time=now, unhealthy=unhealthy[row.name]))
        else:
            failed.append(row if row.phase == api.PASSED else StageStatus(name=row.name))
    return failed


def _find_pause(snapshot: Snapshot, rows: Sequence[StageStatus], passed: Sequence[_Passed], spare: int) -> Review:
    """Wait for each crashed node to soak again, and for stopped or silent nodes beyond the tolerance."""
    by_name = {row.name: row for row in rows}
    pauses: list[Step | None] = []
    requests: list[tuple[str, WatchHealth]] = []
    for earlier in passed:
        recovery = _follow_recovery(snapshot, earlier)
        soaks = recovery.row.soaks if recovery.row else None
        by_name[earlier.row.name] = replace(by_name[earlier.row.name], soaks=soaks)
        requests += recovery.health_requests
        pauses += [recovery if recovery.reason else None, stage.wait_for_targets(snapshot, earlier.row)]
    crashed = {name for earlier in passed for name in earlier.crashes}
    silent = [name for earlier in passed for name in health.find_silent(snapshot, earlier.row.name)]
    if silent and len(crashed.union(silent)) > spare:
        pauses.append(health.wait_for_silent(sorted(silent)))
    return Review(list(by_name.values()), pause=next(filter(None, pauses), None), requests=tuple(requests))


def _follow_recovery(snapshot: Snapshot, earlier: _Passed) -> Step:
    """Track the repeated soak of each node that has crashed since its stage passed.

    The returned step has a reason to wait until all of them have completed it.
    """
    row = earlier.row
    length = earlier.share.stage.soak_seconds
    now = snapshot.observed.now
    stored = {clock.name: clock for clock in row.soaks or ()}

    # The unhealthy nodes with which the stage has passed were tolerated then, and hold up nothing now.
    names = health.without_held(snapshot, (name for name in earlier.crashes if name not in (row.unhealthy_nodes or ())))
    clocks = []

    # By node that has yet to recover, when its repeated soak ends. That is infinite while it is away or broken.
    ends = {}
    for name in names:
        clock = _advance_recovery(snapshot, stored.get(name), name, length)
        clocks.append(clock)
        if not clock.recovered:
            ends[name] = max(soak_clock.find_end(clock, length), clock.failed_at + length)

    # A host whose soak is over must confirm its health before it counts as recovered.
    due = {name: end for name, end in ends.items() if end <= now}
    requests = health.build_requests(snapshot, names, now + length, due)
    step = Step(reason="", row=replace(row, soaks=tuple(clocks) or None), health_requests=requests)
    if not ends:
        return step
    last = max(ends.values())
    until = f" until {rfc3339(last)}" if now < last < math.inf else ""
    waiting = (
        f"no further node starts before these nodes of stage {row.name} have stayed healthy{until}: "
        f"{listed(list(ends))}; {health.explain(snapshot, {name: earlier.crashes[name] for name in ends})}"
    )
    is_soaking = last < math.inf
    wake_at = min((end for end in ends.values() if now < end < math.inf), default=None)
    reason = model.NODES_RECOVERING if is_soaking else model.TARGETS_DOWN
    return replace(step, reason=reason, waiting=waiting, wake_at=wake_at)


def _advance_recovery(snapshot: Snapshot, clock: NodeSoak | None, name: str, length: int) -> NodeSoak:
    """Return the updated soak clock of a node that has crashed after its stage passed.

    Each further crash restarts the clock. The node has recovered once it reports a working target after a full
    soak.
    """
    seen = snapshot.nodes[name]
    now = snapshot.observed.now
    assert seen.health
    # Until the cloud has asked it, a restarted agent reports the time by its own clock, which may be far ahead.
    failed_at = seen.health.failed_at if seen.health.failed_at <= now + _CLOCK_SKEW else 0
    if clock is None or failed_at > clock.failed_at:
        clock = NodeSoak(name=name, failed_at=max(int(now), failed_at))
    if clock.recovered:
        return clock
    if seen.health.is_broken:
        return replace(clock, since=None, seconds=0)
    clock = soak_clock.advance(clock, seen, now)
    end = max(soak_clock.find_end(clock, length), clock.failed_at + length)
    if end <= now and not health.find_unknown(snapshot, [name], end):
        return NodeSoak(name=name, failed_at=clock.failed_at, recovered=True)
    return clock

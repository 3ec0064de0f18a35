"""Judge the nodes that run a rollout's version by the health of its target. A Node's Ready says little about that."""

import math
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence

from msgspec.structs import replace

from beehive.api.health import NOT_CONNECTED
from beehive.api.inventory import DEGRADED
from beehive.api.node import hold_of
from beehive.api.noderollout import Failure, StageStatus
from beehive.api.warnings import listed
from beehive.messages.health_requests import ANSWER_INTERVAL, RENEWAL_INTERVAL, WATCH_MARGIN
from beehive.messages.tasks import WatchHealth
from modules.rollout.plan import model
from modules.rollout.plan.classify import SILENT, UPDATED, Snapshot
from modules.rollout.plan.jobs import seconds
from modules.rollout.plan.model import Step
from modules.rollout.plan.presence import Presence

UNANSWERED = "its agent has not answered"
_STOPPED = "with a stopped service"
_REASON_BY_CAUSE = {
    Presence.SILENT.value: model.HEALTH_UNKNOWN,
    _STOPPED: model.TARGETS_DOWN,
    Presence.AWAY.value: model.NODES_AWAY,
    Presence.RECOVERING.value: model.NODES_AWAY,
}
"""Why a soak waits, with the cause that is most likely to need an operator first."""


def find_troubled(snapshot: Snapshot, stage: str | None = None) -> list[str]:
    """Return the upgraded nodes whose health needs a closer look: those of one stage, or else all selected ones."""
    by_state = snapshot.index.by_state if stage is None else snapshot.index.by_stage[stage]
    return sorted(snapshot.facts.troubled & by_state[UPDATED])


def find_broken(snapshot: Snapshot, names: Iterable[str]) -> dict[str, str]:
    """Return the nodes whose target is down or unhealthy now, each with the reason."""
    healths = ((name, snapshot.nodes[name].health) for name in names)
    return {name: health.reason for name, health in healths if health and health.is_broken}


def find_silent(snapshot: Snapshot, stage: str | None = None) -> list[str]:
    """Return the nodes that have fallen silent during or after their upgrade, and so use the tolerance.

    These are the upgraded nodes that are silent now, and the nodes that have not reported how their upgrade ended. A
    host that has announced its shutdown does not count, and neither does a held node.
    """
    by_state = snapshot.index.by_state if stage is None else snapshot.index.by_stage[stage]
    unreported = (name for name in by_state[SILENT] if snapshot.nodes[name].presence is not Presence.AWAY)
    return without_held(snapshot, sorted((snapshot.facts.silent & by_state[UPDATED]).union(unreported)))


def without_held(snapshot: Snapshot, names: Iterable[str]) -> list[str]:
    """Leave out the nodes that an operator holds. No rollout waits for those."""
    return [name for name in names if hold_of(snapshot.nodes[name].node) is None]


def wait_for_silent(names: Sequence[str]) -> Step:
    """Return the step of a rollout whose tolerance these silent nodes have used up."""
    waiting = f"these fell silent without a shutdown, and no further node starts until they return: {listed(names)}"
    return Step(reason=model.HEALTH_UNKNOWN, waiting=waiting)


def wait_for_absent(snapshot: Snapshot, names: Iterable[str]) -> Step | None:
    """Return the step that waits for those of the nodes that are away or stopped, or None if none is."""
    by_cause: dict[str, list[str]] = defaultdict(list)
    for name in sorted(names):
        seen = snapshot.nodes[name]
        if seen.presence is not Presence.PRESENT:
            by_cause[seen.presence.value].append(name)
        elif snapshot.state_of(name) == SILENT:
            by_cause[Presence.RECOVERING.value].append(name)
        elif seen.health and seen.health.is_stopped:
            by_cause[_STOPPED].append(name)
    causes = [cause for cause in _REASON_BY_CAUSE if cause in by_cause]
    if not causes:
        return None
    details = "; ".join(f"{cause}: {listed(by_cause[cause])}" for cause in causes)
    return Step(reason=_REASON_BY_CAUSE[causes[0]], waiting=f"waiting for hosts to return; {details}")


def find_evidence(snapshot: Snapshot, row: StageStatus, names: Collection[str]) -> dict[str, str]:
    """Return the nodes whose target is broken or has failed in a soak, each with the reason.

    A service that was merely stopped does not count as broken.
    """
    healths = ((name, snapshot.nodes[name].health) for name in names)
    running = (name for name, health in healths if health is None or not health.is_stopped)
    return find_broken(snapshot, running) | find_failures(snapshot, row, names)


def fail_stage(
    snapshot: Snapshot, stage: str, unhealthy: Sequence[str], findings: Mapping[str, str], observed: int
) -> Failure:
    """Return the failure of a stage whose nodes did not stay Ready or healthy.

    `findings` has the reason for each node on which the target, and not the Node, is at fault.
    """
    state, why = ("healthy", f"; {explain(snapshot, findings)}") if findings else ("Ready", "")
    count = f"{len(unhealthy):,} of {observed:,} nodes"
    message = f"{count} did not stay {state} after their upgrade: {listed(unhealthy)}{why}"
    return Failure(stage=stage, reason=model.NODES_UNHEALTHY, message=message)


def find_failures(snapshot: Snapshot, row: StageStatus, names: Iterable[str]) -> dict[str, str]:
    """Return the nodes whose target has crashed or failed a probe, each with the reason.

    On a node that this attempt did not upgrade, only failures since the stage's start count. A retry therefore does
    not fail again for the same crash.
    """
    failures = {}
    start = seconds(row.start_time)
    for name in names:
        health = snapshot.nodes[name].health
        record = snapshot.nodes[name].record
        if health is None or not health.failure:
            continue
        was_upgraded = record is not None and snapshot.is_of_attempt(record)
        if was_upgraded or health.failed_at >= start:
            failures[name] = health.failure
    return failures


def find_unknown(snapshot: Snapshot, names: Iterable[str], end: float) -> dict[str, str]:
    """Return the nodes that have not shown a working target since this time, each with the reason."""
    reasons = {}
    for name in names:
        seen = snapshot.nodes[name]
        if seen.health is None:
            continue
        if name not in snapshot.observed.online:
            reasons[name] = NOT_CONNECTED
        elif seen.presence is not Presence.PRESENT:
            reasons[name] = f"its host is {seen.presence.value}"
        elif not seen.health.is_working:
            reasons[name] = seen.health.reason or "its agent gives no reason"
        elif not seen.can_answer or seen.health.asked_at < end:
            reasons[name] = UNANSWERED
    return reasons


def explain(snapshot: Snapshot, reasons: Mapping[str, str]) -> str:
    """Say what is wrong with the target of the first of these nodes."""
    name = min(reasons)
    return f"on {name}, {snapshot.template.target or 'the service'} {reasons[name]}"


def describe_gaps(snapshot: Snapshot, names: Sequence[str], unknown: Iterable[str] = ()) -> str:
    """Say what a soak of these nodes does not observe."""
    healths = {name: snapshot.nodes[name].health for name in names}
    unreported = [name for name, health in healths.items() if health is None]
    degraded = [name for name, health in healths.items() if health and health.state == DEGRADED]
    gaps = (
        ("the target's health, as the agent is too old", unreported),
        ("the target's health, which is unknown", list(unknown)),
        ("probes that already failed", degraded),
    )
    return "; ".join(f"{subject}, on {listed(nodes)}" for subject, nodes in gaps if nodes)


def build_requests(
    snapshot: Snapshot, names: Iterable[str], end: float, questions: Mapping[str, float]
) -> tuple[tuple[str, WatchHealth], ...]:
    """Return the requests that make these hosts watch the target until `end`.

    `questions` maps each host that must also report its health to a time. The host is asked for that until it has
    answered a request that was sent at that time or later.
    """
    meta = snapshot.rollout.metadata
    now = snapshot.observed.now
    target = snapshot.template.target or ""
    left = max(0.0, end - now) + WATCH_MARGIN
    watch = WatchHealth(job=meta.name, uid=meta.uid, target=target, sent_at=now, seconds=left)
    ask = replace(watch, needs_answer=True)
    requests = []
    for name in names:
        seen = snapshot.nodes[name]
        if seen.health and seen.can_answer:
            requests.append((name, ask if seen.health.asked_at < questions.get(name, 0.0) else watch))
    return tuple(requests)


def with_requests(step: Step, requests: Sequence[tuple[str, WatchHealth]], now: float) -> Step:
    """Add the requests to the step, and have it repeated in time to send them again."""
    if not requests:
        return step
    interval = ANSWER_INTERVAL if any(request.needs_answer for _, request in requests) else RENEWAL_INTERVAL
    wake_at = min(step.wake_at or math.inf, now + interval)
    return replace(step, health_requests=(*step.health_requests, *requests), wake_at=wake_at)

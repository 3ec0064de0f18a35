"""Judge the nodes that run a rollout's version by the health of its target. A Node's Ready says little about that."""

from collections.abc import Iterable, Mapping, Sequence

from beehive.api.health import NOT_CONNECTED
from beehive.api.inventory import DEGRADED
from beehive.api.noderollout import StageStatus
from beehive.api.warnings import listed
from beehive.messages.health_requests import WATCH_MARGIN
from beehive.messages.tasks import WatchHealth
from modules.rollout.plan.classify import UPDATED, Snapshot
from modules.rollout.plan.jobs import seconds

UNANSWERED = "its agent has not answered"


def find_troubled(snapshot: Snapshot, stage: str | None = None) -> list[str]:
    """Return the nodes at the version that are worth examining: those of one stage, or else all selected ones."""
    by_state = snapshot.index.by_state if stage is None else snapshot.index.by_stage[stage]
    return sorted(snapshot.facts.troubled & by_state[UPDATED])


def find_broken(snapshot: Snapshot, names: Iterable[str]) -> dict[str, str]:
    """Return the nodes whose target is down or unhealthy now, each with the reason."""
    found = ((name, snapshot.nodes[name].health) for name in names)
    return {name: health.reason for name, health in found if health and health.is_broken}


def find_failures(snapshot: Snapshot, row: StageStatus, names: Iterable[str]) -> dict[str, str]:
    """Return the nodes whose target has crashed or failed a probe, each with the reason.

    On a node that had the version before this attempt, that counts from the stage's start, so a retry begins afresh.
    """
    found, start = {}, seconds(row.start_time)
    for name in names:
        health, record = snapshot.nodes[name].health, snapshot.nodes[name].record
        if health and health.failure and (health.failed_at >= start or (record and snapshot.is_of_attempt(record))):
            found[name] = health.failure
    return found


def find_unknown(snapshot: Snapshot, names: Iterable[str], end: float) -> dict[str, str]:
    """Return the nodes that have not shown a working target since this time, each with the reason."""
    found = {}
    for name in names:
        seen = snapshot.nodes[name]
        if seen.health is None:
            continue
        if name not in snapshot.observed.online:
            found[name] = NOT_CONNECTED
        elif not seen.health.is_working:
            found[name] = seen.health.reason or "its agent gives no reason"
        elif not seen.can_answer or seen.health.asked_at < end:
            found[name] = UNANSWERED
    return found


def explain(snapshot: Snapshot, reasons: Mapping[str, str]) -> str:
    """Say what is wrong with the target of the first of these nodes."""
    name = min(reasons)
    return f"on {name}, {snapshot.template.target or 'the service'} {reasons[name]}"


def describe_gaps(snapshot: Snapshot, names: Sequence[str], unknown: Iterable[str] = ()) -> str:
    """Say what a soak of these nodes does not observe."""
    health = {name: snapshot.nodes[name].health for name in names}
    gaps = (
        ("the target's health, as the agent is too old", [name for name, one in health.items() if one is None]),
        ("the target's health, which is unknown", list(unknown)),
        ("probes that already failed", [name for name, one in health.items() if one and one.state == DEGRADED]),
    )
    return "; ".join(f"{what}, on {listed(nodes)}" for what, nodes in gaps if nodes)


def build_requests(
    snapshot: Snapshot, names: Iterable[str], end: float, *, needs_answers: bool
) -> tuple[tuple[str, WatchHealth], ...]:
    """Return the requests with which these hosts watch the target until `end`, and then say how it is."""
    meta, now, target = snapshot.rollout.metadata, snapshot.observed.now, snapshot.template.target or ""
    left = max(0.0, end - now) + WATCH_MARGIN
    watch, ask = (
        WatchHealth(job=meta.name, uid=meta.uid, target=target, sent_at=now, seconds=left, needs_answer=answers)
        for answers in (False, needs_answers)
    )
    nodes = ((name, snapshot.nodes[name]) for name in names)
    return tuple(
        (name, ask if one.health.asked_at < end else watch) for name, one in nodes if one.health and one.can_answer
    )

"""Count the hosts that a job has changed, and that have gone down since, against its tolerance.

Such an entry stays Successful, and has the code Unhealthy until its host is seen to work again. If the change is taken
off the host instead, the entry fails, because the job would otherwise go on to break the next hosts.

A rollout and a reboot policy judge their hosts themselves, so this applies only to a job without an owner.
"""

import math
from collections.abc import Sequence
from typing import NamedTuple

from msgspec.structs import replace

from beehive.api.nodes.inventory import HOST_UP, Health, connection_of, is_connected
from beehive.api.nodes.node import Node, hold_of, is_ready, version_of
from beehive.api.objects.kind_specs import work_of
from beehive.api.objects.kinds import kind_of, reference
from beehive.api.objects.nodeupgradejob import FAILURE, PENDING, SKIPPED, SUCCESSFUL, NodeEntry, NodeUpgradeJob
from beehive.api.objects.waits import WaitCode, WaitStatus, wait_of
from beehive.api.values.tolerance import tolerance
from beehive.api.values.version import same
from modules.rules.health import ANSWER_INTERVAL, latest_inventory
from modules.rules.soak.presence import Presence, find_presence, judge_absence
from modules.rules.soak.running_time import HOUR, describe_repeating
from modules.taskmanager import codes
from modules.taskmanager.cloud.rules.entries import Budget, entries_of, since
from modules.taskmanager.cloud.rules.jobs import age, has_owner
from modules.taskmanager.cloud.rules.model import PlanContext
from modules.taskmanager.cloud.rules.targets import list_health

_SHORTEST_RECOVERY = 300.0
"""Seconds that a service must at least run without a further failure."""


class _Finding(NamedTuple):
    """What a changed host shows now."""

    text: str = ""
    """What is wrong, or empty if the host works."""
    is_certain: bool = True
    """False if this only keeps a host counted, and does not suffice to count it."""


_WORKS = _Finding()


def is_judged(job: NodeUpgradeJob) -> bool:
    return kind_of(job).disrupts and not job.spec.is_rollback and not has_owner(job)


def is_broken_already(job: NodeUpgradeJob, node: Node, context: PlanContext) -> bool:
    """Return whether a host that is about to be changed can say nothing against the change."""
    if node.metadata.name not in context.index.troubled or not is_judged(job):
        return False
    healths = list_health(job, node, context).values()
    is_failing = any(
        (each.is_broken and not each.is_stopped) or each.harm_repeats or each.repeating for each in healths
    )
    return is_failing or not is_ready(node)


def judge(job: NodeUpgradeJob, entries: list[NodeEntry], context: PlanContext) -> list[WaitStatus]:
    """Update the Successful entries. Return why no further node may start, or nothing if the job may go on."""
    if not is_judged(job):
        return []
    troubled = context.index.troubled
    suspects = [
        index
        for index, entry in enumerate(entries)
        if entry.phase == SUCCESSFUL and (entry.reason_code or entry.node_name in troubled) and not entry.was_broken
    ]
    successors = _find_successors(job, context) if suspects else {}
    findings = {}
    for index in suspects:
        name = entries[index].node_name
        entries[index], findings[name] = _judge_entry(job, entries[index], successors.get(name), context)
    _watch_first_hosts(job, entries, context)
    names = [entries[index].node_name for index in suspects if entries[index].reason_code == codes.UNHEALTHY]
    if not names or not Budget(job.spec.failure_tolerate, entries).is_overdrawn:
        return []
    message = f"unhealthy since the change, which is more than the job tolerates; {names[0]} {findings[names[0]]}"
    remedy = "the job goes on once they recover or are held"
    if not kind_of(job).needs_target:
        return [wait_of(WaitCode.NODE_UNHEALTHY, message, names, remedy=remedy)]
    remedy += "; if the change is the cause, take it off"
    command = f"beehive job rollback {reference(job)}"
    return [wait_of(WaitCode.NODE_UNHEALTHY, message, names, remedy=remedy, command=command)]


def _find_successors(job: NodeUpgradeJob, context: PlanContext) -> dict[str, str]:
    """Return, by node, a younger job that has begun to replace this job's change, or is meant to take it off."""
    alike = (other for other in context.jobs if other.kind == job.kind and age(other) > age(job))
    return {
        entry.node_name: reference(other)
        for other in alike
        for entry in entries_of(other.status)
        if (other.spec.is_rollback or entry.phase not in (PENDING, SKIPPED))
        and _has_same_target(job, other, entry.node_name, context)
    }


def _has_same_target(job: NodeUpgradeJob, other: NodeUpgradeJob, name: str, context: PlanContext) -> bool:
    if job.spec.target == other.spec.target:
        return True
    inventory = latest_inventory(context.nodes[name], "") if name in context.nodes else None
    return inventory is not None and inventory.target(job.spec.target) == inventory.target(other.spec.target)


def _judge_entry(
    job: NodeUpgradeJob, entry: NodeEntry, successor: str | None, context: PlanContext
) -> tuple[NodeEntry, str]:
    """Return the entry with its new code, and what is wrong with its host."""
    node = context.nodes.get(entry.node_name)
    is_counted = entry.reason_code == codes.UNHEALTHY
    if successor or node is None or not _runs_version(job, node, context):
        why = f"job {successor} has taken it over" if successor else "the host no longer has that change"
        reason = codes.one_line(f"it was unhealthy after the change, and {why}")
        failed = replace(entry, phase=FAILURE, reason_code=codes.NODE_UNHEALTHY, reason=reason)
        return (failed if is_counted else entry), ""
    if hold_of(node) is not None:
        finding = _WORKS
    elif context.taken_by_other(entry.node_name, job):
        finding = _Finding("is being changed by another job", is_certain=False)
    else:
        finding = _examine(job, entry, node, context)
    counts = bool(finding.text) and (finding.is_certain or is_counted)
    if counts != is_counted:
        entry = replace(entry, reason_code=codes.UNHEALTHY if counts else "")
    return entry, finding.text


def _runs_version(job: NodeUpgradeJob, node: Node, context: PlanContext) -> bool:
    """Return False only if the host works, and is known to have another version than the job's."""
    if work_of(job.spec):
        return True
    inventory = latest_inventory(node, context.fleet.reported(node.metadata.name))
    target = inventory.target(job.spec.target) if inventory else None
    if target and target.health:
        version = target.version if target.health.is_working and context.fleet.reported(node.metadata.name) else ""
    else:
        version = version_of(node) if is_ready(node) and not job.spec.target else ""
    return not version or same(version, job.spec.version)


def _examine(job: NodeUpgradeJob, entry: NodeEntry, node: Node, context: PlanContext) -> _Finding:
    """Return the worst of what the host's presence, its targets and its Node show."""
    healths = list_health(job, node, context)
    if absence := _examine_presence(entry, node, next(iter(healths.values()), None), context):
        return absence
    findings = [_examine_target(job, entry, name, health, context) for name, health in healths.items()]
    if not is_ready(node) and job.spec.verification().node != "None":
        has_just_returned = context.now < _find_settled_time(entry, context)
        findings.append(_Finding("has a Node that is not Ready", is_certain=not has_just_returned))
    return max(findings, key=lambda finding: (bool(finding.text), finding.is_certain), default=_WORKS)


def _find_settled_time(entry: NodeEntry, context: PlanContext) -> float:
    """Return from when a host that has reconnected after its first hour has had the time to become Ready."""
    session = context.fleet.sessions.get(entry.node_name)
    settled_at = session.since + _SHORTEST_RECOVERY if session and session.since > since(entry) + HOUR else 0.0
    if context.now < settled_at:
        context.requeue_times.append(settled_at)
    return settled_at


def _examine_presence(entry: NodeEntry, node: Node, health: Health | None, context: PlanContext) -> _Finding | None:
    has_reported = bool(context.fleet.reported(entry.node_name))
    if health is None or not health.host:
        is_gone = entry.node_name not in context.fleet.online and connection_of(node) and not is_connected(node)
        return _Finding("is not connected") if is_gone else None
    presence = find_presence(node, health, has_reported=has_reported)
    if presence is Presence.PRESENT:
        return None if has_reported else _Finding("is not connected", is_certain=False)
    if presence is Presence.RECOVERING:
        return _Finding(f"is {presence.value}", is_certain=False)
    absence = judge_absence(node, health, since(entry), context.now, has_reported=has_reported)
    if absence.valid_until < math.inf:
        context.requeue_times.append(absence.valid_until)
    return _Finding(f"is {presence.value}", is_certain=absence.follows_upgrade or absence.is_overdue)


def _examine_target(job: NodeUpgradeJob, entry: NodeEntry, name: str, health: Health, context: PlanContext) -> _Finding:
    if health.is_broken and not health.is_stopped:
        return _Finding(f"reports that {name} {health.reason or health.failure}")
    if health.repeating:
        return _Finding(f"reports that {name} {describe_repeating(health)}")
    if health.failure and (finding := _examine_failure(job, entry, name, health, context)).text:
        return finding
    if health.is_working or (health.is_stopped and health.host == HOST_UP):
        return _WORKS
    return _Finding(f"does not know the health of {name}", is_certain=False)


def _examine_failure(
    job: NodeUpgradeJob, entry: NodeEntry, name: str, health: Health, context: PlanContext
) -> _Finding:
    """Judge a service that has failed and is not down now. One that keeps crashing runs for most of the time.

    It has recovered once it has run for twice as long as it took to fail, within limits. An agent reports a further
    failure, and dates one by the cloud's clock, only when it is asked.
    """
    lasted = health.failed_at - since(entry)
    is_new = lasted > -ANSWER_INTERVAL
    due = health.failed_at + min(max(2 * lasted, _SHORTEST_RECOVERY), HOUR) if is_new else since(entry)
    text = f"reports that {name} {health.failure}"
    if health.asked_at >= due:
        return _Finding(text, is_certain=False) if is_new and health.is_stopped else _WORKS
    if context.now >= due or health.asked_at < since(entry):
        context.request_health(job, entry.node_name, name)
        context.requeue_times.append(context.now + ANSWER_INTERVAL)
    else:
        context.requeue_times.append(due)
    return _Finding(text, is_certain=is_new and context.now < due)


def _watch_first_hosts(job: NodeUpgradeJob, entries: Sequence[NodeEntry], context: PlanContext) -> None:
    """Have enough hosts to stop the job go on running their command probes, which an idle agent does not."""
    status = job.status
    if not status.pending or status.successful > 2 * tolerance(job.spec.failure_tolerate).max_failures(status.total):
        return
    for entry, stored in zip(entries, entries_of(status), strict=True):
        if entry.phase == SUCCESSFUL and stored.phase != SUCCESSFUL and entry.node_name in context.nodes:
            for name in list_health(job, context.nodes[entry.node_name], context):
                context.request_health(job, entry.node_name, name, HOUR)

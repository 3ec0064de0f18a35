"""The gates that a Pending node must pass before it is assigned to a slot.

A gate is a pure function that returns `Allow`, `Wait` or `End` (`rules/model.py`). They run in the order of `GATES`,
and the first one that does not allow the node decides. To add a rule, write its gate in a new file and list it there.
"""

from collections.abc import Iterable
from typing import NamedTuple

from beehive.api.nodes.inventory import INVENTORY
from beehive.api.nodes.node import Node, hold_of, is_ready, ready_changed_at, version_of
from beehive.api.objects.kinds import JobKind, disrupts
from beehive.api.objects.nodeupgradejob import (
    DEFAULT_TIMEOUT,
    FAILURE,
    PENDING,
    SKIPPED,
    NodeEntry,
    NodeUpgradeJob,
    NodeUpgradeJobSpec,
)
from beehive.api.objects.waits import WaitCode
from beehive.environment import rfc3339
from modules.rules.health import may_be_unhealthy, may_have_failed
from modules.taskmanager import codes
from modules.taskmanager.cloud.features.etcd.rules import keeps_etcd_quorum, one_etcd_node_at_a_time
from modules.taskmanager.cloud.features.images.rules import has_logins
from modules.taskmanager.cloud.features.prefetch.rules import prefetched
from modules.taskmanager.cloud.features.reboot.rules import may_reboot
from modules.taskmanager.cloud.features.skew.rules import keeps_version_skew
from modules.taskmanager.cloud.features.wait_for.rules import workloads_ready
from modules.taskmanager.cloud.plan.control_plane import control_plane_in_order
from modules.taskmanager.cloud.plan.disruption import within_disruption_budget
from modules.taskmanager.cloud.plan.probe_outage import no_probe_outage
from modules.taskmanager.cloud.rules.eligibility import (
    eligible,
    has_passed_via,
    not_withdrawn,
    one_host,
    still_selected,
)
from modules.taskmanager.cloud.rules.entries import moved, since
from modules.taskmanager.cloud.rules.model import ALLOW, Decision, End, Gate, PlanContext, Wait
from modules.taskmanager.cloud.rules.ownership import is_cordoned_by_others
from modules.taskmanager.cloud.rules.targets import agent_understands
from modules.taskmanager.cloud.rules.windows import in_window

BUSY_RETRY_SECONDS = 30.0
"""Seconds after which a busy node is tried again if it has not reported that it is free."""


class Offline(NamedTuple):
    """Why `spec.onOffline` applies to a node."""

    code: str
    reason: str


def not_in_another_job(job: NodeUpgradeJob, entry: NodeEntry, context: PlanContext) -> Decision:
    """Wait while another job has the node InProgress."""
    other_job = context.taken_by_other(entry.node_name, job)
    return Wait(WaitCode.OTHER_JOB, f"in progress for job {other_job}", job=other_job) if other_job else ALLOW


def not_backing_off(job: NodeUpgradeJob, entry: NodeEntry, context: PlanContext) -> Decision:
    """Make a requeued node wait for a while if it is busy, deferred or still stopping.

    An offline node cannot report that it is free, so it passes this gate, and `onOffline` applies to it later.
    """
    if entry.reason_code == codes.BUSY and entry.node_name not in context.updates.free:
        delay = BUSY_RETRY_SECONDS
        reason = entry.reason or "busy with another attempt"
    elif entry.reason_code == codes.DEFERRED:
        delay = entry.wait_seconds or BUSY_RETRY_SECONDS
        reason = entry.reason
    elif entry.reason_code == codes.CANCELLING:
        delay = job.spec.timeout_seconds or DEFAULT_TIMEOUT
        reason = "still running an attempt that was requeued"
    else:
        return ALLOW
    until = since(entry) + delay
    is_offline = isinstance(_find_absence(entry.node_name, job.spec, context), Offline)
    return ALLOW if context.now >= until or is_offline else Wait(WaitCode.HOST_BUSY, reason, until)


def not_held(_job: NodeUpgradeJob, entry: NodeEntry, context: PlanContext) -> Decision:
    """Skip a node that an operator holds."""
    reason = hold_of(context.nodes[entry.node_name])
    if reason is None:
        return ALLOW
    return End(SKIPPED, codes.NODE_HELD, codes.one_line(f"held: {reason}" if reason else "held"))


def reachable(job: NodeUpgradeJob, entry: NodeEntry, context: PlanContext) -> Decision:
    """Apply `onOffline` to a node that is not connected or not Ready, and wait while it is too early to tell."""
    absence = _find_absence(entry.node_name, job.spec, context)
    if isinstance(absence, Offline):
        return on_offline(job.spec, absence.code, absence.reason)
    return absence or ALLOW


def not_wanted_by_older_job(job: NodeUpgradeJob, entry: NodeEntry, context: PlanContext) -> Decision:
    """Wait while an older job is waiting to start the node."""
    older = context.wanted_by_older(entry.node_name, job)
    return Wait(WaitCode.OTHER_JOB, f"job {older} is older and also selects it", job=older) if older else ALLOW


GATES: tuple[Gate, ...] = (
    not_in_another_job,
    not_backing_off,
    still_selected,
    eligible,
    not_held,
    in_window,
    control_plane_in_order,
    reachable,
    one_host,
    agent_understands,
    has_logins,
    may_reboot,
    not_withdrawn,
    has_passed_via,
    not_wanted_by_older_job,
    keeps_version_skew,
    no_probe_outage,
    prefetched,
    within_disruption_budget,
    one_etcd_node_at_a_time,
    keeps_etcd_quorum,
    workloads_ready,
)
"""The gates in the order in which they run. Those after `eligible` may assume that the Node exists."""
_FOR_RESTARTS = (one_etcd_node_at_a_time, keeps_etcd_quorum)
"""The gates that do not apply to an upgrade of the agent, which leaves the node's etcd member running."""
_FOR_UPGRADES = (control_plane_in_order, not_withdrawn, has_passed_via, keeps_version_skew, prefetched)
_FOR_DISRUPTIONS = (not_wanted_by_older_job, no_probe_outage, within_disruption_budget, *_FOR_RESTARTS)


def evaluate(gates: Iterable[Gate], job: NodeUpgradeJob, entry: NodeEntry, context: PlanContext) -> Decision:
    """Return the decision of the first gate that does not allow the node, or `Allow` if all do."""
    for gate in gates:
        decision = gate(job, entry, context)
        if decision is ALLOW or not isinstance(decision, Wait | End):
            continue

        # The etcd gates are overruled if the job does not disrupt this node, as in an upgrade of the agent.
        if gate not in _FOR_RESTARTS or disrupts(job.spec, context.nodes[entry.node_name]):
            return decision
    return ALLOW


def for_kind(kind: JobKind) -> list[Gate]:
    """Return the gates that apply to jobs of this kind."""
    omitted: tuple[Gate, ...]
    if kind.work is None:  # The kind is an upgrade.
        omitted = (may_reboot,)
    elif kind.disrupts:
        omitted = _FOR_UPGRADES
    else:
        omitted = _FOR_UPGRADES + _FOR_DISRUPTIONS
    return [gate for gate in GATES if gate not in omitted]


def first_entries(names: Iterable[str], job: NodeUpgradeJob, context: PlanContext) -> list[NodeEntry]:
    """Return the entries of the job's Init status, in which the ineligible nodes have already ended."""
    now = rfc3339(context.now)
    entries = []
    for name in names:
        entry = NodeEntry(node_name=name, phase=PENDING, attempt=job.spec.retry + 1, since=now)
        decision = eligible(job, entry, context)
        entries.append(ended(entry, decision, context.now) if isinstance(decision, End) else entry)
    return entries


def ended(entry: NodeEntry, decision: End, now: float) -> NodeEntry:
    """Return the entry with the decision's phase and reason."""
    return moved(entry, now, decision.phase, decision.code, decision.reason)


def on_offline(spec: NodeUpgradeJobSpec, code: str, reason: str) -> Wait | End:
    """Return what `spec.onOffline` prescribes for an unreachable node."""
    if spec.on_offline == "Wait":
        return Wait(WaitCode.OFFLINE, reason)
    return End(FAILURE if spec.on_offline == "Fail" else SKIPPED, code, f"{reason}; onOffline is {spec.on_offline}")


def _find_absence(name: str, spec: NodeUpgradeJobSpec, context: PlanContext) -> Offline | Wait | None:
    """Return why the node cannot be reached, or None if it can."""
    if (gone := context.fleet.gone_since(name)) is not None:
        return disconnection(name, gone, context)
    node = context.nodes.get(name)
    if node is not None and not is_ready(node) and not spec.starts_not_ready():
        changed = ready_changed_at(node)
        return Offline(codes.NOT_READY, f"the Node is not Ready{f' since {changed}' if changed else ''}")
    return None


def disconnection(name: str, gone: float, context: PlanContext) -> Offline | Wait:
    """Judge a node that has had no session since `gone`. It counts as offline only after `offline_after`."""
    if not context.fleet.open_since:
        return Wait(WaitCode.HUB_UNAVAILABLE, "the hub is not accepting connections yet")
    until = gone + context.fleet.offline_after
    if context.now < until:
        return Wait(WaitCode.OFFLINE, f"offline since {rfc3339(gone)}", until)
    until = context.fleet.excused_until(name)
    if context.now < until:
        return Wait(
            WaitCode.HUB_UNAVAILABLE,
            "cannot connect, because the hub is full",
            until,
            remedy="add hubs, or raise their limit",
        )
    return Offline(codes.NOT_CONNECTED, f"not connected since {rfc3339(gone)}")


def eligibility_changed(before: Node, now: Node) -> bool:
    """Return whether the node changed in a way that can affect its eligibility or its verification."""
    if before.metadata.labels != now.metadata.labels or _annotated_inputs(before) != _annotated_inputs(now):
        return True
    return before.status != now.status and _eligibility_inputs(before) != _eligibility_inputs(now)


def only_version_changed(before: Node, now: Node) -> bool:
    """Return whether nothing that affects the node's eligibility has changed, apart from its version and inventory."""
    is_alike = before.metadata.labels == now.metadata.labels and _operator_inputs(before) == _operator_inputs(now)
    return is_alike and (is_ready(before), ready_changed_at(before)) == (is_ready(now), ready_changed_at(now))


def _annotated_inputs(node: Node) -> tuple[str | None, str | None, bool]:
    return (node.metadata.annotations or {}).get(INVENTORY), *_operator_inputs(node)


def _operator_inputs(node: Node) -> tuple[str | None, bool]:
    return hold_of(node), is_cordoned_by_others(node)


def _eligibility_inputs(node: Node) -> tuple[bool, str, str, bool, bool]:
    return is_ready(node), ready_changed_at(node), version_of(node), may_be_unhealthy(node), may_have_failed(node, "")

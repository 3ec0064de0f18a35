"""End or requeue the InProgress entries that are overdue or cannot be started."""

from beehive.api.nodes.node import is_ready, version_of
from beehive.api.objects.nodeupgradejob import (
    DEFAULT_TIMEOUT,
    FAILURE,
    IN_PROGRESS,
    PENDING,
    SUCCESSFUL,
    UNKNOWN,
    NodeEntry,
    NodeUpgradeJob,
    NodeUpgradeJobSpec,
)
from beehive.api.values.version import same
from modules.taskmanager import codes
from modules.taskmanager.cloud.features.drain.rules import is_drain_aborted
from modules.taskmanager.cloud.features.etcd.rules import EtcdFacts, endangers_quorum
from modules.taskmanager.cloud.features.reboot.rules import is_halted
from modules.taskmanager.cloud.plan.gates import disconnection, ended, on_offline
from modules.taskmanager.cloud.rules.entries import deadline, moved
from modules.taskmanager.cloud.rules.model import End, PlanContext, Start
from modules.taskmanager.cloud.rules.targets import unfit_agent
from modules.taskmanager.cloud.rules.windows import window_of


def expire(job: NodeUpgradeJob, entries: list[NodeEntry], context: PlanContext) -> None:
    """Time out the overdue entries, and schedule a reconcile for the deadlines of the others.

    Nothing times out until `offline_after` after CloudHub opened. Nodes could not report while there was no leader or
    the hub was closed or full, and a false timeout could exhaust the failure budget irreversibly.
    """
    fleet = context.fleet
    if not fleet.open_since:
        return
    for index, entry in enumerate(entries):
        if entry.phase != IN_PROGRESS or entry.reason_code in codes.AFTER_SUCCESS:
            continue
        decision = _find_end(job, entry, context)
        entries[index] = ended(entry, decision, context.now) if decision else _expire_entry(job, entry, context)


def _find_end(job: NodeUpgradeJob, entry: NodeEntry, context: PlanContext) -> End | None:
    """Return why an assigned node must end without being started, or None.

    Either an agent that is too old has connected since the assignment, or a preparation step has ended the node.
    """
    has_reported = bool(entry.revision)
    if not has_reported and (end := unfit_agent(job, entry.node_name, context)):
        return end
    assignment = Start(job.metadata.uid, entry.node_name, entry.attempt)
    return None if entry.action_flow else context.updates.preparation.ended.get(assignment)


def _expire_entry(job: NodeUpgradeJob, entry: NodeEntry, context: PlanContext) -> NodeEntry:
    """Return the InProgress entry unchanged while it still has time, and otherwise ended or requeued.

    A node that has not finished any action is requeued instead of failed if its window has closed, etcd now needs
    it, its policy has halted, or an abort has stopped its drain. That happens at once if the node is still being
    prepared. Otherwise it happens at the deadline, in case the node does not respond to the cancel.
    """
    name = entry.node_name
    due_at = context.fleet.excused_until(entry.node_name)
    unprepared = name in context.updates.preparation.unfinished
    is_window_closed = not window_of(job, context.nodes.get(name), context.now).is_open
    etcd = context.facts(EtcdFacts)
    is_needed_by_etcd = endangers_quorum(job, name, context.index.servers, etcd.quorum) or name in etcd.without_turn
    has_lost_drain = unprepared and is_drain_aborted(job, context.nodes.get(name))
    is_cut_short = not entry.action_flow and (is_window_closed or is_needed_by_etcd or has_lost_drain or is_halted(job))

    # `due_at` is so far the time until which the cloud itself may be the cause of the node's silence. The entry's
    # deadline counts from its assignment or last report. Once that has passed, the node still gets its full timeout
    # from the end of its preparation.
    if not (is_cut_short and unprepared):
        due_at = max(due_at, deadline(entry, job.spec))
        if due_at <= context.now:
            due_at = _deadline_after_preparation(entry, job.spec, context)
    if due_at > context.now:
        context.requeue_times.append(due_at)
        return entry
    return moved(entry, context.now, PENDING) if is_cut_short else _overdue(entry, job.spec, context)


def _deadline_after_preparation(entry: NodeEntry, spec: NodeUpgradeJobSpec, context: PlanContext) -> float:
    """Return the deadline counted from the end of the node's preparation, since it is started only then.

    Return 0.0 if this leader did not prepare the node, the job is aborted or a step was rejected.
    """
    name = entry.node_name
    preparation = context.updates.preparation
    prepared_at = context.now if name in preparation.unfinished else preparation.finished_at.get(name)
    if prepared_at is None or spec.abort or name in preparation.rejections:
        return 0.0
    return min(prepared_at, context.now) + (spec.timeout_seconds or DEFAULT_TIMEOUT)


def _overdue(entry: NodeEntry, spec: NodeUpgradeJobSpec, context: PlanContext) -> NodeEntry:
    """Return what becomes of an entry whose deadline has passed.

    It fails if the node could not be prepared, and succeeds if an upstream EdgeCore shows the new version. If the
    node has never reported and is disconnected, `onOffline` decides. Any other entry times out.

    An entry's `revision` is that of the node's last report, so it is 0 if there has been none.
    """
    rejection = context.updates.preparation.rejections.get(entry.node_name)
    unstarted = entry.node_name in context.updates.preparation.unfinished
    if unstarted or (rejection is not None and not entry.revision):
        text = codes.one_line(
            f"the Node could not be cordoned: {rejection or 'the API server did not accept the patch'}"
        )
        return moved(entry, context.now, FAILURE, codes.CORDON_FAILED, text)
    if _is_upgraded_edgecore(entry, spec, context):
        return moved(entry, context.now, SUCCESSFUL, "", "the Node shows the version, but the host sent no report")
    gone = context.fleet.gone_since(entry.node_name)
    if entry.revision or gone is None:
        return moved(entry, context.now, UNKNOWN, codes.TIMED_OUT, _timeout_message(entry, spec))
    decision = on_offline(spec, codes.NOT_CONNECTED, disconnection(entry.node_name, gone, context).reason)
    return ended(entry, decision, context.now) if isinstance(decision, End) else moved(entry, context.now, PENDING)


def _timeout_message(entry: NodeEntry, spec: NodeUpgradeJobSpec) -> str:
    extra_seconds = 0 if entry.reason_code == codes.WAITING else entry.wait_seconds
    return codes.timed_out(f"no report for {(spec.timeout_seconds or DEFAULT_TIMEOUT) + extra_seconds} s")


def _is_upgraded_edgecore(entry: NodeEntry, spec: NodeUpgradeJobSpec, context: PlanContext) -> bool:
    """Return whether the node is an upstream EdgeCore that is Ready at the target version; its report may be lost."""
    node = context.nodes.get(entry.node_name)
    is_upstream = context.fleet.is_upstream(entry.node_name)
    return is_upstream and node is not None and is_ready(node) and same(version_of(node), spec.version)

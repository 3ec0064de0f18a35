"""Decide whether the Node of a host that reported success is healthy, and have the host roll back if it is not.

The entry's reason code holds the state, so a new leader continues where the previous one stopped:

    Verifying -> Successful
              -> RollbackRequested -> RollingBack -> the host's final report (RolledBack or RollbackFailed)
              -> NodeUnhealthy, if no rollback is possible, or the host stops responding during one

After a late report the node holds no slot and no cordon. Its entry keeps its phase while it is verified, and it is
never rolled back, because another job may own the node by then.
"""

import math
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from msgspec import Struct
from msgspec.structs import replace

from beehive.api.nodes.inventory import target_of
from beehive.api.nodes.node import READY_PODS, Node, is_ready, ready_changed_at, version_of
from beehive.api.objects.kind_specs import work_of
from beehive.api.objects.kinds import disrupts, kind_of
from beehive.api.objects.nodeupgradejob import (
    DEFAULT_TIMEOUT,
    FAILURE,
    IN_PROGRESS,
    SUCCESSFUL,
    NodeEntry,
    NodeUpgradeJob,
)
from beehive.api.objects.waits import WaitCode
from beehive.api.values.version import same_tag
from beehive.text import some
from modules.rules.kubeadm import NO_WAY_BACK, upgrades_control_plane
from modules.taskmanager import codes
from modules.taskmanager.cloud.features.etcd.rules import EtcdFacts, is_member
from modules.taskmanager.cloud.features.verification import target_health
from modules.taskmanager.cloud.rules.entries import moved, since
from modules.taskmanager.cloud.rules.model import PlanContext, Wait
from modules.taskmanager.cloud.rules.summary import Note
from modules.taskmanager.cloud.rules.targets import unfit_agent


class Observation(Struct, frozen=True):
    """What this leader has learned about a node under verification, beyond its cached Node."""

    stable_since: float = 0.0
    """When this leader first saw the Node's current readiness and version, and the current state of its Pods."""
    has_lease: bool | None = None
    """Whether the Node has a Lease, or None if that has not been looked up."""
    unready_pods: tuple[str, ...] | None = None
    """The Pods that were Ready before the upgrade and are not now, or None if the Pods have not been listed."""
    pods_listed_at: float = 0.0
    error: str = ""
    """Why the last lookup failed."""
    forbidden: bool = False
    """Whether the API server rejected that lookup, as opposed to not responding."""
    is_renewed: bool = False
    """Whether this leader has seen the Node's Lease renewed. It is looked up only if the job changes no version."""


class VerificationFacts(Struct, frozen=True):
    """What the verifier has observed."""

    observations: Mapping[str, Mapping[str, Observation]] = {}
    """By job UID and node, the observations of the nodes under verification."""
    outages: Sequence[tuple[float, float]] = ()
    """The periods in which no leader could see the API server, oldest first. A current outage ends at infinity."""


_NOT_OBSERVED = Observation()


class Problem(NamedTuple):
    """Why a Node does not count as healthy yet."""

    message: str
    certain: bool = True
    """False if the Node may be healthy, because a lookup has no result yet."""
    polled: bool = False
    """Whether only another lookup can show that the problem has ended."""


def has_verifications(job: NodeUpgradeJob, context: PlanContext) -> bool:
    """Return whether a node of the job is being verified, which is possible even after the job has ended."""
    return job.metadata.uid in context.facts(VerificationFacts).observations


def verify(job: NodeUpgradeJob, entries: list[NodeEntry], context: PlanContext) -> list[Note]:
    """Advance the entries whose hosts have reported success. Return a note for each that is still being verified."""
    notes = []
    observations = context.facts(VerificationFacts).observations.get(job.metadata.uid, {})
    for index, entry in enumerate(entries):
        if entry.reason_code not in codes.AFTER_SUCCESS:
            continue
        if entry.reason_code != codes.VERIFYING:
            entries[index] = _await_rollback(job, entry, context)
            held_at = context.facts(EtcdFacts).rollbacks_held_at.get(entry.node_name, -math.inf)
            if entries[index].reason_code == codes.ROLLBACK_REQUESTED and held_at >= since(entry):
                notes.append(Note(entry.node_name, Wait(WaitCode.ETCD, "its rollback waits until etcd can spare it")))
            continue
        entries[index], awaited = _advance_verification(
            job, entry, observations.get(entry.node_name, _NOT_OBSERVED), context
        )
        if awaited:
            notes.append(Note(entry.node_name, Wait(WaitCode.VERIFYING, f"verifying: {awaited}")))
    return notes


def _advance_verification(
    job: NodeUpgradeJob, entry: NodeEntry, seen: Observation, context: PlanContext
) -> tuple[NodeEntry, str | None]:
    """Return the updated entry and, if the verification continues, what it is waiting for.

    A failure that the agent reports for the target ends the verification at once. A problem of the Node or its Pods has
    until the timeout to go away. After that, the host is rolled back only if the problem is certain and the host's
    absence does not explain it.
    """
    settings = job.spec.verification()
    node = context.nodes.get(entry.node_name)
    if failure := target_health.find_failure(job, entry, context):
        return _failed(job, entry, f"verification failed: {failure}", context), None
    problem = node_problem(job, entry, node, seen.has_lease, seen.is_renewed)
    if problem is None and checked_pods(job, node):
        problem = _pod_problem(seen)
    if problem is None:
        return _finish_if_stable(job, entry, seen, context)

    # A lookup without a response never fails a node. One that the API server forbids does so at the timeout.
    if not problem.certain and not seen.forbidden:
        return entry, f"{problem.message}: {seen.error}" if seen.error else problem.message
    message = problem.message if problem.certain else seen.error
    if not _has_passed(_time_after(since(entry), settings.timeout_seconds, context), context):
        return entry, message
    if not problem.certain:
        return _unhealthy(entry, f"the Node could not be verified, and was not rolled back: {message}", context), None
    if absence := target_health.explain_absence(job, entry, context):
        return _await_return(job, entry, f"{message}, but {absence}", context)
    return _failed(job, entry, f"verification failed after {settings.timeout_seconds} s: {message}", context), None


def _await_return(
    job: NodeUpgradeJob, entry: NodeEntry, message: str, context: PlanContext
) -> tuple[NodeEntry, str | None]:
    """Keep verifying for the job's timeout, because the host may only have lost its power or its connection.

    After that the entry fails without a rollback.
    """
    seconds = job.spec.verification().timeout_seconds + (job.spec.timeout_seconds or DEFAULT_TIMEOUT)
    until = max(_time_after(since(entry), seconds, context), context.fleet.excused_until(entry.node_name))
    if not _has_passed(until, context):
        return entry, message
    return _unhealthy(entry, f"{message}; it was not rolled back", context), None


def _finish_if_stable(
    job: NodeUpgradeJob, entry: NodeEntry, seen: Observation, context: PlanContext
) -> tuple[NodeEntry, str | None]:
    """End the verification once the Node has been healthy for `minReadySeconds`, even if that is after the timeout.

    The Pods must have been listed after that period, and the agent must confirm the target's health. If it does not
    within another timeout, the entry fails without a rollback, because nothing is known against the release.
    """
    settings = job.spec.verification()
    until = 0.0
    if seconds := settings.min_ready_seconds:
        until = _time_after(max(since(entry), seen.stable_since), seconds, context)
        pods_outdated = seen.unready_pods is not None and seen.pods_listed_at < until
        if not _has_passed(until, context) or pods_outdated:
            target_health.watch(job, entry, context, seconds)
            return entry, f"the Node must stay healthy for {seconds} s"
    if doubt := target_health.find_doubt(job, entry, context, until):
        message = f"the target's health is unknown: {doubt}"
        deadline = _time_after(max(since(entry), until), settings.timeout_seconds, context)
        if not _has_passed(max(deadline, context.fleet.excused_until(entry.node_name)), context):
            return entry, f"waiting for a report that the target is healthy ({doubt})"
        return _unhealthy(entry, codes.one_line(f"{message}; it was not rolled back"), context), None
    if unverified := _await_etcd_member(job, entry, max(since(entry), until), context):
        return unverified
    return moved(entry, context.now, SUCCESSFUL, "", entry.reason), None


def _await_etcd_member(
    job: NodeUpgradeJob, entry: NodeEntry, start: float, context: PlanContext
) -> tuple[NodeEntry, str | None] | None:
    """Keep verifying until a probe after `start` has found the Node's etcd member healthy, and then return None.

    At the timeout the entry fails without a rollback, because the cause may be older than the job or lie elsewhere.
    With `allowQuorumLoss`, a Node starts without a report and despite findings, so neither holds it here.
    """
    name = entry.node_name
    verdict = context.facts(EtcdFacts).quorum
    if not is_member(name, context.nodes, verdict) or not disrupts(job.spec, context.nodes.get(name)):
        return None
    was_gated = not job.spec.allow_quorum_loss
    deadline = _time_after(start, job.spec.verification().timeout_seconds, context)
    deadline = max(deadline, context.fleet.excused_until(name))
    is_current = verdict.known if verdict.valid_until is None else not _has_passed(verdict.valid_until, context)
    if is_current:
        probed_at = math.inf if verdict.observed_at is None else verdict.observed_at
        if probed_at < start:
            return entry, "waiting for the next probe of the etcd members"
        if name in verdict.silent_nodes:
            message = "its etcd member is missing or does not respond"
        elif was_gated and name in verdict.doubtful_nodes:
            message = "its etcd member does not count towards the quorum"
        else:
            return None
        is_overdue = probed_at >= deadline
    elif was_gated:
        message = "there is no current report on its etcd member"
        is_overdue = _has_passed(deadline, context)
    else:
        return None
    if not is_overdue:
        return entry, message
    return _unhealthy(entry, f"{message} (see beehive etcd status); it was not rolled back", context), None


def node_problem(
    job: NodeUpgradeJob, entry: NodeEntry, node: Node | None, has_lease: bool | None, is_renewed: bool = False
) -> Problem | None:
    """Return what is wrong with the Node itself, or None.

    If the answer depends on whether the Node has a Lease, and `has_lease` is still None, the problem is uncertain.
    """
    auto = job.spec.verification().node == "Auto"
    if node is None:
        return None if auto else Problem("the Node does not exist")
    if work_of(job.spec):
        return _liveness_problem(job, node, has_lease, is_renewed)
    shown = _shown_version(job, node)
    wanted = job.spec.version_for(entry.node_name)
    has_version = same_tag(shown, wanted)
    ready = is_ready(node)

    # A Ready Node passes if it shows the new version, or if the version that it shows is that of another program.
    if ready and (has_version or not _reports_target(entry, shown)):
        return None
    # A Node without a Lease has no kubelet that would update its status, so Auto does not wait for that.
    if auto and not has_version and (ready or _was_not_ready(job, node)):
        if has_lease is None:
            return Problem("looking up the Node's Lease", certain=False)
        if not has_lease:
            return None
    if not ready:
        return Problem("the Node was not Ready")
    return Problem(f"the Node shows {codes.clean_version(shown)} instead of {wanted}")


def _liveness_problem(job: NodeUpgradeJob, node: Node, has_lease: bool | None, is_renewed: bool) -> Problem | None:
    """Return what is wrong with the Node after a job that changes no version, such as a reboot, or None.

    A Node stays Ready for a while after its kubelet has stopped, so its Lease must also have been renewed.
    """
    # With Auto, a Node that was not Ready before the job need not become Ready, provided that it has no Lease. It then
    # has no kubelet that would update its status.
    is_excused = job.spec.verification().node == "Auto" and not is_ready(node) and _was_not_ready(job, node)
    if not (is_ready(node) or is_excused):
        return Problem("the Node was not Ready")
    if has_lease is None:
        return Problem("looking up the Node's Lease", certain=False)
    if has_lease and is_excused:
        return Problem("the Node was not Ready")
    return Problem("the Node's Lease has not been renewed", polled=True) if has_lease and not is_renewed else None


def _shown_version(job: NodeUpgradeJob, node: Node) -> str:
    """Return the version in the Node's status, or an empty string if it belongs to another program than the target.

    If the job names no target, the Node may show the version of the host's default target although the inventory
    does not say so. It never shows that of Beehive's agent.
    """
    target = target_of(node, job.spec.target)
    is_other = target is not None and not target.shown_by_node and (target.agent or job.spec.target is not None)
    return "" if is_other else version_of(node)


def _reports_target(entry: NodeEntry, shown: str) -> bool:
    """Return whether the Node's version is that of the upgraded program, and not of another, such as its kubelet.

    That is so if it equals the version that the host replaced. A very large job may have had no room to store that
    version, and then it is assumed.
    """
    return bool(shown) and (not entry.historic_version or same_tag(shown, entry.historic_version))


def _was_not_ready(job: NodeUpgradeJob, node: Node) -> bool:
    """Return whether a Node that is not Ready has been so since before the job started."""
    return job.spec.starts_not_ready() and ready_changed_at(node) <= (job.status.start_time or "")


def checked_pods(job: NodeUpgradeJob, node: Node | None) -> list[str]:
    """Return the Pods that must be Ready again, which were recorded on the Node when it was cordoned."""
    if node is None or not job.spec.verification().pods:
        return []
    return [name for name in (node.metadata.annotations or {}).get(READY_PODS, "").split(",") if name]


def _pod_problem(seen: Observation) -> Problem | None:
    if seen.unready_pods is None:
        return Problem("listing the node's Pods", certain=False)
    return Problem(f"Pods are not Ready again: {some(seen.unready_pods)}") if seen.unready_pods else None


def _failed(job: NodeUpgradeJob, entry: NodeEntry, cause: str, context: PlanContext) -> NodeEntry:
    """Return the entry after a failed verification: with a rollback requested if possible, and otherwise failed."""
    if not kind_of(job).reversible:
        return _unhealthy(entry, cause, context)
    if (node := context.nodes.get(entry.node_name)) and upgrades_control_plane(job.spec, node):
        return _unhealthy(entry, f"{cause}; {NO_WAY_BACK}", context)
    if job.spec.is_rollback:  # undoing it would return to the version that the operator wants to leave
        return _unhealthy(entry, f"the backup was restored, but {cause}", context)
    if entry.phase != IN_PROGRESS:
        return _unhealthy(entry, f"{cause}; not rolled back, because the host's report came late", context)
    requested = moved(entry, context.now, IN_PROGRESS, codes.ROLLBACK_REQUESTED, codes.one_line(cause))
    return _await_rollback(job, replace(requested, wait_seconds=entry.wait_seconds), context)


def _await_rollback(job: NodeUpgradeJob, entry: NodeEntry, context: PlanContext) -> NodeEntry:
    """End the entry if its agent cannot roll back, or has sent no report for `timeoutSeconds`."""
    fleet = context.fleet
    requested = entry.reason_code == codes.ROLLBACK_REQUESTED
    if requested and (fleet.is_upstream(entry.node_name) or unfit_agent(job, entry.node_name, context)):
        return _unhealthy(entry, f"{entry.reason}; the agent is too old to roll back on request", context)

    # While the hubs are not open, the host cannot report, so nothing times out.
    if not fleet.open_since:
        return entry
    seconds = (job.spec.timeout_seconds or DEFAULT_TIMEOUT) + entry.wait_seconds
    start = max(since(entry), context.facts(EtcdFacts).rollbacks_held_at.get(entry.node_name, 0.0))
    until = max(_time_after(start, seconds, context), fleet.excused_until(entry.node_name))
    if not _has_passed(until, context):
        return entry
    silence = "did not respond to the rollback request" if requested else "began to roll back, but sent no result"
    return _unhealthy(entry, f"{entry.reason}; the host {silence} within {seconds} s", context)


def _unhealthy(entry: NodeEntry, reason: str, context: PlanContext) -> NodeEntry:
    return moved(entry, context.now, FAILURE, codes.NODE_UNHEALTHY, codes.one_line(reason.removeprefix("; ")))


def _time_after(start: float, seconds: float, context: PlanContext) -> float:
    """Return the time at which `seconds` have passed since `start`, without counting the outages.

    Each outage that overlaps the period extends it by the part that lies after `start`. The extended period may then
    reach the next outage. The result is infinite during an outage that has not ended.
    """
    end = start + seconds
    for began, ended in context.facts(VerificationFacts).outages:
        if ended > start and began < end:
            end += ended - max(began, start)
    return end


def _has_passed(moment: float, context: PlanContext) -> bool:
    """Return whether this time has come. If it has not, schedule a reconcile for it."""
    if context.now < moment < math.inf:
        context.requeue_times.append(moment)
    return moment <= context.now

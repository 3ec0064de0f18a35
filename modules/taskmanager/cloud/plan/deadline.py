"""Compute the deadline of an InProgress node, and its entry after the deadline has passed."""

import math

from beehive.api.node import is_ready, version_of
from beehive.api.nodeupgradejob import (
    DEFAULT_TIMEOUT,
    FAILURE,
    IN_PROGRESS,
    PENDING,
    SKIPPED,
    SUCCESSFUL,
    UNKNOWN,
    NodeEntry,
    NodeUpgradeJob,
    NodeUpgradeJobSpec,
)
from beehive.api.version import same
from modules.taskmanager import codes
from modules.taskmanager.cloud.plan.eligibility import offline
from modules.taskmanager.cloud.plan.entries import moved, since
from modules.taskmanager.cloud.plan.model import PlanContext

OWNERS_LIMIT = 3600
"""Seconds that a node is assumed to wait for its administrator's confirmation if it reported no limit."""


def deadline(entry: NodeEntry, spec: NodeUpgradeJobSpec) -> float:
    """Return the deadline of an InProgress entry, in seconds since the epoch."""
    waits = (entry.wait_seconds or OWNERS_LIMIT) if entry.reason_code == codes.WAITING else 0
    return since(entry) + waits + (spec.timeout_seconds or DEFAULT_TIMEOUT)


def expire(job: NodeUpgradeJob, entries: list[NodeEntry], scene: PlanContext) -> None:
    """Time out the overdue entries, and schedule a reconcile for the deadlines of the others.

    Nothing times out until `offline_after` after CloudHub opened. Nodes could not report while there was no leader or
    the hub was closed, and a false timeout could exhaust the failure budget irreversibly.
    """
    fleet = scene.fleet
    if not fleet.open_since:
        return
    for index, entry in enumerate(entries):
        if entry.phase != IN_PROGRESS:
            continue
        at = max(deadline(entry, job.spec), fleet.open_since + fleet.offline_after)
        if at <= scene.now:
            at = _since_cordon(entry, job.spec, scene)
        if at <= scene.now:
            entries[index] = _overdue(entry, job.spec, scene)
        else:
            scene.alarms.append(at)


def _since_cordon(entry: NodeEntry, spec: NodeUpgradeJobSpec, scene: PlanContext) -> float:
    """Return the deadline counted from the cordon, since a node is started only once it is cordoned.

    Return 0.0 if this leader did not cordon the node, the job is aborted or the cordon was rejected.
    """
    stood = scene.news.cordoned_at.get(entry.node_name)
    if stood is None or spec.abort or entry.node_name in scene.news.cordons:
        return 0.0
    return min(stood, scene.now) + (spec.timeout_seconds or DEFAULT_TIMEOUT)


def _overdue(entry: NodeEntry, spec: NodeUpgradeJobSpec, scene: PlanContext) -> NodeEntry:
    refused = scene.news.cordons.get(entry.node_name)
    untold = scene.news.cordoned_at.get(entry.node_name) == math.inf
    if untold or (refused is not None and not entry.revision):
        text = codes.sentence(f"it could not be cordoned: {refused or 'the API server did not take the patch'}")
        return moved(entry, scene.now, FAILURE, codes.CORDON_FAILED, text)
    if _is_believed(entry, spec, scene):
        return moved(entry, scene.now, SUCCESSFUL, "", "its node shows the version; it did not report")
    gone = scene.fleet.gone_since(entry.node_name)
    if entry.revision or gone is None:
        return moved(entry, scene.now, UNKNOWN, codes.TIMED_OUT, _silence(spec))
    return unreachable(entry, spec, scene, codes.NOT_CONNECTED, offline(entry.node_name, scene)[1])


def _silence(spec: NodeUpgradeJobSpec) -> str:
    return f"no word for {spec.timeout_seconds or DEFAULT_TIMEOUT} s"


def unreachable(entry: NodeEntry, spec: NodeUpgradeJobSpec, scene: PlanContext, code: str, why: str) -> NodeEntry:
    """Apply `onOffline` to an unreachable node's entry. `Wait` keeps the entry Pending or returns it to Pending."""
    if spec.on_offline == "Wait":
        return entry if entry.phase == PENDING else moved(entry, scene.now, PENDING)
    phase = FAILURE if spec.on_offline == "Fail" else SKIPPED
    return moved(entry, scene.now, phase, code, f"{why}; onOffline is {spec.on_offline}")


def _is_believed(entry: NodeEntry, spec: NodeUpgradeJobSpec, scene: PlanContext) -> bool:
    """Return whether the node is an upstream EdgeCore that is Ready at the target version; its report may be lost."""
    node = scene.nodes.get(entry.node_name)
    legacy = scene.fleet.online.get(entry.node_name, False)
    return legacy and node is not None and is_ready(node) and same(version_of(node), spec.version)

"""Choose the nodes to start next, within the job's concurrency and failure budget. Older jobs have priority."""

import msgspec

from beehive.api.node import is_etcd, version_of
from beehive.api.nodeupgradejob import (
    DEFAULT_TIMEOUT,
    IN_PROGRESS,
    INIT,
    PENDING,
    JobStatus,
    NodeEntry,
    NodeUpgradeJob,
    NodeUpgradeJobSpec,
)
from modules.taskmanager import codes
from modules.taskmanager.cloud.plan.deadline import unreachable
from modules.taskmanager.cloud.plan.eligibility import lasting, offline
from modules.taskmanager.cloud.plan.entries import Budget, in_flight, moved, since
from modules.taskmanager.cloud.plan.model import Holder, PlanContext
from modules.taskmanager.cloud.plan.summary import Note

BUSY_PAUSE = 30.0
"""Seconds after which a busy node is tried again if it has not reported that it is free."""
_LARGE_WAVE, _AHEAD = 500, 8


def head_start(spec: NodeUpgradeJobSpec, status: JobStatus) -> int:
    """Return how many nodes to assign ahead of the rest after this status, or 0 to assign all at once.

    An eighth of a large first batch goes ahead. The smaller write returns sooner, and those nodes are cordoned while
    the next write is in progress.
    """
    wave = min(spec.concurrency, status.pending)
    return wave // _AHEAD if status.phase == INIT and wave > _LARGE_WAVE else 0


def mark(job: NodeUpgradeJob, entries: list[NodeEntry], scene: PlanContext) -> list[Note]:
    """Assign Pending nodes to the free slots. Return a note for each node that must wait despite a free slot.

    The failure budget is checked before each assignment, so a node that fails its checks here counts at once.
    """
    notes: list[Note] = []
    slots = (head_start(job.spec, job.status) or job.spec.concurrency) - in_flight(entries)
    budget = Budget(job.spec.failure_tolerate, entries)
    for index, entry in enumerate(entries):
        if slots <= 0 or budget.exceeded:
            break
        if entry.phase != PENDING:
            continue
        judged, note = _judge(job, entry, scene)
        entries[index] = judged
        budget.count(judged)
        if judged.phase == IN_PROGRESS:
            slots -= 1
            scene.taken[entry.node_name] = Holder(job.metadata.uid, job.metadata.name)
        elif note:
            notes.append(Note(entry.node_name, note))
    return notes


def _judge(job: NodeUpgradeJob, entry: NodeEntry, scene: PlanContext) -> tuple[NodeEntry, str]:
    """Run the checks for one Pending node. Return its updated entry and, if it must wait, the reason."""
    name = entry.node_name
    if other := scene.taken_by_other(name, job):
        return entry, f"in flight for job {other}"
    if entry.reason_code and (waits := _set_back(job, entry, scene)):
        return entry, waits
    if closed := lasting(entry, job.spec, scene):
        return closed, ""
    code, why, at = offline(name, scene)
    if code:
        return unreachable(entry, job.spec, scene, code, why), why
    if why:
        if at is not None:
            scene.alarms.append(at)
        return entry, why
    if older := scene.wanted_by_older(name, job):
        return entry, f"job {older} is older and wants it too"
    if beside := _etcd_in_flight(name, scene):
        return entry, f"etcd nodes go one at a time, and {beside} is in flight"
    if scene.news.critical is None:
        if is_etcd(scene.nodes[name]):
            return entry, "whether etcd can spare it is not known yet"
    elif name in scene.news.critical:
        return _at_risk(entry, scene), codes.explain(PENDING, codes.QUORUM_AT_RISK, "")
    return _marked(entry, scene), ""


def _set_back(job: NodeUpgradeJob, entry: NodeEntry, scene: PlanContext) -> str:
    """Return why a requeued node must still wait, or "". An offline node does not wait, since it cannot report."""
    pause, text = 0.0, ""
    if entry.reason_code == codes.BUSY and entry.node_name not in scene.news.free:
        pause, text = BUSY_PAUSE, entry.reason or "busy with another attempt"
    elif entry.reason_code == codes.CANCELLING:
        pause, text = job.spec.timeout_seconds or DEFAULT_TIMEOUT, "still works on an attempt that was set back"
    at = since(entry) + pause
    if not text or scene.now >= at or offline(entry.node_name, scene)[0]:
        return ""
    scene.alarms.append(at)
    return text


def _etcd_in_flight(name: str, scene: PlanContext) -> str:
    """Return another InProgress etcd node if this node is an etcd node too, and "" otherwise.

    The set of critical nodes can be one probe cycle old, and two members that can each be spared may not be spared
    together.
    """
    if not is_etcd(scene.nodes[name]):
        return ""
    others = (other for other in scene.taken if other != name and other in scene.nodes)
    return next((other for other in others if is_etcd(scene.nodes[other])), "")


def _at_risk(entry: NodeEntry, scene: PlanContext) -> NodeEntry:
    if entry.reason_code == codes.QUORUM_AT_RISK:
        return entry
    return moved(entry, scene.now, PENDING, codes.QUORUM_AT_RISK, codes.explain(PENDING, codes.QUORUM_AT_RISK, ""))


def _marked(entry: NodeEntry, scene: PlanContext) -> NodeEntry:
    version = version_of(scene.nodes[entry.node_name])
    begun = msgspec.structs.replace(entry, historic_version=codes.version_word(version), current_version="")
    return moved(begun, scene.now, IN_PROGRESS)

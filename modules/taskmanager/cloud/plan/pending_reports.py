"""Merge a job's pending reports into its entries. This is the first step in planning the job."""

from collections.abc import Mapping, Sequence
from operator import attrgetter

from msgspec.structs import replace

from beehive.api.nodeupgradejob import IN_PROGRESS, PENDING, NodeEntry, NodeUpgradeJob
from beehive.environment import rfc3339
from beehive.messages.tasks import TaskReport
from modules.taskmanager import codes
from modules.taskmanager.cloud.plan.entries import entries_of
from modules.taskmanager.cloud.plan.reports import fold

_REVISION = attrgetter("revision")


def heard(job: NodeUpgradeJob, said: Mapping[str, Sequence[TaskReport]], now: float) -> Sequence[NodeEntry]:
    """Return the job's entries with each node's reports merged in. An unchanged entry is the same object."""
    old = entries_of(job.status)
    if not said:
        return old
    return [_told(entry, said[entry.node_name], job, now) if entry.node_name in said else entry for entry in old]


def _told(entry: NodeEntry, said: Sequence[TaskReport], job: NodeUpgradeJob, now: float) -> NodeEntry:
    folded = entry
    for report in sorted(said, key=_REVISION, reverse=True):  # newest first, which makes the older ones cheap
        folded = fold(folded, report, job)
    if folded == entry:
        return entry
    if entry.phase == PENDING and folded.phase == IN_PROGRESS:
        text = codes.explain(PENDING, codes.CANCELLING, "")
        folded = replace(
            entry, reason_code=codes.CANCELLING, reason=text, revision=folded.revision, action_flow=folded.action_flow
        )
    return replace(folded, since=rfc3339(now))

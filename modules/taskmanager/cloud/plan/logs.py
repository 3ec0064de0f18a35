"""Keep the log lines of failed nodes in the job's status, so that they are deleted with the job.

The first failures keep theirs, because they are the closest to the cause. Logs use only the room that the entries
leave, and give it up when the entries grow.
"""

from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from beehive.api.objects.nodeupgradejob import FAILURE, JobStatus, NodeLog, NodeUpgradeJob
from beehive.api.validation.size import MAX_OBJECT_SIZE, RESERVE, base_size, json_size
from beehive.api.values.limits import MAX_LOG_LINE_LENGTH, MAX_LOG_LINES, MAX_LOGS
from beehive.messages.tasks import TaskReport
from modules.taskmanager import codes
from modules.taskmanager.cloud.plan.size import size
from modules.taskmanager.cloud.rules.entries import entries_of


def with_logs(job: NodeUpgradeJob, status: JobStatus, reports: Mapping[str, Sequence[TaskReport]]) -> JobStatus:
    """Return the job's next status with the logs of the attempts that have failed, and of no others."""
    if status is job.status or not (status.logs or status.failed):
        return status
    failed = {entry.node_name: entry.attempt for entry in entries_of(status) if entry.phase == FAILURE}
    logs = {log.node_name: log for log in status.logs or () if failed.get(log.node_name) == log.attempt}
    for node in sorted(failed.keys() & reports.keys()):
        for report in reports[node]:
            has_room = node in logs or len(logs) < MAX_LOGS
            if report.log and report.attempt == failed[node] and has_room:
                lines = tuple(codes.one_line(line, MAX_LOG_LINE_LENGTH) for line in report.log[-MAX_LOG_LINES:])
                logs[node] = NodeLog(node_name=node, attempt=report.attempt, lines=lines)
    kept = list(logs.values())
    if kept:
        room = MAX_OBJECT_SIZE - RESERVE - base_size(job.spec, job.metadata) - sum(map(size, entries_of(status)))
        while kept and json_size(kept) > room:
            kept.pop()
    return replace(status, logs=tuple(kept) or None)

"""Jobs and entries for the tests of command output."""

from typing import Any

from beehive.api.objects.nodeupgradejob import JobStatus, NodeEntry, NodeUpgradeJob
from beehive.environment import rfc3339
from tests.support.fakes.jobs import START, a_job, an_entry, result, with_status

NOW = START + 240


def job_with(*entries: NodeEntry, phase: str = "InProgress", begun: float = START, **more: Any) -> NodeUpgradeJob:
    """Build a job with these entries and matching status counters."""
    spec = more.pop("spec", {})
    count = [entry.phase for entry in entries]
    status = JobStatus(
        phase=phase, start_time=rfc3339(begun), node_status=entries, total=len(entries),
        pending=count.count("Pending"), in_progress=count.count("InProgress"), successful=count.count("Successful"),
        failed=count.count("Failure"), skipped=count.count("Skipped"), unknown=count.count("Unknown"),
        done=f"{len(entries) - count.count('Pending') - count.count('InProgress')}/{len(entries)}", **more,
    )  # fmt: skip
    return with_status(a_job(*(entry.node_name for entry in entries), created=begun, **spec), status)


def in_progress(node: str, *actions: str, ago: float = 40, **more: Any) -> NodeEntry:
    flow = tuple(result(action) for action in actions) or None
    return an_entry(node, "InProgress", action_flow=flow, since=rfc3339(NOW - ago), historic_version="v1.22.0", **more)


def done(count: int) -> list[NodeEntry]:
    return [an_entry(f"done-{number}", "Successful", historic_version="v1.22.0") for number in range(count)]

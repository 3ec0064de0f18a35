"""Count the warnings of a revision's hosts by code, and keep the counts when its jobs are deleted."""

from collections.abc import Sequence

from beehive.api.objects.noderollout import RolloutWarning
from beehive.api.objects.nodeupgradejob import NodeUpgradeJob
from beehive.api.objects.remarks.status import warned_nodes

_MAX_NAMED = 20


def update_warnings(
    earlier: Sequence[RolloutWarning], jobs: Sequence[NodeUpgradeJob]
) -> tuple[RolloutWarning, ...] | None:
    """Return the warnings of a status, given its stored ones and the revision's jobs that still exist."""
    rows = {row.code: row for row in earlier}
    codes = sorted({*rows, *(code for job in jobs for code in job.status.warnings or ())})
    return tuple(_updated(rows.get(code) or RolloutWarning(code=code), jobs) for code in codes) or None


def _updated(row: RolloutWarning, jobs: Sequence[NodeUpgradeJob]) -> RolloutWarning:
    """Return one code's row. The count never falls, because a later result does not undo what a host has warned of."""
    counts = {job.metadata.name: count for job in jobs if (count := (job.status.warnings or {}).get(row.code))}
    stored_counts = row.jobs or {}
    if counts == stored_counts:
        return row
    entries = (entry for job in jobs if job.metadata.name in counts for entry in job.status.node_status or ())
    in_jobs = warned_nodes(entries).get(row.code, [])
    names = tuple(dict.fromkeys((*row.nodes, *in_jobs)))
    in_deleted_jobs = row.in_deleted_jobs + sum(count for name, count in stored_counts.items() if name not in counts)

    # While the row names all its nodes, the count is exact. After that, a node of a deleted job that warns again
    # counts twice.
    names_all = row.count == len(row.nodes)
    count = len(names) if names_all else max(row.count, in_deleted_jobs + len(set(in_jobs)))
    return RolloutWarning(
        code=row.code, count=count, nodes=names[:_MAX_NAMED], jobs=counts or None, in_deleted_jobs=in_deleted_jobs
    )

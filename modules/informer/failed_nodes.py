"""Count the nodes whose last upgrade has failed and that have not been repaired since, whichever jobs still exist."""

from collections import Counter
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from beehive.api.health import health_of
from beehive.api.inventory import HEALTHY, history_key, running_version
from beehive.api.node import Node
from beehive.api.nodeupgradejob import FAILURE, SUCCESSFUL, UNKNOWN, NodeEntry, NodeUpgradeJob
from beehive.api.reasons import ReasonCode, bounded
from beehive.api.version import is_newer, same
from beehive.module_metrics import Labels


class _Result(NamedTuple):
    """How one node has ended in one job."""

    job: NodeUpgradeJob
    entry: NodeEntry


def count_failed_nodes(jobs: Iterable[NodeUpgradeJob], nodes: Mapping[str, Node]) -> dict[Labels, float]:
    """Count the nodes whose last job failed and that are not repaired, by reason code and once for each target."""
    counts: Counter[Labels] = Counter({(ReasonCode.ROLLBACK_FAILED.value,): 0})
    for job, entry in _find_last_results(list(jobs), nodes):
        node = nodes.get(entry.node_name)
        if node is not None and entry.phase != SUCCESSFUL and not _is_repaired(job, entry, node):
            counts[bounded(entry.reason_code),] += 1
    return {labels: float(count) for labels, count in counts.items()}


def _find_last_results(jobs: list[NodeUpgradeJob], nodes: Mapping[str, Node]) -> Iterable[_Result]:
    """Return the last result for each target of the nodes that have failed in any job.

    A failed rollback remains the result until a later job succeeds or the node is repaired.
    """
    failed = {
        entry.node_name
        for job in jobs
        if job.status.failed or job.status.unknown
        for entry in job.status.node_status or ()
        if entry.phase in (FAILURE, UNKNOWN)
    }
    if not failed:
        return ()
    results = [
        _Result(job, entry)
        for job in jobs
        for entry in job.status.node_status or ()
        if entry.node_name in failed and entry.phase in (SUCCESSFUL, FAILURE, UNKNOWN)
    ]
    last: dict[tuple[str, str], _Result] = {}
    for job, entry in sorted(results, key=lambda result: result.entry.since):
        node = nodes.get(entry.node_name)
        if node is None:
            continue
        # `history_key` is the same whether a job names the Node's default target or leaves the target out.
        key = entry.node_name, history_key(node, job.spec.target)
        earlier = last.get(key)
        # A later attempt that fails too has not repaired a host which a rollback left broken.
        if entry.phase != SUCCESSFUL and earlier and _is_still_broken(earlier, node):
            continue
        last[key] = _Result(job, entry)
    return last.values()


def _is_still_broken(result: _Result, node: Node) -> bool:
    """Return whether the result is a failed rollback from which the Node has not recovered."""
    return result.entry.reason_code == ReasonCode.ROLLBACK_FAILED and not _is_repaired(result.job, result.entry, node)


def _is_repaired(job: NodeUpgradeJob, entry: NodeEntry, node: Node) -> bool:
    """Return whether the Node shows that it has recovered from its failure in this job.

    Only the Node is examined, because the job that repaired it may have been deleted. After a failed rollback, the
    target must be healthy. After any other failure, it must run the job's version and be working, or have been upgraded
    past that version since. If no health is reported, only such a later upgrade counts.
    """
    health = health_of(node, job.spec.target)
    version = running_version(node, job.spec.target)
    wanted = job.spec.version_for(entry.node_name)
    # A newer version counts only if the node did not already run it before this job.
    has_moved_on = not job.spec.is_rollback and is_newer(version, wanted) and version != entry.historic_version
    if entry.reason_code == ReasonCode.ROLLBACK_FAILED:
        return health.state == HEALTHY if health else has_moved_on
    return has_moved_on or (same(version, wanted) and health is not None and health.is_working)

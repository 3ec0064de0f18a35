"""The planner's rules for `spec.prefetch`: record the nodes' results, and start no node that is still downloading."""

from collections.abc import Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace

from beehive.api.objects.noderollout import PREFETCH_LABEL
from beehive.api.objects.nodeupgradejob import PENDING, PREFETCH_DONE, PREFETCH_FAILED, NodeEntry, NodeUpgradeJob
from beehive.api.objects.waits import WaitCode
from modules.taskmanager import codes
from modules.taskmanager.cloud.rules.model import ALLOW, Decision, PlanContext, Wait
from modules.taskmanager.cloud.rules.result import Failed, Ok


class PrefetchFacts(Struct, frozen=True):
    """By job UID and Pending node, the result of its last prefetch."""

    prefetches: Mapping[str, Mapping[str, Ok[None] | Failed]] = {}


def prefetches(job: NodeUpgradeJob) -> bool:
    """Return whether the job's nodes download ahead of their turn. A rollback downloads nothing."""
    return job.spec.prefetch is not None and not job.spec.is_rollback


def prefetched(job: NodeUpgradeJob, entry: NodeEntry, context: PlanContext) -> Decision:
    """Wait for the node's first prefetch, so that it does not download while it is cordoned and holds a slot.

    A node whose prefetch has failed starts as it would without one, and its check then decides whether it fails.
    """
    if stage := (job.metadata.labels or {}).get(PREFETCH_LABEL):
        return Wait(WaitCode.PREFETCHING, f"this job only prefetches for stage {stage} of its rollout")
    if entry.prefetch or not prefetches(job) or not context.fleet.is_served(entry.node_name):
        return ALLOW
    return Wait(WaitCode.PREFETCHING, "the image is being prefetched")


def record_prefetches(job: NodeUpgradeJob, entries: list[NodeEntry], context: PlanContext) -> None:
    """Write the nodes' results into their entries. Another message of an entry takes precedence."""
    results = context.facts(PrefetchFacts).prefetches.get(job.metadata.uid, {})
    if not results:
        return
    for index, entry in enumerate(entries):
        result = results.get(entry.node_name)
        if result is None or entry.phase != PENDING:
            continue
        updated = replace(
            entry,
            prefetch=PREFETCH_FAILED if isinstance(result, Failed) else PREFETCH_DONE,
            reason=entry.reason if entry.reason_code else _describe(result),
        )
        if updated != entry:
            entries[index] = updated


def _describe(result: Ok[None] | Failed) -> str:
    return codes.one_line(f"prefetch failed: {result.reason}") if isinstance(result, Failed) else ""


def count_prefetched(job: NodeUpgradeJob, entries: Sequence[NodeEntry]) -> int | None:
    """Return the value of `status.prefetched`."""
    return [entry.prefetch for entry in entries].count(PREFETCH_DONE) if prefetches(job) else None


def failed_prefetches(job: NodeUpgradeJob, entries: Sequence[NodeEntry]) -> list[NodeEntry]:
    """Return the Pending entries that show why their prefetch failed."""
    if not prefetches(job):
        return []
    pending = (entry for entry in entries if entry.phase == PENDING)
    return [entry for entry in pending if entry.prefetch == PREFETCH_FAILED and entry.reason and not entry.reason_code]

"""Choose the finished jobs to delete. The jobs are the rollout's memory, so those that it still needs are kept."""

from collections.abc import Sequence

from beehive.api.noderollout import CATCH_UP_STAGE, ROLLBACK_STAGE
from beehive.api.nodeupgradejob import NodeUpgradeJob
from modules.rollout.plan.jobs import OwnedJob
from modules.rollout.plan.ledger import AT_VERSION, OFFLINE, UNSTARTED, Ledger, Record

_MAX_AT_ONCE = 10


def prunable(ledger: Ledger, jobs: Sequence[OwnedJob]) -> tuple[NodeUpgradeJob, ...]:
    """Return the oldest jobs that are not needed, beyond the history limit."""
    finished = [one for one in jobs if not one.is_open and not one.job.metadata.deletion_timestamp]
    limit = ledger.rollout.spec.history_limit
    if len(finished) <= limit:
        return ()
    needed = _needed(ledger)
    spare = [one.job for one in finished if one.name not in needed]
    return tuple(spare[: max(0, len(spare) - limit)][:_MAX_AT_ONCE])


def _needed(ledger: Ledger) -> set[str]:
    """Return the names of the jobs whose loss would change a decision. The newest one numbers the next."""
    current = {name: record for name, record in ledger.records.items() if not _is_redundant(ledger, name, record)}
    needed = {record.owned.name for record in (*current.values(), *ledger.rollbacks.values())}
    needed.update(one.name for one in ledger.jobs[-1:])
    # An older entry for a node would count again if the job with the newer one were deleted first.
    newest = {**ledger.records, **ledger.rollbacks}
    for owned in ledger.jobs:
        if owned.stage != ROLLBACK_STAGE:
            superseded = (newest.get(name) for name in owned.job.spec.node_names or ())
            needed.update(one.owned.name for one in superseded if one is not None and one.owned is not owned)
    return needed


def _is_redundant(ledger: Ledger, name: str, record: Record) -> bool:
    """Return whether a catch-up job's entry says nothing that the Node does not show."""
    if record.owned.stage != CATCH_UP_STAGE or ledger.status.failure is not None:
        return False
    return record.state in (OFFLINE, UNSTARTED) or (
        ledger.versions.get(name) == AT_VERSION and ledger.has_version(name)
    )

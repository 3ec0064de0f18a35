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
    needed = {record.owned.name for name, record in ledger.records.items() if not _is_redundant(ledger, name, record)}
    rollbacks = (one for one in ledger.jobs if one.stage == ROLLBACK_STAGE)  # they cancel the entries of earlier jobs
    return needed | {one.name for one in (*rollbacks, *ledger.jobs[-1:])}


def _is_redundant(ledger: Ledger, name: str, record: Record) -> bool:
    """Return whether a catch-up job's entry says nothing that the Node does not show."""
    if record.owned.stage != CATCH_UP_STAGE or ledger.status.failure is not None:
        return False
    return record.state in (OFFLINE, UNSTARTED) or (
        ledger.versions.get(name) == AT_VERSION and ledger.has_version(name)
    )

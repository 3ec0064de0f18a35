"""Choose the finished jobs to delete. No decision needs them, so they are kept only for people to read."""

from beehive.api.noderollout import CATCH_UP_STAGE
from beehive.api.nodeupgradejob import NodeUpgradeJob
from modules.rollout.plan.classify import DECLINED, FAILED, Snapshot

_MAX_AT_ONCE = 10


def find_prunable(snapshot: Snapshot) -> tuple[NodeUpgradeJob, ...]:
    """Return the oldest jobs beyond the history limit.

    The jobs of the current revision's stages and rollbacks are kept in addition, and so are its newest job and a
    catch-up job that says why a node has failed or was skipped.
    """
    finished = [one for one in snapshot.owned if not one.is_open and not one.job.metadata.deletion_timestamp]
    limit, unresolved = snapshot.rollout.spec.history_limit, set(snapshot.find(FAILED, DECLINED))
    newest = snapshot.status.last_job
    spare = [
        one.job
        for one in finished
        if one.revision != snapshot.status.revision
        or (
            one.stage == CATCH_UP_STAGE
            and one.sequence < newest
            and unresolved.isdisjoint(one.job.spec.node_names or ())
        )
    ]
    return tuple(spare[: max(0, len(spare) - limit)][:_MAX_AT_ONCE])

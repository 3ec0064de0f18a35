"""Delete finished jobs when their `ttlSecondsAfterFinished` has passed."""

from beehive.environment import Environment, from_rfc3339
from modules.taskmanager.cloud.cache import ClusterCache
from modules.taskmanager.cloud.job_state import JobState
from modules.taskmanager.cloud.requeue import RequeueTimer
from modules.taskmanager.cloud.writes import JobWriter


def delete_expired(cache: ClusterCache, writer: JobWriter, timer: RequeueTimer, environment: Environment) -> None:
    """Start deleting the expired jobs, and schedule a reconcile for the next one that expires."""
    for state in cache.states.values():
        expires = _expires_at(state)
        if expires is None:
            continue
        at = max(timer.now + expires - environment.now(), state.not_before)
        if at > timer.now:
            timer.soon(at)
        else:
            writer.delete(state)


def _expires_at(state: JobState) -> float | None:
    """Return the wall-clock time at which the job expires, or None if it has no TTL or still has work to do."""
    ttl = state.job.spec.ttl_seconds_after_finished
    if ttl is None or state.active or state.deleting or state.has_finalizer:
        return None
    if state.writing or state.pending or state.after_success():
        return None
    try:
        return from_rfc3339(state.job.status.completion_time or "") + ttl
    except ValueError:
        return None

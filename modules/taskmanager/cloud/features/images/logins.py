"""Keeps the registry logins of the unfinished ImagePrePullJobs in memory, and reads their Secrets again regularly."""

from msgspec.structs import replace

from beehive.api.nodeupgradejob import NodeUpgradeJob
from beehive.api.work import Pull, work_of
from beehive.messages.kubernetes import Unreachable
from beehive.messages.logins import Logins, ReadLogins
from beehive.messages.tasks import StartTask
from modules.taskmanager.cloud.cache import ClusterCache
from modules.taskmanager.cloud.requests import AsyncRequests, LoginsRead
from modules.taskmanager.cloud.requeue import RequeueTimer

REFRESH_SECONDS = 30.0
"""How long a Secret is still used after it was changed, deleted or unlabelled."""
_RETRY_SECONDS = 2.0
_UNREAD = Logins(problem="reading the pull Secrets", is_transient=True)


class PullLogins:
    """The logins of one leader term, by job UID and retry. A retry never sees what an earlier one has read."""

    def __init__(self, cache: ClusterCache, requests: AsyncRequests, timer: RequeueTimer) -> None:
        self._cache, self._requests, self._timer = cache, requests, timer
        self._found: dict[tuple[str, int], Logins] = {}
        self._due: dict[tuple[str, int], float | None] = {}
        """When to read again, on the event loop's clock, or None while a request is running."""

    def reconcile(self) -> dict[str, Logins]:
        """Start the reads that are due. Return, by job UID, why a job's logins are not available."""
        jobs = (state.job for state in self._cache.unsettled.values() if state.active and not state.stopped)
        wanted = {_key(job): request for job in jobs if (request := _request(job))}
        self._found = {key: self._found.get(key, _UNREAD) for key in wanted}
        self._due = {key: self._due.get(key, self._timer.now) for key in wanted}
        for key, due in self._due.items():
            if due is not None and due > self._timer.now:
                self._timer.soon(due)
            elif due is not None:
                self._read(key, wanted[key])
        return {uid: found for (uid, _), found in self._found.items() if found.problem}

    def _read(self, key: tuple[str, int], request: ReadLogins) -> None:
        self._due[key], term = None, self._requests.term

        def then(answer: Logins | Unreachable, _: float) -> LoginsRead:
            found = Logins(problem=answer.reason, is_transient=True) if isinstance(answer, Unreachable) else answer
            return LoginsRead(term=term, uid=key[0], retry=key[1], answer=found)

        self._requests.ask(request, then)

    def handle_response(self, result: LoginsRead) -> None:
        """Store what was read."""
        if (key := (result.uid, result.retry)) in self._found:
            self._found[key] = result.answer
            self._due[key] = self._timer.now + (_RETRY_SECONDS if result.answer.problem else REFRESH_SECONDS)

    def added_to(self, command: StartTask, job: NodeUpgradeJob) -> StartTask | None:
        """Return the command with the job's logins, or None while it is not known whether there are any."""
        found = self._found.get(_key(job), _UNREAD) if _request(job) else None
        if found is None:
            return command
        return None if found.is_transient else replace(command, logins=found.items)


def _key(job: NodeUpgradeJob) -> tuple[str, int]:
    return job.metadata.uid, job.spec.retry


def _request(job: NodeUpgradeJob) -> ReadLogins | None:
    work = work_of(job.spec)
    return ReadLogins(secrets=work.secrets(), images=work.images) if isinstance(work, Pull) and work.secrets() else None

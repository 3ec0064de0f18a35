"""Keeps the registry logins of the unfinished ImagePrePullJobs in memory, and reads their Secrets again regularly."""

from functools import partial

from msgspec.structs import replace

from beehive.api.objects.kind_specs import Pull, work_of
from beehive.api.objects.nodeupgradejob import NodeUpgradeJob
from beehive.messages.kubernetes import Unreachable
from beehive.messages.logins import Logins, ReadLogins
from beehive.messages.tasks import StartTask
from modules.taskmanager.cloud.features.base import Feature
from modules.taskmanager.cloud.features.images.rules import LoginFacts
from modules.taskmanager.cloud.lookup import Lookup
from modules.taskmanager.cloud.rules.result import Failed, Ok, Pending, Result

REFRESH_SECONDS = 30.0
"""How long a Secret is still used after it was changed, deleted or unlabelled."""
_RETRY_SECONDS = 2.0


class PullLogins(Feature):
    """The logins by job UID and retry. A retry never sees what an earlier one has read."""

    asks = (ReadLogins,)

    def set_up(self) -> None:
        self._logins = Lookup[tuple[str, int], Logins](
            self._term, self._is_needed, _RETRY_SECONDS, ok_for=REFRESH_SECONDS, failed_for=_RETRY_SECONDS
        )

    def observe(self) -> LoginFacts:
        results = {}
        for uid, state in self._cache.unsettled.items():
            request = _request(state.job)
            key = _key(state.job)
            if request and self._is_needed(key):
                results[uid] = self._logins.get(key, partial(self._read, request))
        return LoginFacts({uid: result for uid, result in results.items() if not isinstance(result, Ok)})

    def amend_start(self, command: StartTask, job: NodeUpgradeJob, node: str) -> StartTask | None:
        """Return the command with the job's logins, or None while it is not known whether there are any."""
        if _request(job) is None:
            return command
        result = self._logins.peek(_key(job))
        if isinstance(result, Ok):
            return replace(command, logins=result.value.items)
        if isinstance(result, Failed):
            return replace(command, logins=())
        return None

    def _is_needed(self, key: tuple[str, int]) -> bool:
        uid, _ = key
        state = self._cache.unsettled.get(uid)
        return state is not None and state.active and not state.stopped and _key(state.job) == key

    async def _read(self, request: ReadLogins) -> Result[Logins]:
        answer = await self._term.requests.response(request)
        if isinstance(answer, Unreachable):
            return Pending(answer.reason)
        if answer.is_transient:
            return Pending(answer.problem)
        return Failed(answer.problem) if answer.problem else Ok(answer)


def _key(job: NodeUpgradeJob) -> tuple[str, int]:
    return job.metadata.uid, job.spec.retry


def _request(job: NodeUpgradeJob) -> ReadLogins | None:
    work = work_of(job.spec)
    return ReadLogins(secrets=work.secrets(), images=work.images) if isinstance(work, Pull) and work.secrets() else None

"""Download and check a job's image before the node's turn. Any step of an upgrade takes precedence.

The prefetch of a reboot is its check, by which the cloud learns whether the node must be drained at all.
"""

import contextlib
import logging
from collections import Counter
from collections.abc import Callable

import anyio
import anyio.abc
import anyio.to_thread
from msgspec import UNSET

from beehive.api.objects.nodeupgradejob import PREFETCH_DONE, PREFETCH_FAILED
from beehive.api.objects.reasons import ReasonCode
from beehive.errors import InboxFullError, UndeliverableError
from beehive.messages.host import RunStep
from beehive.messages.tasks import PrefetchReport, PrefetchTask, TaskSpec
from beehive.messages.uplink import SendToCloud
from beehive.module import Endpoint
from modules.upgrader.agent.steps import StepRunner
from modules.upgrader.attempt import inspection
from modules.upgrader.attempt.hosts import Hosts
from modules.upgrader.attempt.kind import PREFETCH, Step
from modules.upgrader.host.host import Host
from modules.upgrader.host.lock import current_holder
from modules.upgrader.targets import NoSuchTargetError

_LOCK_POLL = 1.0
"""Seconds between two checks for a keadm that was started by hand, and that may download to the same directory."""
_log = logging.getLogger(__name__)


class Prefetcher:
    """The runner of at most one prefetch. It stores nothing but the image, since the cloud repeats its request."""

    def __init__(
        self,
        hosts: Hosts,
        endpoint: Endpoint,
        group: anyio.abc.TaskGroup,
        now: Callable[[], float],
        downloaded: Counter[str],
    ) -> None:
        self._hosts = hosts
        self._endpoint = endpoint
        self._group = group
        self._now = now
        self._downloaded = downloaded
        self._uid = ""
        """The UID of the job whose prefetch is running and has not been stopped."""
        self._scope = anyio.CancelScope()
        self._files = anyio.Lock()
        """Held by a prefetch for as long as it may write files, which can be a moment after it was stopped."""

    def handle(self, task: PrefetchTask, busy: str) -> None:
        """Start a prefetch, report that it still runs, or stop it if the task has no spec.

        `busy` names the job whose attempt is running, if any.
        """
        if task.spec is None:
            if task.uid == self._uid:
                self.stop()
        elif busy:
            self._group.start_soon(self._report, task, PREFETCH_FAILED, f"the host is busy with job {busy}")
        elif task.uid == self._uid:
            self._group.start_soon(self._report, task)
        else:
            self.stop()
            self._uid = task.uid
            self._scope = anyio.CancelScope()
            self._group.start_soon(self._run, task, task.spec, self._scope)

    def stop(self) -> None:
        """Stop the running prefetch. What it has downloaded is kept."""
        self._uid = ""
        self._scope.cancel()

    async def stopped(self) -> None:
        """Wait until no stopped prefetch writes files any more."""
        if self._files.locked():
            async with self._files:
                pass

    async def _run(self, task: PrefetchTask, spec: TaskSpec, scope: anyio.CancelScope) -> None:
        with scope:
            async with self._files:
                problem, code = await self._prefetch(task, spec)
            if scope.cancel_called:
                return
            self._uid = ""
            if not problem:
                outcome = "done"
            elif spec.work:  # A check may also find that there is nothing to do, which is no failure.
                outcome = f"ended: {problem}"
            else:
                outcome = f"failed: {problem}"
            _log.info("prefetch %s", outcome, extra={"job": task.job, "version": spec.version})
            result = PREFETCH_FAILED if problem else PREFETCH_DONE
            await self._report(task, result, problem, code if spec.work else "")

    async def _prefetch(self, task: PrefetchTask, spec: TaskSpec) -> tuple[str, str]:
        """Stage the image. Return why that failed and its reason code, or empty strings."""
        try:
            if spec.work:
                host = await anyio.to_thread.run_sync(self._hosts.whole)
            else:
                host = await anyio.to_thread.run_sync(self._hosts.get, spec.target)
        except NoSuchTargetError as error:
            return error.reason, ReasonCode.NO_SUCH_TARGET

        def progressed(_: object) -> None:
            self._group.start_soon(self._report, task)

        request = RunStep(job=task.job, uid=task.uid, attempt=task.attempt, step=PREFETCH, spec=spec)
        # This result stays if the step is cancelled because another process takes the host lock.
        failure: tuple[str, str] = "keadm is running on the host", ReasonCode.BUSY
        async with anyio.create_task_group() as group:
            group.start_soon(_cancel_when_locked, host, group.cancel_scope)
            done = await StepRunner(Step(host, request, progressed, self._now, self._downloaded)).run()
            failure = ("", "") if done.ok else (done.reason, done.code)
            group.cancel_scope.cancel()
        return failure

    async def _report(self, task: PrefetchTask, result: str = "", reason: str = "", code: str = "") -> None:
        report = PrefetchReport(job=task.job, uid=task.uid, result=result, reason=reason, code=code or UNSET)
        with contextlib.suppress(InboxFullError, UndeliverableError):
            await self._endpoint.send(SendToCloud(body=report))


async def _cancel_when_locked(host: Host, scope: anyio.CancelScope) -> None:
    while not await anyio.to_thread.run_sync(_is_locked, host):  # noqa: ASYNC110 - another process holds the lock
        await anyio.sleep(_LOCK_POLL)
    scope.cancel()


def _is_locked(host: Host) -> bool:
    """Return whether another operation holds the host lock, other than a keadm that has its result and is exiting."""
    holder = current_holder(host.layout.lock)
    if holder is None or holder.step in ("", PREFETCH) or inspection.is_finishing(host):
        return False
    return current_holder(host.layout.lock) == holder  # It may have exited since the first look.

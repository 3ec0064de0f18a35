"""Download and check a job's image before the node's turn. Any step of an upgrade takes precedence.

The prefetch of a reboot is its check, by which the cloud learns whether the node must be drained at all.
A rehearsal runs in the same place, and so gives way to any attempt too.
"""

import contextlib
import logging
from collections.abc import Awaitable, Callable
from functools import partial

import anyio
import anyio.abc
import anyio.to_thread
from msgspec import UNSET, UnsetType

from beehive.api.objects.nodeupgradejob import CHECK, PREFETCH_DONE, PREFETCH_FAILED
from beehive.api.objects.reasons import ReasonCode
from beehive.api.objects.rehearsal import Finding
from beehive.errors import InboxFullError, UndeliverableError
from beehive.messages.host import RunStep, StepDone
from beehive.messages.tasks import PrefetchReport, PrefetchTask, TaskSpec
from beehive.messages.uplink import SendToCloud
from beehive.module import Endpoint
from modules.upgrader.agent.rehearsal import rehearse
from modules.upgrader.attempt import inspection
from modules.upgrader.attempt.hosts import Hosts
from modules.upgrader.attempt.kind import PREFETCH, Outcome, step_done
from modules.upgrader.host.host import Host
from modules.upgrader.host.lock import current_holder
from modules.upgrader.targets import NoSuchTargetError

RunOneStep = Callable[[RunStep, Callable[[object], object]], Awaitable[StepDone]]
"""Runs a step, and calls the function whenever it makes progress."""
_LOCK_POLL = 1.0
"""Seconds between two checks for a keadm that was started by hand, and that may download to the same directory."""
_log = logging.getLogger(__name__)


class Prefetcher:
    """The runner of at most one prefetch. It stores nothing but the image, since the cloud repeats its request."""

    def __init__(self, hosts: Hosts, endpoint: Endpoint, group: anyio.abc.TaskGroup, run_step: RunOneStep) -> None:
        self._hosts = hosts
        self._endpoint = endpoint
        self._group = group
        self._run_step = run_step
        self._task: PrefetchTask | None = None
        """The task that is running and has not been stopped."""
        self._scope = anyio.CancelScope()
        self._files = anyio.Lock()
        """Held by a prefetch for as long as it may write files, which can be a moment after it was stopped."""

    def handle(self, task: PrefetchTask, busy: str) -> None:
        """Start a prefetch, report that it still runs, or stop it if the task has no spec.

        `busy` names the job whose attempt is running, if any.
        """
        running = self._task
        if task.spec is None:
            if running and (task.uid, task.attempt) == (running.uid, running.attempt):
                self.stop()
        elif running and (task.uid, task.attempt) == (running.uid, running.attempt):
            self._group.start_soon(self._report, task)
        elif busy or (running and task.rehearses and not task.attempt):  # A rehearsal delays no real work.
            reason = f"the host is busy with job {busy or (running and running.job)}"
            self._group.start_soon(self._report, task, PREFETCH_FAILED, reason)
        else:
            self.stop()
            self._task = task
            self._scope = anyio.CancelScope()
            self._group.start_soon(self._run, task, task.spec, self._scope)

    def stop(self) -> None:
        """Stop the running prefetch. What it has downloaded is kept."""
        self._task = None
        self._scope.cancel()

    async def stopped(self) -> None:
        """Wait until no stopped prefetch writes files any more."""
        if self._files.locked():
            async with self._files:
                pass

    async def _run(self, task: PrefetchTask, spec: TaskSpec, scope: anyio.CancelScope) -> None:
        step = RunStep(
            job=task.job, uid=task.uid, attempt=task.attempt, step=CHECK if task.rehearses else PREFETCH, spec=spec
        )
        findings: tuple[Finding, ...] | UnsetType = UNSET
        with scope:
            async with self._files:
                if task.rehearses:
                    done, findings = await rehearse(
                        step, partial(self._perform, task, step), precedes_drain=bool(task.precedes_drain)
                    )
                else:
                    done = await self._perform(task, step)
            if scope.cancel_called:
                return
            self._task = None
            is_check = spec.work or task.rehearses  # It may also find that there is nothing to do, which is no failure.
            outcome = "done" if done.ok else f"{'ended' if is_check else 'failed'}: {done.reason}"
            what = "rehearsal" if task.rehearses else "prefetch"
            _log.info("%s %s", what, outcome, extra={"job": task.job, "version": spec.version})
            if done.ok:
                await self._report(task, PREFETCH_DONE, findings=findings)
            else:
                await self._report(task, PREFETCH_FAILED, done.reason, done.code if is_check else "", findings)

    async def _perform(self, task: PrefetchTask, step: RunStep) -> StepDone:
        """Run the step, unless another process takes the host lock meanwhile."""
        done = step_done(step, Outcome(False, ReasonCode.BUSY, "keadm is running on the host"))
        async with anyio.create_task_group() as group:
            host = await anyio.to_thread.run_sync(self._hosts.whole)
            group.start_soon(_cancel_when_locked, host, task.uid, group.cancel_scope)
            try:
                done = await self._run_step(step, lambda _: self._group.start_soon(self._report, task))
            except NoSuchTargetError as error:
                done = step_done(step, Outcome(False, ReasonCode.NO_SUCH_TARGET, error.reason))
            group.cancel_scope.cancel()
        return done

    async def _report(
        self,
        task: PrefetchTask,
        result: str = "",
        reason: str = "",
        code: str = "",
        findings: tuple[Finding, ...] | UnsetType = UNSET,
    ) -> None:
        report = PrefetchReport(
            job=task.job,
            uid=task.uid,
            attempt=task.attempt,
            result=result,
            reason=reason,
            code=code or UNSET,
            findings=findings,
        )
        with contextlib.suppress(InboxFullError, UndeliverableError):
            await self._endpoint.send(SendToCloud(body=report))


async def _cancel_when_locked(host: Host, uid: str, scope: anyio.CancelScope) -> None:
    while not await anyio.to_thread.run_sync(_is_locked, host, uid):  # noqa: ASYNC110 - another process holds the lock
        await anyio.sleep(_LOCK_POLL)
    scope.cancel()


def _is_locked(host: Host, uid: str) -> bool:
    """Return whether another operation holds the host lock, other than a keadm that has its result and is exiting."""
    holder = current_holder(host.layout.lock)
    if holder is None or holder.step in ("", PREFETCH) or holder.uid == uid or inspection.is_finishing(host):
        return False
    return current_holder(host.layout.lock) == holder  # It may have exited since the first look.

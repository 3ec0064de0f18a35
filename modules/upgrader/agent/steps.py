"""Runs one step of any kind that keadm executes, and turns its outcome or its error into a `StepDone`."""

import contextlib
import logging
import pkgutil

import anyio
import anyio.from_thread
import anyio.to_thread
from msgspec.structs import asdict, replace

from beehive.api.nodeupgradejob import BACK_UP, CHECK, WAITING_CONFIRMATION
from beehive.api.reasons import ReasonCode
from beehive.api.work import PULL
from beehive.environment import Environment
from beehive.error_boundary import ErrorBoundary
from beehive.errors import RejectedError, UnavailableError
from beehive.messages.host import ConfirmationGiven, StepDone, Waiting
from beehive.observe import describe
from modules.upgrader.attempt import confirmation
from modules.upgrader.attempt.deferral import RETRY_SECONDS, DeferredError
from modules.upgrader.attempt.kind import Kind, Outcome, Step, Task
from modules.upgrader.attempt.request import load_request
from modules.upgrader.host import reboots
from modules.upgrader.host.checks import ExplainedError
from modules.upgrader.host.lock import Busy
from modules.upgrader.kinds.table import row_for
from modules.upgrader.redaction import describe_error, log_excerpt, sanitised

STOPPABLE = (CHECK, WAITING_CONFIRMATION, BACK_UP, PULL)
"""The steps that do not affect the running service. The others are run by keadm and cannot be cancelled."""
_CONFIRMATION_POLL = 2.0


class StepRunner:
    """The runner of one step. An unexpected exception fails the step, and only cancellation propagates."""

    def __init__(self, step: Step) -> None:
        self._step, self._host, self._task = step, step.host, step.task
        self._decided = anyio.Event()

    async def run(self) -> StepDone:
        """Run the step, or detect that it has already completed, and return its result."""
        task, boundary = self._task, ErrorBoundary("a step", Environment(), logging.getLogger(__name__))
        with boundary.guarding(job=task.job, step=task.step) as guard:
            outcome = await self._outcome(task)
        if guard.error:
            outcome = _failure_outcome(f"internal error {guard.incident}: {describe(guard.error)}", task)
        return step_done(task, replace(outcome, reason=sanitised(outcome.reason)))

    async def _outcome(self, task: Task) -> Outcome:
        try:
            _, version = self._step.key, self._step.version  # Both are validated before they become part of a path.
            kind: Kind = pkgutil.resolve_name(row_for(self._host.layout, task.spec.work).place)
            if task.step == WAITING_CONFIRMATION:
                return await self._wait(task, version or kind.subject)
            handler = kind.steps.get(task.step)
            outcome = (
                await handler(self._step) if handler else _failure_outcome(f"{task.step[:32]!r} is not a step", task)
            )
            if outcome.ok and task.step == CHECK:
                outcome = replace(outcome, wait_seconds=outcome.wait_seconds + self._silence(kind))
        except DeferredError as deferral:
            outcome = Outcome(ok=False, code=ReasonCode.BUSY, reason=deferral.line, wait_seconds=RETRY_SECONDS)
        except Busy as error:
            outcome = Outcome(ok=False, code=ReasonCode.BUSY, reason=error.holder.describe(self._step.now()))
        except ExplainedError as error:
            outcome = replace(_failure_outcome(error.reason, task), log=log_excerpt(error.lines))
        except (RejectedError, UnavailableError, OSError) as error:
            outcome = _failure_outcome(describe_error(error), task)
        return outcome

    def _silence(self, kind: Kind) -> float:
        """Return how long the target's hooks and a reboot may take. Raises RejectedError if a reboot is impossible."""
        config = self._host.config
        seconds = sum(hook.timeout for hooks in config.target.hooks.by_name().values() for hook in hooks)
        if not kind.may_reboot(self._host):
            return seconds
        reboots.check_possible(config)
        return seconds + config.reboot_timeout

    async def _wait(self, task: Task, subject: str) -> Outcome:
        host, layout = self._host, self._host.layout
        # A request to keadm shows that this attempt was confirmed before the agent lost its journal.
        if not task.spec.require_confirmation or load_request(layout, task.uid, task.attempt):
            return Outcome()
        waiting = Waiting(
            job=task.job,
            uid=task.uid,
            attempt=task.attempt,
            version=subject,
            since=self._step.now(),
            target=task.spec.target,
        )
        confirmation.wait_for(host.files, layout, waiting)
        while (decision := confirmation.load_decision(layout, task.uid, task.attempt)) is None:
            # Poll as well, because another process may write the decision.
            with anyio.move_on_after(_CONFIRMATION_POLL):
                await self._decided.wait()
            self._decided = anyio.Event()
        confirmation.stop_waiting(host.files, layout)
        self._step.publish(
            ConfirmationGiven(uid=task.uid, attempt=task.attempt, confirmed=decision.confirmed, reason=decision.reason)
        )
        if decision.confirmed:
            return Outcome()
        return Outcome(False, ReasonCode.REJECTED, decision.reason or "rejected by the host's administrator")

    def notify_decision(self) -> None:
        """Wake the waiting step to check for the administrator's decision."""
        self._decided.set()

    async def stopped(self) -> StepDone:
        """Withdraw the confirmation request of a cancelled step. After a mere restart, the agent resumes the wait."""
        layout, task = self._host.layout, self._task
        waiting = confirmation.load_waiting(layout)
        if waiting and (waiting.uid, waiting.attempt) == (task.uid, task.attempt):
            with contextlib.suppress(OSError):
                confirmation.stop_waiting(self._host.files, layout)
        return step_done(task, Outcome(False, code=ReasonCode.ABORTED, reason="stopped because the job was cancelled"))


def step_done(task: Task, outcome: Outcome) -> StepDone:
    """Return the message that reports the outcome of a step."""
    return StepDone(uid=task.uid, attempt=task.attempt, step=task.step, **asdict(outcome))


def _failure_outcome(text: str, task: Task) -> Outcome:
    code = ReasonCode.CHECK_FAILED if task.step == CHECK else f"{task.step[:32]}Failed"
    return Outcome(ok=False, code=code, reason=text, to_version=task.spec.version)

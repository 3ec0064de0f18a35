"""Runs one step of any kind that keadm executes, and turns its outcome or its error into a `StepDone`."""

import contextlib
import pkgutil

import anyio
from msgspec.structs import replace

from beehive.api.nodeupgradejob import BACK_UP, CHECK, WAITING_CONFIRMATION
from beehive.api.reasons import ReasonCode
from beehive.api.work import PULL
from beehive.errors import RejectedError
from beehive.messages.host import ConfirmationGiven, StepDone, Waiting
from modules.upgrader.attempt import confirmation
from modules.upgrader.attempt.kind import ABORTED, Kind, Outcome, Step, Task, run_guarded, step_done
from modules.upgrader.attempt.request import load_request
from modules.upgrader.host import reboots
from modules.upgrader.kinds.table import row_for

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
        return step_done(self._task, await run_guarded(self._task, self._outcome, self._step.now))

    async def _outcome(self) -> Outcome:
        task = self._task
        _, version = self._step.key, self._step.version  # Both are validated before they become part of a path.
        kind: Kind = pkgutil.resolve_name(row_for(self._host.layout, task.spec.work).place)
        if task.step == WAITING_CONFIRMATION:
            return await self._wait(task, version or kind.subject)
        if task.step not in kind.steps:
            raise RejectedError(f"{task.step[:32]!r} is not a step")
        outcome = await kind.steps[task.step](self._step)
        if outcome.ok and task.step == CHECK:
            return replace(outcome, wait_seconds=outcome.wait_seconds + self._silence(kind))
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
        return step_done(task, ABORTED)

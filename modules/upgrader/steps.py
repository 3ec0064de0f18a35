"""Implements the steps of an upgrade on a host. Each step is idempotent and returns a `StepDone`."""

import contextlib
import logging
import os
import time
from collections.abc import Awaitable, Callable
from typing import TypeAlias

import anyio
import anyio.to_thread
from msgspec import Struct
from msgspec.structs import replace

from beehive.api.nodeupgradejob import BACK_UP, CHECK, ROLL_BACK, UPGRADE, WAITING_CONFIRMATION
from beehive.environment import Environment
from beehive.error_boundary import ErrorBoundary
from beehive.errors import RejectedError, UnavailableError
from beehive.messages.host import AttemptResult, ConfirmationGiven, RunStep, StepDone, Waiting, WatchStep
from beehive.observe import describe
from beehive.text import shortened
from modules.upgrader import checks, confirmation, inspection, staging
from modules.upgrader.checks import Objection
from modules.upgrader.host import resources
from modules.upgrader.host.host import Host
from modules.upgrader.host.lock import Busy, Holder, held, who_holds
from modules.upgrader.host.names import attempt_key, checked_version
from modules.upgrader.host.process import boot_id
from modules.upgrader.keadm_runner import KeadmRunner, needs_image
from modules.upgrader.redaction import LONGEST
from modules.upgrader.redaction import reason as sentence
from modules.upgrader.supply import supply
from modules.upgrader.tool.prune import make_room, sweep
from modules.upgrader.tool.result import ROLLBACK_FAILED

Task: TypeAlias = RunStep | WatchStep
STOPPABLE = (CHECK, WAITING_CONFIRMATION, BACK_UP)
"""The steps that do not affect the running service. The others are run by keadm and cannot be cancelled."""
_LOOK_AGAIN = 2.0
_LOOK_SOON = 0.05
_LETTING_GO = 10.0
"""Seconds to wait for keadm to exit after it records its result. It notifies EdgeCore and the cloud in that time."""


class Outcome(Struct, frozen=True):
    """The result of a step, before it is converted to a `StepDone` message."""

    ok: bool = True
    code: str = ""
    reason: str = ""
    from_version: str = ""
    to_version: str = ""


class Steps:
    """The runner of upgrade steps. An unexpected exception fails its step, and only cancellation propagates."""

    def __init__(
        self, host: Host, publish: Callable[[ConfirmationGiven], None], now: Callable[[], float] = time.time
    ) -> None:
        self._host = host
        self._publish = publish
        self._now = now
        self._spoke = anyio.Event()
        self._seam = ErrorBoundary("a step", Environment(), logging.getLogger(__name__))
        self._meaning: dict[str, Callable[[Task], Awaitable[Outcome]]] = {
            CHECK: self._check,
            WAITING_CONFIRMATION: self._wait,
            BACK_UP: self._back_up,
            UPGRADE: self._upgrade,
            ROLL_BACK: self._roll_back,
        }

    async def run(self, task: Task) -> StepDone:
        """Run a step, or detect that it has already completed, and return its result."""
        with self._seam.guarding(job=task.job, step=task.step) as guard:
            outcome = await self._outcome(task)
        if guard.error:
            outcome = _failed(f"internal error {guard.incident}: {describe(guard.error)}", task)
        return StepDone(
            uid=task.uid,
            attempt=task.attempt,
            step=task.step,
            ok=outcome.ok,
            code=outcome.code,
            reason=sentence(outcome.reason),
            from_version=outcome.from_version,
            to_version=outcome.to_version,
        )

    async def _outcome(self, task: Task) -> Outcome:
        try:
            attempt_key(task.uid, task.attempt)
            checked_version(task.spec.version)
            meaning = self._meaning.get(task.step)
            outcome = await meaning(task) if meaning else _failed(f"{task.step[:32]!r} is not a step", task)
        except Busy as error:
            outcome = Outcome(ok=False, code="Busy", reason=error.holder.phrase(self._now()))
        except (RejectedError, UnavailableError) as error:
            outcome = _failed(error.reason, task)
        except OSError as error:
            where = f"{error.filename}: " if error.filename else ""
            outcome = _failed(f"{where}{error.strerror or error}", task)
        return outcome

    # ---- Check ----------------------------------------------------------------------------------------------------

    async def _check(self, task: Task) -> Outcome:
        spec, version = task.spec, checked_version(task.spec.version)
        await self._until_let_go()
        await anyio.to_thread.run_sync(self._check_free, task)
        await anyio.to_thread.run_sync(self._host.check_unit)
        installed = await anyio.to_thread.run_sync(self._host.installed)
        objection = (
            checks.judge_tool(spec.upgrade_tool, self._host.config.providers)
            or checks.judge_version(installed, version, allow_downgrade=spec.allow_downgrade)
            or checks.unknown_items(spec.check_items)
        )
        if objection is None:
            await anyio.to_thread.run_sync(self._clean_up, task, installed)
            objection = checks.judge_load(
                await anyio.to_thread.run_sync(self._measured, spec.check_items), self._host.config.limits
            )
        if objection is None and needs_image(self._host, spec.upgrade_tool):
            objection = await self._bring(task, version)
        if objection:
            return Outcome(False, objection.code, objection.reason, installed, version)
        return Outcome(from_version=installed, to_version=version)

    async def _until_let_go(self) -> None:
        """Wait for a keadm that has recorded its result to exit.

        Its attempt may already have been reported, so its lock must not make the next attempt fail as busy.
        """
        with anyio.move_on_after(_LETTING_GO):
            # Poll, because the lock is held by another process.
            while await anyio.to_thread.run_sync(inspection.is_ending, self._host):  # noqa: ASYNC110
                await anyio.sleep(_LOOK_SOON)

    def _check_free(self, task: Task) -> None:
        holder = who_holds(self._host.layout.lock)
        if inspection.busy_with(holder, task.uid, task.attempt, self._now()):
            raise Busy(holder or Holder(), self._now())

    def _clean_up(self, task: Task, installed: str) -> None:
        """Delete leftovers of earlier attempts before measuring, or a disk filled by them would fail every check."""
        host, version = self._host, task.spec.version
        with contextlib.suppress(Busy, OSError), held(host.layout.lock, self._holder(task)):
            sweep(host, version)
            make_room(host, installed, version)

    def _measured(self, items: tuple[str, ...]) -> dict[str, float]:
        measured: dict[str, float] = {}
        if "cpu" in items:
            measured["cpu"] = resources.cpu_percent()
        if "mem" in items:
            measured["mem"] = resources.mem_percent()
        if "disk" in items:
            for path in self._host.config.limits.disk_paths:
                measured[f"disk {path}"] = resources.disk_percent(self._host.layout.below(path))
        return measured

    async def _bring(self, task: Task, version: str) -> Objection | None:
        brought = await supply(self._host, staging.image_request(task.spec.image, version, task.spec.digests))
        if isinstance(brought, Objection):
            return brought
        if task.spec.upgrade_tool == checks.IMAGE_KEADM and not brought.keadm:
            raise RejectedError(f"upgradeTool is {checks.IMAGE_KEADM}, and the image has no {staging.KEADM_IN_IMAGE}")
        return None

    # ---- WaitingConfirmation --------------------------------------------------------------------------------------

    async def _wait(self, task: Task) -> Outcome:
        if not task.spec.require_confirmation:
            return Outcome()
        host, layout = self._host, self._host.layout
        version = checked_version(task.spec.version)
        asked = Waiting(job=task.job, uid=task.uid, attempt=task.attempt, version=version, since=self._now())
        confirmation.wait_for(host.files, layout, asked)
        while (word := confirmation.said(layout, task.uid, task.attempt)) is None:
            with anyio.move_on_after(_LOOK_AGAIN):  # Poll as well, because another process may write the decision.
                await self._spoke.wait()
            self._spoke = anyio.Event()
        confirmation.stop_waiting(host.files, layout)
        self._publish(
            ConfirmationGiven(uid=task.uid, attempt=task.attempt, confirmed=word.confirmed, reason=word.reason)
        )
        if word.confirmed:
            return Outcome()
        return Outcome(False, "Rejected", word.reason or "rejected by the node's owner")

    def owner_spoke(self) -> None:
        """Wake the waiting step to check for the administrator's decision."""
        self._spoke.set()

    def stopped(self, task: Task) -> None:
        """Withdraw the confirmation request of a cancelled step. After a mere restart, the agent resumes the wait."""
        layout = self._host.layout
        asked = confirmation.waiting(layout)
        if asked and (asked.uid, asked.attempt) == (task.uid, task.attempt):
            with contextlib.suppress(OSError):
                confirmation.stop_waiting(self._host.files, layout)

    # ---- BackUp ---------------------------------------------------------------------------------------------------

    async def _back_up(self, task: Task) -> Outcome:
        return await anyio.to_thread.run_sync(self._back_up_now, task)

    def _back_up_now(self, task: Task) -> Outcome:
        host = self._host
        host.files.directory(host.layout.etc)
        with held(host.layout.lock, self._holder(task)):
            installed = host.installed()
            made = host.back_up(installed)
        return Outcome(True, "", f"backed up {made.summary()}", installed, checked_version(task.spec.version))

    def _holder(self, task: Task) -> Holder:
        return Holder(
            job=task.job,
            uid=task.uid,
            attempt=task.attempt,
            step=task.step,
            pid=os.getpid(),
            boot=boot_id(),
            since=self._now(),
        )

    # ---- Upgrade, RollBack ----------------------------------------------------------------------------------------

    async def _upgrade(self, task: Task) -> Outcome:
        return self._with_down_time(
            task, _of_verdict(UPGRADE, await KeadmRunner(self._host, task, self._now).upgrade())
        )

    async def _roll_back(self, task: Task) -> Outcome:
        return self._with_down_time(
            task, _of_verdict(ROLL_BACK, await KeadmRunner(self._host, task, self._now).roll_back())
        )

    def _with_down_time(self, task: Task, outcome: Outcome) -> Outcome:
        record = inspection.record_of(self._host, task.uid, task.attempt)
        # A service that is still down has no final downtime.
        if outcome.code == ROLLBACK_FAILED or not (record and record.down):
            return outcome
        down = f"{self._host.service.name} was down for {record.down:.1f} s"
        why = shortened(sentence(outcome.reason), LONGEST - len(down) - 2)
        return replace(outcome, reason=f"{why}; {down}" if why else down)


def _of_verdict(step: str, verdict: AttemptResult) -> Outcome:
    """Convert keadm's result. A successful rollback is a failure of `Upgrade` but a success of `RollBack`."""
    ok = verdict.ok and step in (verdict.step, ROLL_BACK)
    return Outcome(ok, verdict.code, verdict.reason, verdict.from_version, verdict.to_version)


def _failed(text: str, task: Task) -> Outcome:
    code = "CheckFailed" if task.step == CHECK else f"{task.step[:32]}Failed"
    return Outcome(ok=False, code=code, reason=text, to_version=task.spec.version)

"""Implements the steps of an upgrade, configuration update or reboot. Each is idempotent and returns a `StepDone`."""

import contextlib
import logging
import os
import time
from collections import Counter
from collections.abc import Awaitable, Callable
from functools import partial
from typing import TypeAlias

import anyio
import anyio.from_thread
import anyio.to_thread
from msgspec import Struct
from msgspec.structs import replace

from beehive.api.nodeupgradejob import BACK_UP, CHECK, ROLL_BACK, UPGRADE, WAITING_CONFIRMATION, Build
from beehive.api.work import ConfigUpdate, Reboot
from beehive.environment import Environment
from beehive.error_boundary import ErrorBoundary
from beehive.errors import RejectedError, UnavailableError
from beehive.messages.host import AttemptResult, ConfirmationGiven, RunStep, StepDone, StepProgress, Waiting, WatchStep
from beehive.observe import describe
from beehive.text import shortened
from modules.upgrader.attempt import confirmation, inspection
from modules.upgrader.attempt.deferral import RETRY_SECONDS, DeferredError
from modules.upgrader.attempt.record import open_records
from modules.upgrader.attempt.request import load_request
from modules.upgrader.attempt.result import (
    CONTROL_PLANE_HALTED,
    HOOK_FAILED,
    REBOOT_FAILED,
    ROLLBACK_FAILED,
    ignored_probes,
)
from modules.upgrader.attempt.runner import KeadmRunner, needs_image
from modules.upgrader.host import checks, kubeadm, preflight, reboots, resources
from modules.upgrader.host.backup import load_backup
from modules.upgrader.host.checks import CheckFailure
from modules.upgrader.host.host import Host
from modules.upgrader.host.lock import Busy, Holder, current_holder, held
from modules.upgrader.host.names import attempt_key, checked_version
from modules.upgrader.host.ownership import ownership_note
from modules.upgrader.host.process import boot_id
from modules.upgrader.kinds.configuration import steps as config_steps
from modules.upgrader.kinds.configuration.planning import has_begun
from modules.upgrader.kinds.kubeadm.commands import ExplainedError, Kubeadm
from modules.upgrader.kinds.reboot import steps as reboot_steps
from modules.upgrader.redaction import MAX_REASON, log_excerpt, sanitised
from modules.upgrader.staging import stager
from modules.upgrader.staging.download import Download
from modules.upgrader.versions.providers import check_provider, check_signable
from modules.upgrader.versions.prune import prune_staged, sweep

Task: TypeAlias = RunStep | WatchStep
STOPPABLE = (CHECK, WAITING_CONFIRMATION, BACK_UP)
"""The steps that do not affect the running service. The others are run by keadm and cannot be cancelled."""
PREFETCH = "Prefetch"
"""The part of `Check` that downloads and checks the image. It belongs to no attempt."""
_CONFIRMATION_POLL = 2.0
_LOCK_POLL = 0.05
_KEADM_EXIT_TIMEOUT = 10.0
"""Seconds to wait for keadm to exit after it records its result. It notifies EdgeCore and the cloud in that time."""


class Outcome(Struct, frozen=True):
    """The result of a step, before it is converted to a `StepDone` message."""

    ok: bool = True
    code: str = ""
    reason: str = ""
    from_version: str = ""
    to_version: str = ""
    log: tuple[str, ...] = ()
    build: Build | None = None
    changes: tuple[str, ...] = ()
    wait_seconds: float = 0.0
    """After a check, how long the attempt may be silent beyond the job's timeout. With Busy, when to ask again."""


class Steps:
    """The runner of upgrade steps. An unexpected exception fails its step, and only cancellation propagates."""

    def __init__(
        self,
        host: Host,
        publish: Callable[[ConfirmationGiven | StepProgress], None],
        now: Callable[[], float] = time.time,
        downloaded: Counter[str] | None = None,
    ) -> None:
        self._downloaded = downloaded
        self._host = host
        self._publish = publish
        self._now = now
        self._decided = anyio.Event()
        self._boundary = ErrorBoundary("a step", Environment(), logging.getLogger(__name__))
        self._handlers: dict[str, Callable[[Task], Awaitable[Outcome]]] = {
            PREFETCH: self._prefetch,
            CHECK: self._check,
            WAITING_CONFIRMATION: self._wait,
            BACK_UP: self._back_up,
            UPGRADE: self._upgrade,
            ROLL_BACK: self._roll_back,
        }
        self._config_handlers = self._handlers | {CHECK: self._check_config, BACK_UP: self._back_up_config}
        self._reboot_handlers = {CHECK: self._check_reboot, WAITING_CONFIRMATION: self._wait, UPGRADE: self._reboot}

    async def run(self, task: Task) -> StepDone:
        """Run a step, or detect that it has already completed, and return its result."""
        with self._boundary.guarding(job=task.job, step=task.step) as guard:
            outcome = await self._outcome(task)
        if guard.error:
            outcome = _failed(f"internal error {guard.incident}: {describe(guard.error)}", task)
        return StepDone(
            uid=task.uid,
            attempt=task.attempt,
            step=task.step,
            ok=outcome.ok,
            code=outcome.code,
            reason=sanitised(outcome.reason),
            from_version=outcome.from_version,
            to_version=outcome.to_version,
            log=outcome.log,
            build=outcome.build,
            changes=outcome.changes,
            wait_seconds=outcome.wait_seconds,
        )

    async def _outcome(self, task: Task) -> Outcome:
        try:
            attempt_key(task.uid, task.attempt)
            _version_of(task)
            handlers = self._config_handlers if _is_config(task) else self._handlers
            handler = (self._reboot_handlers if _is_reboot(task) else handlers).get(task.step)
            outcome = await handler(task) if handler else _failed(f"{task.step[:32]!r} is not a step", task)
            if outcome.ok and task.step == CHECK:
                outcome = replace(outcome, wait_seconds=outcome.wait_seconds + self._silence(task))
        except DeferredError as deferral:
            outcome = Outcome(ok=False, code="Busy", reason=deferral.line, wait_seconds=RETRY_SECONDS)
        except Busy as error:
            outcome = Outcome(ok=False, code="Busy", reason=error.holder.describe(self._now()))
        except ExplainedError as error:
            outcome = replace(_failed(error.reason, task), log=log_excerpt(error.lines))
        except (RejectedError, UnavailableError) as error:
            outcome = _failed(error.reason, task)
        except OSError as error:
            where = f"{error.filename}: " if error.filename else ""
            outcome = _failed(f"{where}{error.strerror or error}", task)
        return outcome

    def _report(self, task: Task, text: str) -> None:
        self._publish(StepProgress(uid=task.uid, attempt=task.attempt, step=task.step, text=sanitised(text)))

    def _silence(self, task: Task) -> float:
        """Return how long the target's hooks and a reboot may take. Raises RejectedError if a reboot is impossible."""
        config = self._host.config
        seconds = sum(hook.timeout for hooks in config.target.hooks.by_name().values() for hook in hooks)
        if not _is_reboot(task) and (_is_config(task) or config.target.reboot == "Never"):
            return seconds
        reboots.check_possible(config)
        return seconds + config.reboot_timeout

    # ---- Check ----------------------------------------------------------------------------------------------------

    async def _check(self, task: Task) -> Outcome:
        spec, version, host = task.spec, checked_version(task.spec.version), self._host
        await anyio.to_thread.run_sync(host.refresh)
        if begun := await self._already_begun(task):
            return begun
        await self._require_free(task)
        current, failure = await anyio.to_thread.run_sync(self._check_version, task)
        failure = failure or checks.check_items(spec.check_items)
        if failure is None:
            await anyio.to_thread.run_sync(self._clean_up, task, current or version)
            failure = checks.check_load(
                await anyio.to_thread.run_sync(self._measure, spec.check_items), host.config.limits
            )
        if failure is None and spec.rollback:
            failure = await anyio.to_thread.run_sync(self._check_backup, version)
        elif failure is None:
            failure = await self._stage(task, version)
        if failure:
            return Outcome(False, failure.code, failure.reason, current, version)
        note = await self._check_packages(task, current)
        has_image = not spec.rollback and needs_image(host, spec)
        build = await anyio.to_thread.run_sync(stager.read_build, host.layout, version) if has_image else None
        silence = await anyio.to_thread.run_sync(self._check_kubeadm, task, current)
        note = "; ".join(filter(None, (preflight.kubeadm_advice(host), note)))
        return Outcome(reason=note, from_version=current, to_version=version, build=build, wait_seconds=silence)

    def _check_kubeadm(self, task: Task, current: str) -> float:
        """Check a kubeadm node, and return for how long its upgrade may keep it silent."""
        host, spec = self._host, task.spec
        if spec.rollback or not host.layout.runs_kubeadm:
            return 0.0
        from modules.upgrader.kinds.kubeadm import check, packages  # noqa: PLC0415 - loads grpclib

        def report(text: str) -> None:
            anyio.from_thread.run_sync(self._report, task, text)

        check.check_host(host, spec.upgrade_tool)
        staged = host.layout.upgrade(spec.version)
        programs = packages.unpack(host, current, spec.version) if host.layout.packages else staged
        if not spec.require_confirmation:  # Nothing from the image runs as root before that. keadm checks again.
            check.check_upgrade(Kubeadm(host, spec.version, programs), report)
        return check.silence(host)

    async def _prefetch(self, task: Task) -> Outcome:
        """Stage the image as `Check` would. A host that `Check` would skip has nothing to download."""
        version = checked_version(task.spec.version)
        await anyio.to_thread.run_sync(self._host.refresh)
        await self._require_free(task)
        current, failure = await anyio.to_thread.run_sync(self._check_version, task)
        if failure is None:
            await anyio.to_thread.run_sync(self._clean_up, task, current or version)
            failure = await self._stage(task, version)
        if failure is None and self._host.layout.packages:
            await self._check_packages(task, current)
        is_done = failure is None or failure.code in checks.SKIP_CODES
        return Outcome(ok=is_done, reason=failure.reason if failure else "")

    async def _already_begun(self, task: Task) -> Outcome | None:
        """Pass a preparatory step of an attempt that keadm has begun, so that Upgrade reports its true outcome.

        The agent repeats these steps after it has lost its journal. By then the host may be at an unverified version.
        """
        origin = await anyio.to_thread.run_sync(
            inspection.begun_from, self._host, task.uid, task.attempt, task.spec.version
        )
        return Outcome(from_version=origin, to_version=checked_version(task.spec.version)) if origin else None

    def _check_version(self, task: Task) -> tuple[str, CheckFailure | None]:
        """Return the version that counts on this host, and the reason not to change it, if there is one."""
        spec, host = task.spec, self._host
        if spec.rollback:  # The current version may be broken, or not run at all.
            current, failure = host.current_or_none(), None
        else:
            preflight.check_service(host)
            current, failure = host.current(), checks.check_tool(spec.upgrade_tool, host.config.providers)
        if failure or not current.version:
            return current.version, failure
        downgrade = spec.allow_downgrade or spec.rollback
        running = current.running and not kubeadm.lagging(host.layout, spec.version)
        skip = checks.check_version(current.version, spec.version, allow_downgrade=downgrade, running=running)
        if skip:
            self._check_decided()
        return current.version, skip

    def _check_decided(self) -> None:
        """Raise Busy if another attempt has no result, since it may still roll back, and make sure that it resumes."""
        for record in open_records(self._host.layout).values():
            from modules.upgrader.keadm.recovery import launch_keadm  # noqa: PLC0415 - loads all of keadm

            launch_keadm(self._host, record)
            plan = record.plan
            raise Busy(Holder(job=plan.job, uid=plan.uid, attempt=plan.attempt, step=plan.event), self._now())

    def _check_backup(self, version: str) -> CheckFailure | None:
        """Check that the host can return to this version, and save the one that it replaces."""
        preflight.check_rollback(self._host, load_backup(self._host.layout, version).executable.sha256)
        return checks.check_disk_space(stager.disk_space(self._host, version, 0))

    async def _require_free(self, task: Task) -> None:
        """Raise Busy if another attempt holds the host, after waiting for a keadm with a result to exit.

        Its attempt may already have been reported, so its lock must not make the next attempt fail as busy.
        """
        with anyio.move_on_after(_KEADM_EXIT_TIMEOUT):
            # Poll, because the lock is held by another process.
            while await anyio.to_thread.run_sync(inspection.is_finishing, self._host):  # noqa: ASYNC110
                await anyio.sleep(_LOCK_POLL)
        await anyio.to_thread.run_sync(self._check_free, task)

    def _check_free(self, task: Task) -> None:
        holder = current_holder(self._host.layout.lock)
        if inspection.busy_with(holder, task.uid, task.attempt, self._now()):
            raise Busy(holder or Holder(), self._now())

    def _clean_up(self, task: Task, installed: str) -> None:
        """Delete leftovers of earlier attempts before measuring, or a disk filled by them would fail every check."""
        host, version = self._host, task.spec.version
        with contextlib.suppress(Busy, OSError), held(host.layout.lock, self._holder(task)):
            sweep(host, version)
            prune_staged(host, installed, version)

    def _measure(self, items: tuple[str, ...]) -> dict[str, float]:
        measured: dict[str, float] = {}
        if "cpu" in items:
            measured["cpu"] = resources.cpu_percent()
        if "mem" in items:
            measured["mem"] = resources.mem_percent()
        if "disk" in items:
            for path in self._host.config.limits.disk_paths:
                measured[f"disk {path}"] = resources.disk_percent(self._host.layout.below(path))
        return measured

    async def _stage(self, task: Task, version: str) -> CheckFailure | None:
        host, spec = self._host, task.spec
        await anyio.to_thread.run_sync(preflight.check_replaceable, host)
        check_signable(host, spec.upgrade_tool, spec.image)
        download = Download(host, spec.timeout_seconds, partial(self._report, task), self._downloaded)
        if needs_image(host, spec):
            staged = await download.run(stager.image_request(spec.image, version, spec.digests), spec.builds)
            if isinstance(staged, CheckFailure):
                return staged
        await anyio.to_thread.run_sync(check_provider, host, spec.upgrade_tool, version)
        return await download.run_further(version)

    async def _check_packages(self, task: Task, current: str) -> str:
        """Download the target's packages. Return a warning about them, or about a package that owns the program."""
        if not self._host.layout.packages:
            return await anyio.to_thread.run_sync(ownership_note, self._host)
        from modules.upgrader.kinds.packages import steps  # noqa: PLC0415 - few hosts need it

        self._report(task, "downloading packages")
        return await steps.fetch(self._host, task.spec, current)

    # ---- Check and BackUp of a configuration update -----------------------------------------------------------------

    async def _check_config(self, task: Task) -> Outcome:
        host, items = self._host, task.spec.check_items
        await anyio.to_thread.run_sync(host.refresh)
        if has_begun(host.layout, attempt_key(task.uid, task.attempt)):  # The journal was lost. keadm has the outcome.
            return Outcome()
        await self._require_free(task)
        await anyio.to_thread.run_sync(self._check_decided)
        changes, note = await anyio.to_thread.run_sync(config_steps.check, host, task.spec)
        if not changes:
            return Outcome(False, "Unchanged", "the configuration already has these values")
        failure = checks.check_items(items) or checks.check_load(
            await anyio.to_thread.run_sync(self._measure, items), host.config.limits
        )
        return Outcome(False, failure.code, failure.reason) if failure else Outcome(reason=note, changes=changes)

    async def _back_up_config(self, task: Task) -> Outcome:
        host, key = self._host, attempt_key(task.uid, task.attempt)
        if has_begun(host.layout, key):
            return Outcome()
        return Outcome(reason=await anyio.to_thread.run_sync(config_steps.back_up, host, key))

    # ---- A reboot ---------------------------------------------------------------------------------------------------

    async def _check_reboot(self, task: Task) -> Outcome:
        host, work = self._host, task.spec.work
        assert isinstance(work, Reboot)
        if inspection.record_of(host, task.uid, task.attempt):  # The journal was lost. keadm has the outcome.
            return Outcome()
        await self._require_free(task)
        await anyio.to_thread.run_sync(self._check_decided)
        failure = await anyio.to_thread.run_sync(lambda: reboot_steps.check(host, if_required=work.if_required))
        return Outcome(False, failure.code, failure.reason) if failure else Outcome()

    async def _reboot(self, task: Task) -> Outcome:
        outcome = _outcome_of(UPGRADE, await reboot_steps.RebootRunner(self._host, task, self._now).upgrade())
        return outcome if outcome.ok or outcome.code == HOOK_FAILED else replace(outcome, code=REBOOT_FAILED)

    # ---- WaitingConfirmation --------------------------------------------------------------------------------------

    async def _wait(self, task: Task) -> Outcome:
        host, layout = self._host, self._host.layout
        # A request to keadm shows that this attempt was confirmed before the agent lost its journal.
        if not task.spec.require_confirmation or load_request(layout, task.uid, task.attempt):
            return Outcome()
        waiting = Waiting(
            job=task.job,
            uid=task.uid,
            attempt=task.attempt,
            version=_version_of(task) or ("a reboot" if _is_reboot(task) else "a new configuration"),
            since=self._now(),
            target=task.spec.target,
        )
        confirmation.wait_for(host.files, layout, waiting)
        while (decision := confirmation.load_decision(layout, task.uid, task.attempt)) is None:
            # Poll as well, because another process may write the decision.
            with anyio.move_on_after(_CONFIRMATION_POLL):
                await self._decided.wait()
            self._decided = anyio.Event()
        confirmation.stop_waiting(host.files, layout)
        self._publish(
            ConfirmationGiven(uid=task.uid, attempt=task.attempt, confirmed=decision.confirmed, reason=decision.reason)
        )
        if decision.confirmed:
            return Outcome()
        return Outcome(False, "Rejected", decision.reason or "rejected by the host's administrator")

    def notify_decision(self) -> None:
        """Wake the waiting step to check for the administrator's decision."""
        self._decided.set()

    def stopped(self, task: Task) -> None:
        """Withdraw the confirmation request of a cancelled step. After a mere restart, the agent resumes the wait."""
        layout = self._host.layout
        waiting = confirmation.waiting(layout)
        if waiting and (waiting.uid, waiting.attempt) == (task.uid, task.attempt):
            with contextlib.suppress(OSError):
                confirmation.stop_waiting(self._host.files, layout)

    # ---- BackUp ---------------------------------------------------------------------------------------------------

    async def _back_up(self, task: Task) -> Outcome:
        if task.spec.rollback:  # keadm saves the replaced version itself, once the service is stopped.
            return Outcome(to_version=checked_version(task.spec.version))
        if begun := await self._already_begun(task):
            return begun
        return await anyio.to_thread.run_sync(self._back_up_now, task)

    def _back_up_now(self, task: Task) -> Outcome:
        host = self._host
        host.files.directory(host.layout.etc)
        with held(host.layout.lock, self._holder(task)):
            installed = host.current().version
            made = host.back_up(installed, attempt=attempt_key(task.uid, task.attempt))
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
        return self._with_details(task, _outcome_of(UPGRADE, await self._runner(task).upgrade()))

    async def _roll_back(self, task: Task) -> Outcome:
        return self._with_details(task, _outcome_of(ROLL_BACK, await self._runner(task).roll_back()))

    def _runner(self, task: Task) -> KeadmRunner:
        return (config_steps.ConfigRunner if _is_config(task) else KeadmRunner)(self._host, task, self._now)

    def _with_details(self, task: Task, outcome: Outcome) -> Outcome:
        """Append the ignored probes, why a delta was not used, and the downtime to the reason."""
        record = inspection.record_of(self._host, task.uid, task.attempt)
        # A service that is still down has no final downtime.
        if outcome.code in (ROLLBACK_FAILED, CONTROL_PLANE_HALTED) or not (record and record.down):
            return outcome
        down = f"{self._host.service.name} was down for {record.down:.1f} s"
        if record.reboot_from or record.rollback_reboot_from:
            down = "the host was rebooted" + " twice" * bool(record.reboot_from and record.rollback_reboot_from)
        fetched = outcome.ok and task.step == UPGRADE and not (task.spec.rollback or task.spec.work)
        staged = stager.read_manifest(self._host.layout, task.spec.version) if fetched else None
        details = (outcome.reason, ignored_probes(record), record.snapshot, staged.fallback if staged else "")
        why = "; ".join(filter(None, (*details, "" if task.spec.work else preflight.kubeadm_advice(self._host))))
        why = shortened(sanitised(why), MAX_REASON - len(down) - 2)
        return replace(outcome, reason=f"{why}; {down}" if why else down)


def _is_config(task: Task) -> bool:
    return isinstance(task.spec.work, ConfigUpdate)


def _is_reboot(task: Task) -> bool:
    return isinstance(task.spec.work, Reboot)


def _version_of(task: Task) -> str:
    """Return the version that the task installs, if it is an upgrade. Raises RejectedError if that is invalid."""
    return "" if task.spec.work else checked_version(task.spec.version)


def _outcome_of(step: str, result: AttemptResult) -> Outcome:
    """Convert keadm's result. A successful rollback is a failure of `Upgrade` but a success of `RollBack`."""
    ok = result.ok and step in (result.step, ROLL_BACK)
    return Outcome(ok, result.code, result.reason, result.from_version, result.to_version, result.log)


def _failed(text: str, task: Task) -> Outcome:
    code = "CheckFailed" if task.step == CHECK else f"{task.step[:32]}Failed"
    return Outcome(ok=False, code=code, reason=text, to_version=task.spec.version)

"""Starts Beehive's keadm for an attempt in a separate unit, and polls its record until it holds a result."""

import contextlib
from collections.abc import Callable

import anyio
import anyio.to_thread

from beehive.api.version import same
from beehive.errors import EXIT_BUSY, RejectedError, UnavailableError
from beehive.messages.host import AttemptResult, RunStep, WatchStep
from beehive.messages.tasks import TaskSpec
from modules.upgrader.attempt import inspection
from modules.upgrader.attempt.deferral import forget_deferral, raise_if_deferred
from modules.upgrader.attempt.record import Record, load_record, open_records
from modules.upgrader.attempt.request import Request, load_request, settings_of, write_request
from modules.upgrader.attempt.result import ROLLBACK_FAILED, ROLLED_BACK, with_repair_advice
from modules.upgrader.host.backup import load_backup
from modules.upgrader.host.host import Host
from modules.upgrader.host.lock import Busy, Holder, current_holder
from modules.upgrader.host.names import KEADM_COMMAND, attempt_key, checked_version
from modules.upgrader.host.service import Status, ended
from modules.upgrader.redaction import describe_error, log_excerpt, with_last_log_line
from modules.upgrader.staging import stager
from modules.upgrader.versions.planning import last_backup, repair_command, restart_command

_POLL = 0.1
_POLLS_PER_STATUS = 5
_LOCK_POLL = 0.5
_MAX_LOCK_WAIT = 900.0
_MAX_STARTS = 3
"""Starts of the unit before keadm is considered unable to run. The service manager's own restarts are additional."""


def needs_image(host: Host, spec: TaskSpec) -> bool:
    """Return whether the job's image is needed. Some providers obtain the binary themselves, as do apt and dnf."""
    provider = host.config.providers.get(spec.upgrade_tool)
    return (provider is None or provider.image) and stager.uses_image(host, spec.image)


class KeadmRunner:
    """The agent's handle on the keadm process of one attempt."""

    def __init__(self, host: Host, task: RunStep | WatchStep, now: Callable[[], float]) -> None:
        self._host = host
        self._task = task
        self._now = now
        self._key = attempt_key(task.uid, task.attempt)
        self._unit = host.tool_unit(task.uid, task.attempt)
        self._version = "" if task.spec.work else checked_version(task.spec.version)
        self._start_error = ""
        """The error from the last start of the unit, or empty if it started."""

    async def upgrade(self) -> AttemptResult:
        """Run or resume the upgrade and return keadm's result. Raises Busy, UnavailableError or RejectedError."""
        if result := self._result():
            return result
        if not (await self._status()).active:
            skipped = await anyio.to_thread.run_sync(self._request_upgrade)
            if skipped:
                return skipped
        return await self._await_result()

    async def roll_back(self) -> AttemptResult:
        """Roll back, unless the attempt has a result. With the task's `revert`, a success is rolled back as well."""
        if self._task.revert and (refusal := await anyio.to_thread.run_sync(self._request_revert)):
            return refusal
        if result := self._result():
            return result
        if not (await self._status()).active:
            await self._wait_for_lock()
            done = await anyio.to_thread.run_sync(self._request_rollback)
            if done:
                return done
        result, status = await self._watch(changed=True)
        return await self._result_or_failure(result, status)

    async def _wait_for_lock(self) -> None:
        """Wait for another holder of the host lock to finish, because the host's state is transient until then."""
        with anyio.move_on_after(_MAX_LOCK_WAIT):
            while True:
                holder = current_holder(self._host.layout.lock)
                if not inspection.busy_with(holder, self._task.uid, self._task.attempt, self._now()):
                    return
                await anyio.sleep(_LOCK_POLL)

    # ---- Starting keadm ---------------------------------------------------------------------------------------------

    def _request_upgrade(self) -> AttemptResult | None:
        """Write the request and start the unit. Return a result instead if the upgrade is unnecessary or impossible."""
        if self._resume(undo=False):
            return None
        current = self._host.current_or_none()
        if self._host.is_at(self._version, current) and not open_records(self._host.layout):
            return AttemptResult("Upgrade", True, "", "", "", current.version)
        try:
            self._write(*self._origin_and_digest(current.version), undo=False)
        except (RejectedError, OSError) as error:
            reason = f"{describe_error(error)}; nothing was changed"
            return AttemptResult("RollBack", True, ROLLED_BACK, reason, current.version, current.version)
        self._start()
        return None

    def _origin_and_digest(self, current: str) -> tuple[str, str]:
        """Return the version to start from and the staged program's digest. Raises RejectedError if one is missing."""
        if self._task.spec.rollback:
            load_backup(self._host.layout, self._version)
            return current or self._version, ""
        extracted = stager.load_extracted(self._host.layout, self._version)
        if extracted is None and needs_image(self._host, self._task.spec):
            raise RejectedError("the staged program is missing or damaged (run the check again)")
        if extracted and needs_image(self._host, self._task.spec):  # A key may have been withdrawn.
            stager.check_signature(self._host.config.images, self._task.spec.image, extracted)
        if not current:
            raise RejectedError("the installed program reports no version (run the check again)")
        return current, extracted.program if extracted and not self._host.layout.packages else ""

    def _request_rollback(self) -> AttemptResult | None:
        if self._resume(undo=True):
            return None
        installed = self._host.installed_or_none()
        untouched = installed and not same(installed, self._version) and self._is_intact(None)
        if untouched or self._task.spec.rollback:
            return AttemptResult("RollBack", True, ROLLED_BACK, "nothing was changed", installed, installed)
        self._write(last_backup(self._host, self._version), "", undo=True)
        self._start()
        return None

    def _request_revert(self) -> AttemptResult | None:
        """Persist the request to roll back a success. Return a result instead if nothing shows what to restore."""
        record, request = self._record(), self._request()
        if (request and request.revert) or (record and record.result and record.result.step != "Upgrade"):
            return None
        origin = record.plan.from_version if record else request.from_version if request else ""
        installed = self._host.installed_or_none()
        if not origin and installed and not same(installed, self._version):
            reason = f"the host is at {installed} and has no record of this attempt; nothing was changed"
            return AttemptResult("RollBack", False, ROLLBACK_FAILED, reason, "", installed)
        self._write(origin or last_backup(self._host, self._version), "", undo=True)
        if record and record.reported:  # keadm may still be trying to post the success, for up to a minute.
            with contextlib.suppress(UnavailableError):
                self._host.services.stop(self._unit)
        return None

    def _resume(self, *, undo: bool) -> bool:
        """Start keadm again if it has begun this attempt or is to revert it, and return whether that is so."""
        record, request = self._record(), self._request()
        if record:
            with contextlib.suppress(OSError):  # On a full disk, the earlier request still lets keadm continue.
                self._write(record.plan.from_version, record.plan.new_digest, undo=undo)
        elif not (request and request.revert):
            origin = inspection.lost_from(self._host, self._task.uid, self._task.attempt, self._version)
            if not origin:
                return False
            if request is None:  # keadm draws the same conclusion from the request, and rolls back.
                self._write(origin, "", undo=False)
        self._start()
        return True

    def _is_untouched(self, record: Record | None, installed: str) -> bool:
        return record is None and not same(installed, self._version) and self._is_intact(None)

    def _is_intact(self, record: Record | None) -> bool:
        return inspection.is_complete(self._host, record) and inspection.is_healthy(self._host)

    def _write(self, from_version: str, digest: str, *, undo: bool) -> None:
        revert = self._task.revert or bool((earlier := self._request()) and earlier.revert)
        request = Request(
            job=self._task.job,
            uid=self._task.uid,
            attempt=self._task.attempt,
            undo=undo or revert,
            revert=revert,
            from_backup=self._task.spec.rollback,
            timeout=self._task.spec.timeout_seconds,
            from_version=from_version,
            to_version=self._version,
            digest=digest,
            tool=self._task.spec.upgrade_tool,
            image=self._task.spec.image,
            origin=self._task.spec.origin,
            packages=self._host.layout.packages,
            settings=settings_of(self._host.config),
        )
        write_request(self._host.files, self._host.layout, request)

    def _start(self) -> None:
        """Start the unit. A failed start is treated like an exit without a result, as keadm may have been killed."""
        self._start_error = ""
        forget_deferral(self._host, self._task.uid, self._task.attempt)
        try:
            self._host.services.start(self._unit)
        except UnavailableError as error:
            self._start_error = error.reason

    # ---- Waiting for the result -------------------------------------------------------------------------------------

    async def _await_result(self) -> AttemptResult:
        """Return the upgrade's result. If keadm keeps exiting without one, request a rollback and return its result."""
        result, status = await self._watch()
        if result is None and self._record():
            await anyio.to_thread.run_sync(self._request_undo)
            result, status = await self._watch()
        return await self._result_or_failure(result, status)

    async def _watch(self, *, changed: bool = False) -> tuple[AttemptResult | None, Status]:
        """Wait for the result, restarting keadm as needed, and return it with the unit's last status.

        The result is None if keadm exited too often without one. Raises Busy.
        """
        starts = 1
        while True:
            for _ in range(_POLLS_PER_STATUS):
                if result := self._result():
                    return result, Status()
                await anyio.sleep(_POLL)
            status = await self._status()
            if status.active:
                continue
            if result := self._result():  # keadm may have written the result just before it exited.
                return result, status
            raise_if_deferred(self._host, self._task.uid, self._task.attempt)
            if await anyio.to_thread.run_sync(self._host.services.is_shutting_down):
                continue  # keadm has not failed. The next boot starts it again.
            record = self._record()
            if status.exit_code == EXIT_BUSY and await self._is_held(changed=changed or record is not None):
                continue
            if starts == _MAX_STARTS:
                return None, status
            starts += 1
            await anyio.to_thread.run_sync(self._start)

    async def _is_held(self, *, changed: bool) -> bool:
        """Return whether the host lock is still held after keadm failed to acquire it.

        The holder may be `keadm recover` finishing this attempt, and any other holder also finishes a started attempt
        first. Raises Busy if another holder has the lock and this attempt has not changed the host yet.
        """
        holder = current_holder(self._host.layout.lock)
        if not changed and inspection.busy_with(holder, self._task.uid, self._task.attempt, self._now()):
            raise Busy(holder or Holder(), self._now())
        if holder:
            await anyio.sleep(_LOCK_POLL)
        return holder is not None

    def _request_undo(self) -> None:
        """Start keadm to roll back, as `beehive-recover` does under systemd. Nothing else would restore the host."""
        if self._result() is None:
            self._resume(undo=True)

    async def _result_or_failure(self, result: AttemptResult | None, status: Status) -> AttemptResult:
        if result:
            return result
        return await anyio.to_thread.run_sync(self._failure, status)

    def _failure(self, status: Status) -> AttemptResult:
        """Build the result for an attempt whose keadm repeatedly exited without writing one."""
        record = self._record()
        try:
            log = self._host.services.log_tail(self._unit, 20)
        except UnavailableError:
            log = []
        installed = self._host.installed_or_none()
        how = (
            f"could not be started: {self._start_error}"
            if self._start_error
            else f"{ended(status)}, {_MAX_STARTS} times"
        )
        reason = with_last_log_line(f"keadm {how}", log)
        if self._is_untouched(record, installed):
            return AttemptResult("RollBack", True, ROLLED_BACK, reason, installed, installed, log_excerpt(log))
        if record:  # Any other manual command would also have to finish the started attempt first.
            repair = f"{KEADM_COMMAND} recover edge"
        elif installed and not same(installed, self._version):  # Nothing was changed, so no backup should be restored.
            repair = restart_command(self._host)
        else:
            repair = repair_command(self._host, "")
        explained = with_repair_advice(reason, installed, self._host.running_or_none(), repair)
        origin = record.plan.from_version if record else ""
        return AttemptResult("RollBack", False, ROLLBACK_FAILED, explained, origin, installed, log_excerpt(log))

    def _result(self) -> AttemptResult | None:
        return inspection.result_of(self._host, self._task.uid, self._task.attempt)

    def _request(self) -> Request | None:
        return load_request(self._host.layout, self._task.uid, self._task.attempt)

    async def _status(self) -> Status:
        return await anyio.to_thread.run_sync(self._host.services.status, self._unit)

    def _record(self) -> Record | None:
        return load_record(self._host.layout, self._key)

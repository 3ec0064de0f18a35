"""Starts Beehive's keadm for an attempt in a separate unit, and polls its record until it holds a result."""

from collections.abc import Callable

import anyio
import anyio.to_thread

from beehive.api.version import same
from beehive.errors import EXIT_BUSY, UnavailableError
from beehive.messages.host import AttemptResult, RunStep, WatchStep
from modules.upgrader import inspection, staging
from modules.upgrader.host.host import Host
from modules.upgrader.host.lock import Busy, Holder, current_holder
from modules.upgrader.host.names import KEADM_COMMAND, attempt_key, checked_version
from modules.upgrader.host.service import Status, ended
from modules.upgrader.redaction import with_last_log_line
from modules.upgrader.tool.planning import last_backup, repair_command, restart_command
from modules.upgrader.tool.record import Record, load_record
from modules.upgrader.tool.request import Request, settings_of, write_request
from modules.upgrader.tool.result import ROLLBACK_FAILED, ROLLED_BACK, with_repair_advice

_POLL = 0.1
_POLLS_PER_STATUS = 5
_LOCK_POLL = 0.5
_MAX_LOCK_WAIT = 900.0
_MAX_STARTS = 3
"""Starts of the unit before keadm is considered unable to run. The service manager's own restarts are additional."""


def needs_image(host: Host, tool: str) -> bool:
    """Return whether the provider needs the job's image. Some providers obtain the binary themselves."""
    provider = host.config.providers.get(tool)
    return provider is None or provider.image


class KeadmRunner:
    """The agent's handle on the keadm process of one attempt."""

    def __init__(self, host: Host, task: RunStep | WatchStep, now: Callable[[], float]) -> None:
        self._host = host
        self._task = task
        self._now = now
        self._key = attempt_key(task.uid, task.attempt)
        self._unit = host.tool_unit(task.uid, task.attempt)
        self._version = checked_version(task.spec.version)
        self._start_error = ""
        """The error from the last start of the unit, or empty if it started."""

    async def upgrade(self) -> AttemptResult:
        """Run or resume the upgrade and return keadm's result. Raises Busy, UnavailableError or RejectedError."""
        record = self._record()
        if record and record.result:
            return record.result
        if not (await self._status()).active:
            skipped = await anyio.to_thread.run_sync(self._request_upgrade)
            if skipped:
                return skipped
        return await self._await_result()

    async def roll_back(self) -> AttemptResult:
        """Return the attempt's recorded result if there is one. Otherwise roll back and return that result."""
        record = self._record()
        if record and record.result:
            return record.result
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
        record = self._record()
        if record is None:
            installed = self._host.installed_or_none()
            if same(installed, self._version) and inspection.is_healthy(self._host):
                return AttemptResult("Upgrade", True, "", "", "", installed)
            extracted = staging.load_extracted(self._host.layout, self._version)
            is_staged = extracted is not None or not needs_image(self._host, self._task.spec.upgrade_tool)
            if not is_staged or not installed:
                missing = (
                    "the installed program reports no version"
                    if is_staged
                    else "the staged program is missing or damaged"
                )
                reason = f"{missing} (run the check again); nothing was changed"
                return AttemptResult("RollBack", True, ROLLED_BACK, reason, installed, installed)
            self._write(installed, extracted.program if extracted else "", undo=False)
        else:
            self._write(record.plan.from_version, record.plan.new_digest, undo=False)
        self._start()
        return None

    def _request_rollback(self) -> AttemptResult | None:
        record = self._record()
        installed = self._host.installed_or_none()
        if record is None:
            if installed and not same(installed, self._version) and self._is_intact(record):
                return AttemptResult("RollBack", True, ROLLED_BACK, "nothing was changed", installed, installed)
            self._write(last_backup(self._host, self._version), "", undo=True)
        else:
            self._write(record.plan.from_version, record.plan.new_digest, undo=True)
        self._start()
        return None

    def _is_intact(self, record: Record | None) -> bool:
        return inspection.is_complete(self._host, record) and inspection.is_healthy(self._host)

    def _write(self, from_version: str, digest: str, *, undo: bool) -> None:
        request = Request(
            job=self._task.job,
            uid=self._task.uid,
            attempt=self._task.attempt,
            undo=undo,
            from_version=from_version,
            to_version=self._version,
            digest=digest,
            tool=self._task.spec.upgrade_tool,
            image=self._task.spec.image,
            settings=settings_of(self._host.config),
        )
        write_request(self._host.files, self._host.layout, request)

    def _start(self) -> None:
        """Start the unit. A failed start is treated like an exit without a result, as keadm may have been killed."""
        self._start_error = ""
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
                record = self._record()
                if record and record.result:
                    return record.result, Status()
                await anyio.sleep(_POLL)
            status = await self._status()
            if status.active:
                continue
            record = self._record()  # keadm may have written the result just before it exited.
            if record and record.result:
                return record.result, status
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
        record = self._record()
        if record is None or record.result:
            return
        self._write(record.plan.from_version, record.plan.new_digest, undo=True)
        self._start()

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
        if record is None and self._is_intact(None):
            return AttemptResult("RollBack", True, ROLLED_BACK, reason, installed, installed)
        if record:  # Any other manual command would also have to finish the started attempt first.
            repair = f"{KEADM_COMMAND} recover edge"
        elif installed and not same(installed, self._version):  # Nothing was changed, so no backup should be restored.
            repair = restart_command(self._host)
        else:
            repair = repair_command(self._host, "")
        explained = with_repair_advice(reason, installed, self._host.running_or_none(), repair)
        return AttemptResult(
            "RollBack", False, ROLLBACK_FAILED, explained, record.plan.from_version if record else "", installed
        )

    async def _status(self) -> Status:
        return await anyio.to_thread.run_sync(self._host.services.status, self._unit)

    def _record(self) -> Record | None:
        return load_record(self._host.layout, self._key)

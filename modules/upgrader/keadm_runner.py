"""Starts Beehive's keadm for an attempt in a separate unit, and polls its record until it holds a result."""

from collections.abc import Callable

import anyio
import anyio.to_thread

from beehive.api.version import same
from beehive.errors import EXIT_BUSY, UnavailableError
from beehive.messages.host import AttemptResult, RunStep, WatchStep
from modules.upgrader import inspection, staging
from modules.upgrader.host.host import Host
from modules.upgrader.host.lock import Busy, Holder, who_holds
from modules.upgrader.host.names import KEADM_COMMAND, attempt_key, checked_version
from modules.upgrader.host.service import Status, ended
from modules.upgrader.redaction import with_last_words
from modules.upgrader.tool.plan import how_to_mend, how_to_start, last_backup
from modules.upgrader.tool.record import Record, load_record
from modules.upgrader.tool.request import Request, settings_of, write_request
from modules.upgrader.tool.result import ROLLBACK_FAILED, ROLLED_BACK, with_mend

_POLL = 0.1
_LOOKS_PER_STATUS = 5
_PAUSE = 0.5
_LONGEST_WAIT = 900.0
_MOST_STARTS = 3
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
        self._refusal = ""
        """The error from the last start of the unit, or empty if it started."""

    async def upgrade(self) -> AttemptResult:
        """Run or resume the upgrade and return keadm's result. Raises Busy, UnavailableError or RejectedError."""
        record = self._record()
        if record and record.verdict:
            return record.verdict
        if not (await self._status()).active:
            refusal = await anyio.to_thread.run_sync(self._ask_for_upgrade)
            if refusal:
                return refusal
        return await self._watched()

    async def roll_back(self) -> AttemptResult:
        """Return the attempt's recorded result if there is one. Otherwise roll back and return that result."""
        record = self._record()
        if record and record.verdict:
            return record.verdict
        if not (await self._status()).active:
            await self._until_free()
            done = await anyio.to_thread.run_sync(self._ask_for_rollback)
            if done:
                return done
        verdict, status = await self._watch(changed=True)
        return await self._or_gave_up(verdict, status)

    async def _until_free(self) -> None:
        """Wait for another holder of the host lock to finish, because the host's state is transient until then."""
        with anyio.move_on_after(_LONGEST_WAIT):
            while True:
                holder = who_holds(self._host.layout.lock)
                if not inspection.busy_with(holder, self._task.uid, self._task.attempt, self._now()):
                    return
                await anyio.sleep(_PAUSE)

    # ---- Starting keadm ---------------------------------------------------------------------------------------------

    def _ask_for_upgrade(self) -> AttemptResult | None:
        """Write the request and start the unit. Return a result instead if the upgrade is unnecessary or impossible."""
        record = self._record()
        if record is None:
            installed = self._host.installed_or_none()
            if same(installed, self._version) and inspection.is_healthy(self._host):
                return AttemptResult("Upgrade", True, "", "", "", installed)
            extracted = staging.load_extracted(self._host.layout, self._version)
            is_there = extracted is not None or not needs_image(self._host, self._task.spec.upgrade_tool)
            if not is_there or not installed:
                lacks = "the installed program answers no version" if is_there else "the new program is not there whole"
                reason = f"{lacks} (run the check again); nothing was changed"
                return AttemptResult("RollBack", True, ROLLED_BACK, reason, installed, installed)
            self._write(installed, extracted.program if extracted else "", undo=False)
        else:
            self._write(record.order.from_version, record.order.new_digest, undo=False)
        self._start()
        return None

    def _ask_for_rollback(self) -> AttemptResult | None:
        record = self._record()
        installed = self._host.installed_or_none()
        if record is None:
            if installed and not same(installed, self._version) and self._is_good(record):
                return AttemptResult("RollBack", True, ROLLED_BACK, "nothing was changed", installed, installed)
            self._write(last_backup(self._host, self._version), "", undo=True)
        else:
            self._write(record.order.from_version, record.order.new_digest, undo=True)
        self._start()
        return None

    def _is_good(self, record: Record | None) -> bool:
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
        self._refusal = ""
        try:
            self._host.services.start(self._unit)
        except UnavailableError as error:
            self._refusal = error.reason

    # ---- Waiting for the result -------------------------------------------------------------------------------------

    async def _watched(self) -> AttemptResult:
        """Return the upgrade's result. If keadm keeps exiting without one, request a rollback and return its result."""
        verdict, status = await self._watch()
        if verdict is None and self._record():
            await anyio.to_thread.run_sync(self._ask_to_undo)
            verdict, status = await self._watch()
        return await self._or_gave_up(verdict, status)

    async def _watch(self, *, changed: bool = False) -> tuple[AttemptResult | None, Status]:
        """Wait for the result, restarting keadm as needed, and return it with the unit's last status.

        The result is None if keadm exited too often without one. Raises Busy.
        """
        starts = 1
        while True:
            for _ in range(_LOOKS_PER_STATUS):
                record = self._record()
                if record and record.verdict:
                    return record.verdict, Status()
                await anyio.sleep(_POLL)
            status = await self._status()
            if status.active:
                continue
            record = self._record()  # keadm may have written the result just before it exited.
            if record and record.verdict:
                return record.verdict, status
            if status.exit_code == EXIT_BUSY and await self._is_held(changed=changed or record is not None):
                continue
            if starts == _MOST_STARTS:
                return None, status
            starts += 1
            await anyio.to_thread.run_sync(self._start)

    async def _is_held(self, *, changed: bool) -> bool:
        """Return whether the host lock is still held after keadm failed to acquire it.

        The holder may be `keadm recover` finishing this attempt, and any other holder also finishes a started attempt
        first. Raises Busy if another holder has the lock and this attempt has not changed the host yet.
        """
        holder = who_holds(self._host.layout.lock)
        if not changed and inspection.busy_with(holder, self._task.uid, self._task.attempt, self._now()):
            raise Busy(holder or Holder(), self._now())
        if holder:
            await anyio.sleep(_PAUSE)
        return holder is not None

    def _ask_to_undo(self) -> None:
        """Start keadm to roll back, as `beehive-recover` does under systemd. Nothing else would restore the host."""
        record = self._record()
        if record is None or record.verdict:
            return
        self._write(record.order.from_version, record.order.new_digest, undo=True)
        self._start()

    async def _or_gave_up(self, verdict: AttemptResult | None, status: Status) -> AttemptResult:
        if verdict:
            return verdict
        return await anyio.to_thread.run_sync(self._gave_up, status)

    def _gave_up(self, status: Status) -> AttemptResult:
        """Build the result for an attempt whose keadm repeatedly exited without writing one."""
        record = self._record()
        try:
            log = self._host.services.log_tail(self._unit, 20)
        except UnavailableError:
            log = []
        installed = self._host.installed_or_none()
        how = f"could not be started: {self._refusal}" if self._refusal else f"{ended(status)}, {_MOST_STARTS} times"
        reason = with_last_words(f"the tool {how}", log)
        if record is None and self._is_good(None):
            return AttemptResult("RollBack", True, ROLLED_BACK, reason, installed, installed)
        if record:  # Any other manual command would also have to finish the started attempt first.
            mend = f"{KEADM_COMMAND} recover edge"
        elif installed and not same(installed, self._version):  # Nothing was changed, so no backup should be restored.
            mend = how_to_start(self._host)
        else:
            mend = how_to_mend(self._host, "")
        explained = with_mend(reason, installed, self._host.running_or_none(), mend)
        return AttemptResult(
            "RollBack", False, ROLLBACK_FAILED, explained, record.order.from_version if record else "", installed
        )

    async def _status(self) -> Status:
        return await anyio.to_thread.run_sync(self._host.services.status, self._unit)

    def _record(self) -> Record | None:
        return load_record(self._host.layout, self._key)

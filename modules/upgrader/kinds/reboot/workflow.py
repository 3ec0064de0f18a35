"""Reboots the host, and executes the attempt of a NodeRebootJob. A changed boot ID is the only proof of a reboot."""

import contextlib
import logging
import time
from collections.abc import Callable
from typing import NoReturn

from msgspec.structs import replace

from beehive.api.limits import MAX_LOG_LINES
from beehive.errors import BeehiveError, RejectedError, UnavailableError
from beehive.messages.host import AttemptResult
from modules.upgrader.attempt.deferral import DeferredError
from modules.upgrader.attempt.hooks import AFTER_ROLLBACK, AFTER_START, BEFORE_STOP, HookError, HookRunner
from modules.upgrader.attempt.phases import MAX_INTERRUPTIONS, Phase
from modules.upgrader.attempt.record import Record, numbered, save_record
from modules.upgrader.attempt.result import HOOK_FAILED, REBOOT_FAILED
from modules.upgrader.host.host import Host
from modules.upgrader.redaction import describe_error, log_excerpt, sanitised
from modules.upgrader.targets import Targets

_log = logging.getLogger("beehive.tool")
_POLL = 0.5


def reboot(host: Host) -> NoReturn:
    """Ask for a reboot and wait to be ended by it. Raises UnavailableError if the host stays up."""
    _log.info("rebooting the host")
    host.files.sync_all()
    host.services.reboot()
    time.sleep(host.config.reboot_timeout)
    raise UnavailableError(f"the host did not go down within {host.config.reboot_timeout:g} s (upgrader.rebootTimeout)")


def check_rebooted(host: Host, asked_in: str) -> None:
    """Raise UnavailableError if the boot ID is unchanged. Asking again instead could reboot the host in a loop."""
    if host.boot() == asked_in:
        if host.services.is_shutting_down():
            time.sleep(host.config.reboot_timeout)
        raise UnavailableError("keadm asked for a reboot, but the boot ID has not changed")


class RebootExecutor:
    """One keadm run for a reboot of the whole host, with the hooks of all its targets. The caller holds the lock."""

    def __init__(self, host: Host, key: str, record: Record, now: Callable[[], float] = time.time) -> None:
        self.host, self.key, self.record, self.now = host, key, record, now
        self._hooks = HookRunner(self, self.save)

    def save(self) -> None:
        """Persist the record."""
        save_record(self.host.files, self.host.layout, self.key, self.record)

    def run(self, *, undo: bool = False) -> AttemptResult:
        """Reboot, or verify the reboot that has happened. With `undo`, do not reboot. Raises DeferredError."""
        if self.record.result:
            return self.record.result
        record = numbered(self.host.layout, self.record)
        self.record = replace(record, starts=record.starts + 1, began=record.began or self.now())
        self.save()
        self._hooks.interrupt()
        targets = self._targets()
        try:
            if self.record.reboot_from in ("", self.host.boot()):
                return self._go_down(targets, give_up=undo or self.record.starts > MAX_INTERRUPTIONS)
            self._verify(targets)
        except DeferredError:
            raise
        except (BeehiveError, OSError) as error:
            return self._end(REBOOT_FAILED, describe_error(error))
        return self._end("", "")

    def _targets(self) -> dict[str, Host]:
        """Return the hosts of the installed targets by name."""
        config, targets = self.host.config, Targets(self.host.config)
        settings = {name: targets.settings(name) for name in targets.names()}
        hosts = {name: self.host if one == config else Host(one) for name, one in settings.items()}
        return {name: host for name, host in hosts.items() if host.is_installed()}

    def _go_down(self, targets: dict[str, Host], *, give_up: bool) -> AttemptResult:
        try:
            check_rebooted(self.host, self.record.reboot_from)
            if give_up:
                raise RejectedError("keadm was interrupted repeatedly, and the host was not rebooted")
            healthy = tuple(name for name, host in targets.items() if host.is_healthy())
            for name, host in targets.items():
                self._prepare(name, host)
            self.record = replace(self.record, phase=Phase.START, healthy_targets=healthy, reboot_from=self.host.boot())
            self.save()
            reboot(self.host)
        except (BeehiveError, OSError) as error:
            self._stay_up(targets)
            if not isinstance(error, HookError):
                raise
            if not error.deferral:
                return self._end(HOOK_FAILED, f"{error.reason}; the host was not rebooted")
            self.host.files.remove(self.host.layout.record(self.key))
            raise DeferredError(error.deferral) from error

    def _prepare(self, name: str, host: Host) -> None:
        self.record = replace(self.record, prepared_by_hooks=False)
        try:
            self._hooks.run(BEFORE_STOP, host)
        finally:
            if self.record.prepared_by_hooks:
                self.record = replace(self.record, prepared_targets=(*self.record.prepared_targets, name))

    def _stay_up(self, targets: dict[str, Host]) -> None:
        """Undo what the `beforeStop` hooks did, as the host stays up. Raises HookError."""
        for name, host in targets.items():
            if name in self.record.prepared_targets:
                self._hooks.run(AFTER_ROLLBACK, host)

    def _verify(self, targets: dict[str, Host]) -> None:
        """Require that every target that was healthy before is healthy again, and then run its hooks."""
        for name, host in targets.items():
            if name not in self.record.healthy_targets:
                continue
            config = host.config
            deadline = time.monotonic() + config.start_timeout + config.probing.timeout + config.soak
            while not host.is_healthy():
                if time.monotonic() > deadline:
                    with contextlib.suppress(UnavailableError):
                        log = log_excerpt(host.services.log_tail(host.service, MAX_LOG_LINES))
                        self.record = replace(self.record, log=log)
                    raise RejectedError(f"{name} was healthy before the reboot and is not now")
                time.sleep(_POLL)
        for host in targets.values():
            self._hooks.run(AFTER_START, host)

    def _end(self, code: str, reason: str) -> AttemptResult:
        log = log_excerpt((*self.record.hook_log, *self.record.log)) if code else ()
        result = AttemptResult("RollBack" if code else "Upgrade", not code, code, sanitised(reason), log=log)
        phase = Phase.ROLLBACK_FAILED if code else Phase.DONE
        self.record = replace(self.record, phase=phase, result=result, hook_log=(), log=(), ended=self.now())
        self.save()
        return result

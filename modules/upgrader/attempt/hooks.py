"""Runs the hooks of a target. Each is in the attempt's record before it starts."""

import contextlib
import logging
import shlex
from collections.abc import Callable

from msgspec.structs import replace

from beehive.errors import RejectedError
from modules.upgrader.attempt.change import Attempt
from modules.upgrader.attempt.external import Ended, placeholders, run_external
from modules.upgrader.attempt.record import Plan
from modules.upgrader.config import Hook
from modules.upgrader.host.host import Host
from modules.upgrader.host.kill import kill_leftovers, mark
from modules.upgrader.redaction import log_excerpt, sanitised, with_last_log_line
from modules.upgrader.targets import name_of
from modules.upgrader.versions.providers import filled

BEFORE_STOP, AFTER_INSTALL, AFTER_START, AFTER_ROLLBACK = "beforeStop", "afterInstall", "afterStart", "afterRollback"
_NOT_NOW = 75
"""`EX_TEMPFAIL` of sysexits.h."""
_log = logging.getLogger("beehive.tool")


class HookError(RejectedError):
    """A hook failed."""

    command = ""
    """What an administrator has to run. It goes into the job's status, so it lacks the hook's arguments."""
    deferral = ""
    """What a `beforeStop` hook said when it exited with code 75. It is empty for any other failure."""


class HookRunner:
    """The hooks of one attempt. `save` persists the attempt's record."""

    def __init__(self, attempt: Attempt, save: Callable[[], None]) -> None:
        self._attempt, self._save = attempt, save

    def has(self, point: str) -> bool:
        """Return whether the attempt's target has hooks at this point."""
        return bool(hooks_of(self._attempt.host, self._attempt.record.plan)[point])

    def run(self, point: str, host: Host | None = None) -> None:
        """Run the hooks of the attempt's target, or those of `host`. Raises HookError, or OSError from `save`."""
        attempt, host = self._attempt, host or self._attempt.host
        for hook in hooks_of(host, attempt.record.plan)[point]:
            attempt.record = replace(attempt.record, hook=point)
            self._save()
            try:
                self._run(host, point, hook)
            finally:
                attempt.record = replace(attempt.record, hook="")
            if point == BEFORE_STOP:
                attempt.record = replace(attempt.record, prepared_by_hooks=True)

    def interrupt(self) -> None:
        """Kill a hook that has outlived the keadm that started it."""
        if point := self._attempt.record.hook:
            self._kill(point)
            self._attempt.record = replace(self._attempt.record, hook="")

    def _run(self, host: Host, point: str, hook: Hook) -> None:
        attempt = self._attempt
        plan = attempt.record.plan
        argv = command_of(host, hook, plan.backup if point == AFTER_ROLLBACK else plan.to_version, plan.image)
        try:
            ended = run_external(argv, _environment(host, plan, point) | mark(self._marker(point)), hook.timeout)
        except OSError as error:
            ended = Ended(None, f"cannot be run: {error.strerror}", [])
        output = log_excerpt(ended.output)
        for line in output:
            _log.info("%s: %s", point, line)
        lines = (*attempt.record.hook_log, *(f"{point}: {line}" for line in output))
        attempt.record = replace(attempt.record, hook_log=log_excerpt(lines))
        if ended.failure:
            self._kill(point)
            failure = HookError(with_last_log_line(f"{point} hook {argv[0]} {ended.failure}", output))
            arguments = f" with its arguments in {host.layout.setting}.hooks.{point}" if argv[1:] else ""
            failure.command = shlex.quote(argv[0]) + arguments
            if point == BEFORE_STOP and ended.code == _NOT_NOW:
                failure.deferral = sanitised(output[-1] if output else f"{argv[0]} exited with code {_NOT_NOW}")
            raise failure

    def _marker(self, point: str) -> str:
        return f"{self._attempt.host.marker(self._attempt.key)}:{point}"

    def _kill(self, point: str) -> None:
        with contextlib.suppress(RejectedError, OSError):
            kill_leftovers(self._marker(point))


def hooks_of(host: Host, plan: Plan | None = None) -> dict[str, tuple[Hook, ...]]:
    """Return the target's hooks by point. An attempt that installs nothing has no `afterInstall`."""
    hooks = host.config.target.hooks.by_name()
    return hooks | {AFTER_INSTALL: ()} if plan and (plan.config or plan.reboot) else hooks


def command_of(host: Host, hook: Hook, version: str, image: str = "") -> tuple[str, ...]:
    """Return the hook's arguments with the placeholders substituted."""
    values = placeholders(host, version, image)
    return tuple(filled(argument, values) for argument in hook.run)


def _environment(host: Host, plan: Plan, point: str) -> dict[str, str]:
    """The names do not begin with `BEEHIVE_`, which a hook that calls `beehive` would pass on as settings."""
    versions = (host.installed_or_none(),) * 2 if plan.reboot else (plan.from_version, plan.to_version)
    return {
        "UPGRADE_HOOK": point,
        "UPGRADE_ACTION": plan.action,
        "UPGRADE_TARGET": name_of(host.config.target),
        "UPGRADE_JOB": plan.job,
        "UPGRADE_ATTEMPT": str(plan.attempt),
        "UPGRADE_FROM_VERSION": versions[0],
        "UPGRADE_TO_VERSION": versions[1],
    }

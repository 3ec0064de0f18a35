"""Runs the hooks of a target. Each is in the attempt's record before it starts."""

import contextlib
import shlex

from msgspec.structs import replace

from beehive.errors import RejectedError
from modules.clients.linux.kill import kill_leftovers, mark
from modules.upgrader.attempt.executor import Part
from modules.upgrader.attempt.phases import TERMINAL, UNDO
from modules.upgrader.attempt.record import Plan
from modules.upgrader.config import Hook
from modules.upgrader.host.execution.external import Ended, describe_end, fill_placeholders, placeholders
from modules.upgrader.host.execution.root_shell import RootShell, login_environment
from modules.upgrader.host.host import Host
from modules.upgrader.host.names import keadm_log
from modules.upgrader.redaction import log_excerpt, sanitised, with_last_log_line
from modules.upgrader.targets import name_of

BEFORE_STOP = "beforeStop"
AFTER_INSTALL = "afterInstall"
AFTER_START = "afterStart"
AFTER_ROLLBACK = "afterRollback"
_NOT_NOW = 75
"""`EX_TEMPFAIL` of sysexits.h."""


class HookError(RejectedError):
    """A hook failed."""

    command = ""
    """What an administrator has to run. It goes into the job's status, so it lacks the hook's arguments."""
    deferral = ""
    """What a `beforeStop` hook said when it exited with code 75. It is empty for any other failure."""


class HookRunner(Part):
    """The hooks of one attempt."""

    def has(self, point: str) -> bool:
        """Return whether the attempt's target has hooks at this point."""
        return bool(hooks_of(self.host, self.plan)[point])

    def run(self, point: str, host: Host | None = None) -> None:
        """Run the hooks of the attempt's target, or those of `host`. Raises HookError, or OSError from the record."""
        for hook in hooks_of(host or self.host, self.plan)[point]:
            # Record the hook before it starts, so that a restarted keadm can kill it.
            self.record = replace(self.record, hook=point)
            if self.record.phase in UNDO | TERMINAL:  # A rollback runs its hooks even if the disk is full.
                self.attempt.save_if_possible()
            else:
                self.attempt.save()
            try:
                self._run(host or self.host, point, hook, self._environment(host, point))
            finally:
                self.record = replace(self.record, hook="")
            if point == BEFORE_STOP:
                self.record = replace(self.record, prepared_by_hooks=True)
            else:  # After a power cut, the record must not say more than the disk has.
                self.files.sync_all()

    def interrupt(self) -> None:
        """Kill a hook that an earlier, interrupted run of keadm has left running."""
        if point := self.record.hook:
            with contextlib.suppress(OSError):
                RootShell(self.host, "hook").interrupt()
            self._kill(point)
            self.record = replace(self.record, hook="")

    def _run(self, host: Host, point: str, hook: Hook, environment: dict[str, str]) -> None:
        """Run one hook and keep its output in the record. Raises HookError if it fails."""
        plan = self.plan
        version = plan.backup if point == AFTER_ROLLBACK else plan.to_version
        argv = command_of(host, hook, version, plan.image)
        shell = RootShell(host, "hook")
        good_codes = (0, _NOT_NOW) if point == BEFORE_STOP else (0,)
        variables = login_environment(host.layout) | environment
        # The marker is only a fallback: unlike a unit, it also matches what earlier hooks have left running.
        if not shell.has_units:
            variables |= mark(self._marker(point))
        try:
            ended = describe_end(shell.run(argv, variables, hook.timeout, good_codes=good_codes), argv, hook.timeout)
        except OSError as error:
            ended = Ended(None, f"cannot be run: {error.strerror}", [])
        output = log_excerpt(ended.output)
        for line in output:
            keadm_log.info("%s: %s", point, line)
        lines = (*self.record.hook_log, *(f"{point}: {line}" for line in output))
        self.record = replace(self.record, hook_log=log_excerpt(lines))

        # Exit code 75 is a failure too, but an orderly one, so what the hook has started is left running.
        if ended.code not in good_codes:
            self._kill(point)
        if ended.failure:
            failure = HookError(with_last_log_line(f"{point} hook {argv[0]} {ended.failure}", output))
            arguments = f" with its arguments in {host.layout.setting}.hooks.{point}" if argv[1:] else ""
            failure.command = shlex.quote(argv[0]) + arguments
            if point == BEFORE_STOP and ended.code == _NOT_NOW:
                failure.deferral = sanitised(output[-1] if output else f"{argv[0]} exited with code {_NOT_NOW}")
            raise failure

    def _environment(self, host: Host | None, point: str) -> dict[str, str]:
        """Return the environment variables that describe the attempt to a hook.

        The names do not begin with `BEEHIVE_`, which a hook that calls `beehive` would pass on as settings.

        The plan has no versions for a `host` that the caller names, so its hooks are given the one that is installed.
        """
        if host:
            from_version = to_version = host.installed_or_none()
        else:
            from_version = self.plan.from_version
            to_version = self.plan.to_version
        return {
            "UPGRADE_HOOK": point,
            "UPGRADE_ACTION": self.plan.action,
            "UPGRADE_TARGET": name_of((host or self.host).config.target),
            "UPGRADE_JOB": self.plan.job,
            "UPGRADE_ATTEMPT": str(self.plan.attempt),
            "UPGRADE_FROM_VERSION": from_version,
            "UPGRADE_TO_VERSION": to_version,
        }

    def _marker(self, point: str) -> str:
        return f"{self.host.marker(self.attempt.key)}:{point}"

    def _kill(self, point: str) -> None:
        with contextlib.suppress(RejectedError, OSError):
            kill_leftovers(self._marker(point))


def hooks_of(host: Host, plan: Plan | None = None) -> dict[str, tuple[Hook, ...]]:
    """Return the target's hooks by point. An attempt that installs nothing has no `afterInstall`."""
    hooks = host.config.target.hooks.by_name()
    if plan and not plan.changes_program:
        return hooks | {AFTER_INSTALL: ()}
    return hooks


def command_of(host: Host, hook: Hook, version: str, image: str = "") -> tuple[str, ...]:
    """Return the hook's arguments with the placeholders substituted."""
    values = placeholders(host.layout, version, image)
    return tuple(fill_placeholders(argument, values) for argument in hook.run)

"""keadm's side of a NodeRebootJob: the hooks of all targets, the reboot, and the check that the targets are back."""

import functools
import time
from collections.abc import Callable, Iterable, Iterator

from msgspec import Struct
from msgspec.structs import replace

from beehive.api.objects.reasons import ReasonCode
from beehive.api.objects.remarks.codes import RemarkCode
from beehive.api.objects.remarks.text import write_message
from beehive.api.values.limits import MAX_LOG_LINES
from beehive.errors import RejectedError
from beehive.messages.host import AttemptResult
from modules.upgrader.attempt.components import Components
from modules.upgrader.attempt.deferral import DeferredError
from modules.upgrader.attempt.executor import Attempt, Part
from modules.upgrader.attempt.hooks import AFTER_ROLLBACK, AFTER_START, BEFORE_STOP, HookError, HookRunner
from modules.upgrader.attempt.permission import require_permission
from modules.upgrader.attempt.phases import MAX_INTERRUPTIONS, Phase
from modules.upgrader.attempt.pod_volumes import PodVolumes
from modules.upgrader.attempt.remarks import all_remarks
from modules.upgrader.host.host import Host
from modules.upgrader.host.system import reboots
from modules.upgrader.pods import endangered
from modules.upgrader.presets import EDGECORE, preset_of
from modules.upgrader.redaction import describe_error, log_excerpt, sanitised
from modules.upgrader.targets import Targets

_POLL = 0.5


class RebootSection(Struct, frozen=True):
    """A reboot's part of the record."""

    healthy_targets: tuple[str, ...] = ()
    """The targets that ran steadily before a NodeRebootJob rebooted the host."""
    prepared_targets: tuple[str, ...] = ()
    """The targets of which a NodeRebootJob has run a `beforeStop` hook with success."""


def installed_targets(whole: Host) -> dict[str, Host]:
    """Return the hosts of the installed targets by name."""
    targets = Targets(whole.config)
    settings = {name: targets.settings(name) for name in targets.names()}
    hosts = {name: whole if config == whole.config else Host(config) for name, config in settings.items()}
    return {name: host for name, host in hosts.items() if host.is_installed()}


class RebootWorkflow(Part):
    """Reboots the whole host. It changes nothing on the disk, so only the effect of its hooks can be undone."""

    def __init__(self, attempt: Attempt) -> None:
        super().__init__(attempt)
        self.phases: dict[Phase, Callable[[], None]] = {Phase.PREPARE: self._prepare, Phase.START: self._start}
        self._hooks = HookRunner(attempt)
        self._gives_up = False
        """Whether the attempt is to be undone or was interrupted too often, so that no reboot may be prepared."""
        self._may_reboot = False
        """Whether this run of keadm has prepared the reboot. It is not recorded, so the host cannot reboot in a loop.
        """
        self._code = ""
        """The reason code of the failure, or empty while there is none."""
        self._reason = ""

    def resume(self, *, undo: bool) -> None:
        """Kill any leftover hook, and decide whether to give up the reboot.

        With `undo`, the host is not rebooted, but a reboot that has happened is still verified.
        """
        self._hooks.interrupt()
        self._gives_up = undo or self.record.starts > MAX_INTERRUPTIONS

    def advance(self, error: Exception | None) -> None:
        if error is None:
            self.record = replace(self.record, phase=Phase.START if self.record.phase is Phase.PREPARE else Phase.DONE)
            return
        self._code = ReasonCode.REBOOT_FAILED
        self._reason = describe_error(error)
        try:
            has_rebooted = self.record.reboot_from not in ("", self.host.boot())
            if not has_rebooted:
                self._stay_up(error)
        except (HookError, OSError) as failure:
            self._reason = describe_error(failure)
        self.record = replace(self.record, phase=Phase.ROLLBACK_FAILED)

    def handle_unwritable(self, error: OSError) -> None:
        """Fail the reboot, because the host must not go down without a record.

        If it is the result that cannot be written, raise the error, and leave that to the next run of keadm.
        """
        if self.record.result:
            raise error
        self.advance(error)

    def conclude(self) -> AttemptResult:
        if not self._code:
            healthy = self.record.section(RebootSection).healthy_targets
            self.remark(RemarkCode.UNVERIFIED_TARGETS, [name for name in self._targets if name not in healthy])
            return AttemptResult(
                "Upgrade", True, "", sanitised(write_message("", all_remarks(self.layout, self.record)))
            )
        log = log_excerpt((*self.record.hook_log, *self.record.log))
        reason = write_message(self._reason, self.record.remarks) if self.record.remarks else self._reason
        return AttemptResult("RollBack", False, self._code, sanitised(reason), log=log)

    def _prepare(self) -> None:
        """Note what works, run the `beforeStop` hooks of all targets, and record the boot that is to end."""
        if self._gives_up:
            raise RejectedError("keadm was interrupted repeatedly, and the host was not rebooted")
        if obstacle := reboots.obstacle(self.host):
            raise reboots.BlockedError(obstacle)
        for host in self._targets.values():  # This raises where `is_healthy` would take the service for stopped.
            host.services.status(host.service)
        for host in self._targets.values():
            endangered.check_held(host)
        healthy = tuple(name for name, host in self._targets.items() if host.is_healthy(()))
        self.record = replace(self.record, ignored_probes=tuple(self._find_failing_probes(healthy)))
        Components(self.attempt).note()
        for volumes in self._volumes():
            volumes.prepare()
        for name, host in self._targets.items():
            # A hook that succeeds sets this flag, so it shows whether this target has anything to undo.
            self.record = replace(self.record, prepared_by_hooks=False)
            try:
                self._hooks.run(BEFORE_STOP, host)
            finally:
                if self.record.prepared_by_hooks:
                    prepared = self.record.section(RebootSection).prepared_targets
                    self.record = self.record.with_section(RebootSection, prepared_targets=(*prepared, name))
        self._before_reboot()
        require_permission(self.host, self.plan)
        self.record = replace(
            self.record.with_section(RebootSection, healthy_targets=healthy), reboot_from=self.host.boot()
        )
        self._may_reboot = True

    def _find_failing_probes(self, running: Iterable[str]) -> Iterator[str]:
        for name in running:
            host = self._targets[name]
            yield from (f"{name}/{probe.name}" for probe in host.probes(host.status()) if not host.is_healthy((probe,)))

    def _is_back(self, name: str, host: Host) -> bool:
        """Return whether the target runs, and passes the probes that it has passed before the reboot."""
        ignored = self.record.ignored_probes
        return host.is_healthy([probe for probe in host.probes(host.status()) if f"{name}/{probe.name}" not in ignored])

    def _before_reboot(self) -> None:
        """Do nothing. A renewal has work between the hooks and the cloud's permission."""

    def _start(self) -> None:
        """Reboot the host, or verify the reboot that has happened.

        Only the run of keadm that has prepared the reboot asks for it. A later run verifies it.
        """
        if self._may_reboot:
            reboots.reboot(self.host)
        reboots.check_rebooted(self.host, self.record.reboot_from)
        self._verify()

    def _stay_up(self, error: Exception) -> None:
        """Undo what the `beforeStop` hooks did, as the host stays up. Raises HookError, DeferredError or OSError."""
        for name, host in self._targets.items():
            if name in self.record.section(RebootSection).prepared_targets:
                self._hooks.run(AFTER_ROLLBACK, host)
        deferral = error.deferral if isinstance(error, HookError) else ""
        if deferral or isinstance(error, reboots.BlockedError):
            self.files.remove(self.layout.record(self.attempt.key))
            raise DeferredError(deferral or describe_error(error)) from error
        if isinstance(error, HookError):
            self._code = ReasonCode.HOOK_FAILED
            self._reason = f"{error.reason}; the host was not rebooted"

    @functools.cached_property
    def _targets(self) -> dict[str, Host]:
        return installed_targets(self.host)

    def _volumes(self) -> list[PodVolumes]:
        """Return the volumes of the Pods of EdgeCore, if that is one of the targets."""
        edgecores = (host for host in self._targets.values() if preset_of(host.config.target) == EDGECORE)
        return [PodVolumes(self.attempt, host) for host in edgecores]

    def _verify(self) -> None:
        """Require that the healthy targets and the control plane's components are back, and then run the hooks."""
        for name, host in self._targets.items():
            if name not in self.record.section(RebootSection).healthy_targets:
                continue
            config = host.config
            deadline = time.monotonic() + config.start_timeout + config.probing.timeout + config.soak
            while not self._is_back(name, host):
                if time.monotonic() > deadline:
                    log = log_excerpt(host.log_tail(host.service, MAX_LOG_LINES))
                    self.record = replace(self.record, log=log)
                    raise RejectedError(f"{name} was healthy before the reboot and is not now")
                time.sleep(_POLL)
        Components(self.attempt).wait()
        for volumes in self._volumes():
            volumes.finish()
            volumes.verify()
        for host in self._targets.values():
            self._hooks.run(AFTER_START, host)

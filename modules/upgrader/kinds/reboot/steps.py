"""The agent's side of a NodeRebootJob: its check, and the request that it makes to keadm."""

from beehive.messages.host import AttemptResult
from modules.upgrader.attempt.record import Record
from modules.upgrader.attempt.request import Request, settings_of, write_request
from modules.upgrader.attempt.runner import KeadmRunner
from modules.upgrader.host import reboots
from modules.upgrader.host.checks import CheckFailure
from modules.upgrader.host.host import Host

_NO_VERSION = "v0.0.0"
"""A request needs two versions, and a reboot concerns no single target."""


def check(host: Host, *, if_required: bool) -> CheckFailure | None:
    """Return the reason not to reboot this host, if there is one. Raises RejectedError."""
    if not host.config.allow_reboot:
        return CheckFailure("RebootNotAllowed", "this host does not allow reboots; set upgrader.allowReboot on it")
    reboots.check_possible(host.config)
    if if_required and not reboots.is_pending(host.layout):
        return CheckFailure("RebootNotRequired", "no reboot is pending")
    return None


class RebootRunner(KeadmRunner):
    """The agent's handle on the keadm process of a reboot. After the boot, keadm finds its record and verifies."""

    def _request_upgrade(self) -> AttemptResult | None:
        if self._record() is None and (failure := check(self._host, if_required=False)):
            return AttemptResult("RollBack", False, failure.code, failure.reason)
        self._resume(undo=False)
        return None

    def _resume(self, *, undo: bool) -> bool:
        host, task = self._host, self._task
        request = Request(
            job=task.job,
            uid=task.uid,
            attempt=task.attempt,
            undo=undo,
            from_version=_NO_VERSION,
            to_version=_NO_VERSION,
            digest="",
            reboot=True,
            settings=settings_of(host.config),
        )
        write_request(host.files, host.layout, request)
        self._start()
        return True

    def _is_untouched(self, record: Record | None, installed: str) -> bool:
        del record, installed
        return True

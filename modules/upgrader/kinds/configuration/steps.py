"""The agent's side of a ConfigUpdateJob: its check and backup, and the requests that it makes to keadm."""

import contextlib

from beehive.api.work import ConfigUpdate
from beehive.errors import RejectedError, UnavailableError
from beehive.messages.host import AttemptResult
from beehive.messages.tasks import TaskSpec
from modules.upgrader import presets
from modules.upgrader.attempt.record import Record
from modules.upgrader.attempt.request import Request, settings_of, write_request
from modules.upgrader.attempt.result import ROLLBACK_FAILED, ROLLED_BACK
from modules.upgrader.attempt.runner import KeadmRunner
from modules.upgrader.host.host import Host
from modules.upgrader.kinds.configuration.location import locate, read
from modules.upgrader.kinds.configuration.plan import ConfigPlan
from modules.upgrader.kinds.configuration.planning import BEFORE, check_host, edit_of, has_begun, save_copy
from modules.upgrader.redaction import describe_error


def plan_of(host: Host, spec: TaskSpec) -> ConfigPlan:
    """Return the task's update with its place on this host. Raises RejectedError or UnavailableError."""
    assert isinstance(spec.work, ConfigUpdate)
    return ConfigPlan(fields=spec.work.update_fields, restores=spec.work.restores, location=locate(host))


def check(host: Host, spec: TaskSpec) -> tuple[tuple[str, ...], str]:
    """Return the changes that the task would make, and a note for the status. Raises RejectedError or OSError."""
    config = plan_of(host, spec)
    check_host(host, config)
    changes = edit_of(host, config, host.current().version).changes
    is_exposed = host.config.target.preset in presets.KUBELETS and not config.location.is_drop_in
    note = f"the kubelet has no --config-dir, so {config.location.path} is edited, which kubeadm upgrade overwrites"
    return changes, note if is_exposed else ""


def back_up(host: Host, key: str) -> str:
    """Save the file and describe that. keadm saves it again if it has changed by then. Raises as `check` does."""
    location = locate(host)
    for left in host.layout.config_copies.glob(f"*.{BEFORE}"):
        if not has_begun(host.layout, left.stem):  # A cancelled attempt has no record that would be pruned.
            host.files.remove(left)
    save_copy(host, key, BEFORE, content := read(location))
    return f"backed up {location.path}" if content else f"{location.path} is new"


class ConfigRunner(KeadmRunner):
    """The agent's handle on the keadm process of a configuration update. keadm decides from what it finds."""

    def _request_upgrade(self) -> AttemptResult | None:
        if self._resume(undo=False):
            return None
        try:
            self._ask(undo=False)
        except (RejectedError, UnavailableError, OSError) as error:
            return AttemptResult("RollBack", True, ROLLED_BACK, f"{describe_error(error)}; nothing was changed")
        self._start()
        return None

    def _request_rollback(self) -> AttemptResult | None:
        return None if self._resume(undo=True) else AttemptResult("RollBack", True, ROLLED_BACK, "nothing was changed")

    def _request_revert(self) -> AttemptResult | None:
        if not has_begun(self._host.layout, self._key):
            reason = "the host has no record of this attempt; nothing was changed"
            return AttemptResult("RollBack", False, ROLLBACK_FAILED, reason)
        record, request = self._record(), self._request()
        if (request and request.revert) or (record and record.result and record.result.step != "Upgrade"):
            return None
        self._ask(undo=True)
        if record and record.reported:  # A keadm that is about to exit would not read the request again.
            with contextlib.suppress(UnavailableError):
                self._host.services.stop(self._unit)
        return None

    def _resume(self, *, undo: bool) -> bool:
        if not has_begun(self._host.layout, self._key):
            return False
        with contextlib.suppress(OSError):  # On a full disk, the earlier request still lets keadm continue.
            self._ask(undo=undo)
        self._start()
        return True

    def _ask(self, *, undo: bool) -> None:
        host, task, record, earlier = self._host, self._task, self._record(), self._request()
        known = record.plan if record else earlier
        version = known.from_version if known else host.current().version
        revert = task.revert or bool(earlier and earlier.revert)
        request = Request(
            job=task.job,
            uid=task.uid,
            attempt=task.attempt,
            undo=undo or revert,
            revert=revert,
            timeout=task.spec.timeout_seconds,
            from_version=version,
            to_version=version,
            digest="",
            config=known.config if known else plan_of(host, task.spec),
            settings=settings_of(host.config),
        )
        write_request(host.files, host.layout, request)

    def _is_untouched(self, record: Record | None, installed: str) -> bool:
        del record, installed
        return not has_begun(self._host.layout, self._key)

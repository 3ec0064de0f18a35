"""The agent's requests to keadm for an upgrade, and for its rollback.

keadm runs in a unit of its own. The agent writes a *request* file and starts that unit, and keadm keeps its progress in
a *record*. A *revert* is the rollback of an upgrade that keadm has already reported as a success. Each `_request_`
function returns None if keadm is to produce the result.
"""

import contextlib
from collections.abc import Callable
from functools import partial

from beehive.api.objects.nodeupgradejob import UPGRADE
from beehive.api.objects.reasons import ReasonCode
from beehive.api.values.version import same
from beehive.errors import RejectedError
from beehive.messages.host import AttemptResult
from beehive.messages.tasks import TaskSpec
from modules.upgrader.attempt import inspection
from modules.upgrader.attempt.kind import Outcome, Step
from modules.upgrader.attempt.record import Record, open_records
from modules.upgrader.attempt.runner import KeadmRunner, needs_revert
from modules.upgrader.host.backups.backup import load_backup
from modules.upgrader.host.health import preflight
from modules.upgrader.host.host import Host
from modules.upgrader.redaction import describe_error
from modules.upgrader.staging import stager
from modules.upgrader.versions.planning import is_complete, last_backup, lost_from
from modules.upgrader.versions.section import VersionSection
from modules.upgrader.versions.way_back import may_have_data


def needs_image(host: Host, spec: TaskSpec) -> bool:
    """Return whether the job's image is needed. Some providers obtain the binary themselves, as do apt and dnf."""
    provider = host.config.providers.get(spec.upgrade_tool)
    return (provider is None or provider.image) and stager.uses_image(host, spec.image)


async def upgrade(has_work: Callable[[Step], bool], step: Step) -> Outcome:
    """Run the step `Upgrade`. `has_work` says whether there is work on a host that runs the version."""
    return await KeadmRunner(step, _resume, _has_not_begun, _notes).upgrade(partial(_request_upgrade, has_work))


async def roll_back(step: Step) -> Outcome:
    """Run the step `RollBack`."""
    return await KeadmRunner(step, _resume, _has_not_begun, _notes).roll_back(_request_rollback, _request_revert)


def _request_upgrade(has_work: Callable[[Step], bool], keadm: KeadmRunner) -> AttemptResult | None:
    """Write the request and start the unit. Return a result instead if the upgrade is unnecessary or impossible."""
    has_resumed = _resume(keadm, undo=False)
    if has_resumed:
        return None
    current = keadm.host.current_or_none()
    is_at_version = keadm.host.is_at(keadm.step.version, current) and not open_records(keadm.host.layout)
    if is_at_version and not has_work(keadm.step):
        return AttemptResult(step="Upgrade", ok=True, to_version=current.version)
    try:
        from_version, digest = _origin_and_digest(keadm, current.version)
        _write(keadm, from_version, digest, undo=False)
    except (RejectedError, OSError) as error:
        reason = f"{describe_error(error)}; nothing was changed"
        return _failed_without_change(reason, current.version)
    keadm.start()
    return None


def _failed_without_change(reason: str, version: str) -> AttemptResult:
    """Return the result of a failed attempt that has left the host at `version`. It counts as a successful rollback."""
    return AttemptResult(
        step="RollBack", ok=True, code=ReasonCode.ROLLED_BACK, reason=reason, from_version=version, to_version=version
    )


def _origin_and_digest(keadm: KeadmRunner, current: str) -> tuple[str, str]:
    """Return the version to start from and the staged program's digest. Raises RejectedError if one is missing.

    `current` is the host's version, or empty if it is unknown. The digest is empty if there is no staged program to
    take it from: for a backup, for packages, and for a provider that obtains the program itself.
    """
    if keadm.task.spec.from_backup:
        # The backup is loaded only to raise an error now if it is unusable.
        load_backup(keadm.host.layout, keadm.step.version, whole=False)
        return current or keadm.step.version, ""
    extracted = stager.load_extracted(keadm.host.layout, keadm.step.version)
    if needs_image(keadm.host, keadm.task.spec):
        if extracted is None:
            raise RejectedError("the staged program is missing or damaged (run the check again)")
        # The signature is checked again, because the host may have stopped trusting its key since the image was staged.
        stager.check_signature(keadm.host.config.images, keadm.task.spec.image, extracted)
    if not current:
        raise RejectedError("the installed program reports no version (run the check again)")
    if extracted is None or keadm.host.layout.packages:  # The program's digest is known only once it is installed.
        return current, ""
    return current, extracted.program


def _request_rollback(keadm: KeadmRunner) -> AttemptResult | None:
    """Write the request to roll back and start the unit. Return a result instead if there is nothing to undo."""
    has_resumed = _resume(keadm, undo=True)
    if has_resumed:
        return None
    installed = keadm.host.installed_or_none()
    untouched = installed and _is_untouched(keadm, installed)
    # `_resume` has found no sign that keadm has begun. A task that itself restores a backup has then changed nothing,
    # whatever the state of the host. It may have been started precisely because the host was already unhealthy.
    if untouched or keadm.task.spec.from_backup:
        return _failed_without_change("nothing was changed", installed)
    _write(keadm, last_backup(keadm.host, keadm.step.version), "", undo=True)
    keadm.start()
    return None


def _request_revert(keadm: KeadmRunner) -> AttemptResult | None:
    """Persist the request to roll back a success. Return a result instead if nothing shows what to restore.

    None lets the caller continue with the ordinary rollback, whether or not a request had to be written. That rollback
    starts keadm, so this function only stops a finished keadm, which would not read the new request.
    """
    record = keadm.record()
    request = keadm.request()
    if not needs_revert(request, record):
        return None
    origin = ""
    if record:
        origin = record.plan.from_version
    elif request:
        origin = request.from_version
    installed = keadm.host.installed_or_none()
    if not origin and installed and not same(installed, keadm.step.version):
        reason = f"the host is at {installed} and has no record of this attempt; nothing was changed"
        return AttemptResult("RollBack", False, ReasonCode.ROLLBACK_FAILED, reason, "", installed)
    _write(keadm, origin or last_backup(keadm.host, keadm.step.version), "", undo=True)
    keadm.stop_if_reported(record)
    return None


def _resume(keadm: KeadmRunner, undo: bool) -> bool:
    """Start keadm again if it has begun this attempt or has to revert it. Return whether it was started.

    There are three such cases: keadm has a record, a revert has been requested, or the host shows that keadm has begun
    and has lost its record. `undo` asks keadm to roll back the attempt of an existing record.
    """
    record = keadm.record()
    request = keadm.request()
    if record:
        with contextlib.suppress(OSError):  # On a full disk, the earlier request still lets keadm continue.
            _write(keadm, record.plan.from_version, record.plan.new_digest, undo=undo)
        keadm.start()
        return True

    if request and request.revert:  # The stored request already says what to restore.
        keadm.start()
        return True

    origin = lost_from(keadm.host, keadm.task.uid, keadm.task.attempt, keadm.step.version)
    if not origin:
        return False
    if request is None:
        # An ordinary request is enough. keadm notices by itself that its record is lost, and then rolls back.
        _write(keadm, origin, "", undo=False)
    keadm.start()
    return True


def _has_not_begun(keadm: KeadmRunner, installed: str) -> bool:
    return keadm.record() is None and _is_untouched(keadm, installed)


def _is_untouched(keadm: KeadmRunner, installed: str) -> bool:
    """Return whether the host still runs an intact program of another version than the task's."""
    host = keadm.host
    return not same(installed, keadm.step.version) and is_complete(host, None) and inspection.is_healthy(host)


def _write(keadm: KeadmRunner, from_version: str, digest: str, *, undo: bool) -> None:
    spec = keadm.task.spec
    keadm.write(
        undo=undo,
        from_backup=spec.from_backup,
        keeps_data=spec.rollback_keeping_data and may_have_data(keadm.host),
        timeout=spec.timeout_seconds,
        from_version=from_version,
        to_version=keadm.step.version,
        digest=digest,
        tool=spec.upgrade_tool,
        image=spec.image,
        origin=spec.origin,
        packages=keadm.host.layout.packages,
    )


def _notes(step: Step, record: Record, outcome: Outcome) -> tuple[str, ...]:
    """Return the notes on the snapshot, an unused delta, and kubeadm."""
    fetched = outcome.ok and step.task.step == UPGRADE and not step.task.spec.from_backup
    staged = stager.read_manifest(step.host.layout, step.version) if fetched else None
    return (
        record.section(VersionSection).snapshot,
        staged.fallback if staged else "",
        preflight.kubeadm_advice(step.host),
    )

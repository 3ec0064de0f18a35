"""The request file that the agent writes atomically and that keadm reads when its unit starts."""

import contextlib
from pathlib import Path

import msgspec

from beehive.errors import ConfigError, Problem, RejectedError
from beehive.files import read_bytes
from modules.upgrader.attempt.record import Goal, Plan, Record
from modules.upgrader.attempt.stored import decode_stored, encode_stored
from modules.upgrader.config import Config, from_json, to_json
from modules.upgrader.host.files import Files
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.names import attempt_key, checked_version, unit_key


class AttemptRequest(Goal, frozen=True, kw_only=True):
    """A request to run one attempt."""

    job: str
    attempt: int
    undo: bool = False
    """Whether to roll back, however far the attempt has progressed."""
    digest: str
    """The digest of the binary to install, as verified by the Check step."""
    revert: bool = False
    """Whether to roll back even if the attempt has succeeded."""
    from_backup: bool = False
    """Whether `to_version` is restored from its backup instead of being installed from the staged image."""
    renews_certificates: bool | msgspec.UnsetType = msgspec.UNSET
    """Whether a reboot is to renew certificates."""
    stop_lease_wait: float | msgspec.UnsetType = msgspec.UNSET
    """As in `TaskSpec`."""
    settings: msgspec.Raw
    """The encoded `upgrader` settings."""


def write_request(files: Files, layout: Layout, request: AttemptRequest) -> None:
    """Write the request where keadm's unit reads it. Raises OSError."""
    files.directory(layout.requests)
    files.replace(layout.request(unit_key(request.uid, request.attempt)), encode_stored(request))


def read_request(path: Path) -> tuple[AttemptRequest, Config]:
    """Return the request and its settings. Raises ConfigError if the file is unreadable or invalid."""
    try:
        request = decode_stored(read_bytes(path), AttemptRequest)
        attempt_key(request.uid, request.attempt)
        checked_version(request.to_version)
        checked_version(request.from_version)
        return request, from_json(bytes(request.settings))
    except OSError as error:
        problem = f"cannot be read: {error.strerror}"
    except (msgspec.MsgspecError, ValueError) as error:
        problem = f"is not a valid keadm request: {error}"
    raise ConfigError(str(path), [Problem("file", "", problem)])


def load_request(layout: Layout, uid: str, attempt: int) -> AttemptRequest | None:
    """Return the request for this attempt, or None if it is missing, unreadable or belongs to another attempt."""
    with contextlib.suppress(ConfigError, RejectedError):
        request, _ = read_request(layout.request(unit_key(uid, attempt)))
        if (request.uid, request.attempt) == (uid, attempt):
            return request
    return None


def settings_of(config: Config) -> msgspec.Raw:
    """Encode the settings for embedding in a request."""
    return msgspec.Raw(to_json(config))


def request_of(plan: Plan, config: Config) -> AttemptRequest:
    """Convert a plan into a request for keadm's unit.

    A rollback is requested as the undoing of an upgrade from the backup's version. It installs no new program, so both
    of its versions are that of the backup, and it has no digest.
    """
    undo = plan.is_rollback
    return AttemptRequest(
        job=plan.job,
        uid=plan.uid,
        attempt=plan.attempt,
        undo=undo,
        from_version=plan.backup,
        to_version=plan.backup if undo else plan.to_version,
        digest="" if undo else plan.new_digest,
        tool=plan.tool,
        image=plan.image,
        timeout=plan.timeout,
        details=plan.details,
        packages=plan.packages,
        keeps_data=plan.keeps_data,
        work=plan.work,
        settings=settings_of(config),
    )


def plan_of(request: AttemptRequest, old_digest: str = "") -> Plan:
    """Convert a request into the plan of an attempt that goes forward."""
    return Plan(
        job=request.job,
        uid=request.uid,
        attempt=request.attempt,
        from_version=request.from_version,
        to_version=request.to_version,
        old_digest=old_digest,
        new_digest=request.digest,
        tool=request.tool,
        image=request.image,
        backup=request.from_version,
        timeout=request.timeout,
        origin=request.origin,
        packages=request.packages,
        keeps_data=request.keeps_data,
        work=request.work,
        details=request.details,
    )


def is_revert_pending(request: AttemptRequest | None, record: Record | None) -> bool:
    """Return whether the record still shows a success that the request asks to roll back."""
    if request is None or not request.revert:
        return False
    result = record.result if record else None
    return result is not None and result.step == "Upgrade"

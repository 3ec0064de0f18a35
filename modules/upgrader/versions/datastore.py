"""Keeps a K3s or RKE2 server from going back to a version whose etcd cannot start on the member's data."""

import contextlib
from pathlib import Path

from msgspec.structs import replace

from beehive.api.values.version import numbers
from beehive.errors import RejectedError
from beehive.messages.host import AttemptResult
from beehive.text import shortened
from modules.upgrader.attempt.executor import Attempt
from modules.upgrader.attempt.operation import Operation
from modules.upgrader.attempt.result import rollback_command
from modules.upgrader.host import view
from modules.upgrader.host.host import Host
from modules.upgrader.host.kubernetes.etcd_data import cluster_version
from modules.upgrader.redaction import MAX_REASON, log_excerpt, sanitised
from modules.upgrader.versions.snapshot import ETCD, last_snapshot

_FIRST_WITH_ETCD_3_6 = (1, 34)


def why_unreadable(host: Host, version: str) -> str | None:
    """Return the evidence that this earlier version cannot start on etcd's data, or None.

    Two kinds of version are compared. `minor` and `installed_minor` are those of Kubernetes, such as (1, 33).
    `data_version`, `snapshot_version` and `readable` are those of etcd, such as (3, 5). etcd does not start on data
    that is newer than itself.
    """
    data_version = cluster_version(host.layout.data_dir / ETCD) if host.layout.data_dir else None
    minor = _minor_of(version)
    if data_version is None or not minor:
        return None
    # The newest data that this version can read follows from its last snapshot, or else from the etcd that it ships.
    snapshot_version = last_snapshot(host, version).etcd
    if minor < _FIRST_WITH_ETCD_3_6:
        readable = snapshot_version or (3, 5)
    else:  # It may ship a later etcd than 3.6, so without a snapshot nothing speaks against the present data.
        readable = max(snapshot_version or data_version, (3, 6))
    if data_version <= readable:
        return None
    installed_minor = _minor_of(host.installed_or_none())
    if installed_minor and installed_minor <= minor:  # This is no return to an earlier minor version.
        return None
    etcd_major, etcd_minor = data_version
    return f"etcd's data is at {etcd_major}.{etcd_minor}, which {version} cannot read"


def _minor_of(version: str) -> tuple[int, ...]:
    """Return the first two numbers of a version, or none if it is not a version."""
    return (numbers(version) or ())[:2]


def _snapshot_path(host: Host, version: str) -> str:
    """Return the path of the last snapshot of this version, or an empty string if it has been removed."""
    path = last_snapshot(host, version).path
    with contextlib.suppress(OSError):  # The agent may not be allowed to look.
        if path and not view.seen(Path(path)).exists():
            return ""
    return path


def procedure(host: Host, version: str) -> tuple[str, ...]:
    """Return the steps that take the whole cluster back to this version."""
    snapshot = _snapshot_path(host, version) or "SNAPSHOT"
    return (
        "Upgrade to a corrected release, or restore the cluster, which loses every change since the snapshot:",
        f"1. On every server: {rollback_command(version, host.layout.target)} --for-restore",
        f"2. Here, with the service's own flags: {host.layout.executable.name} server --cluster-reset "
        f"--cluster-reset-restore-path={snapshot}",
        f"3. Start {host.service.name} here. On each other server, move {host.layout.data_dir}/server/db away, and "
        "start it.",
    )


def require_readable(host: Host, version: str) -> None:
    """Raise RejectedError, with the whole procedure, if this version cannot start on etcd's data."""
    if why := why_unreadable(host, version):
        raise RejectedError("\n".join((f"{why}; nothing was changed.", *procedure(host, version))))


def summary(host: Host, version: str) -> str | None:
    """Return why this version cannot read etcd's data and how to go back, or None if it can.

    The text is short enough for a job's status.
    """
    why = why_unreadable(host, version)
    if not why:
        return None
    name = _snapshot_path(host, version).rpartition("/")[2] or "a snapshot"
    return f"{why}, so it was not installed; going back needs keadm rollback --for-restore and {name}"


def explain_skipped_rollback(attempt: Attempt, result: AttemptResult) -> AttemptResult:
    """Return the result with the way back, if the rollback has failed because of etcd's data."""
    host = attempt.host
    plan = attempt.record.plan
    if result.ok or plan.operation.reverted is Operation.REVERT_FOR_RESTORE:
        return result
    why = summary(host, plan.backup)
    if not why:
        return result
    cause = sanitised(attempt.record.reason)
    reason = why
    if cause:  # The way back must survive the limit on the length, so the cause is shortened instead.
        room_for_cause = max(20, MAX_REASON - len(why) - len("; "))
        reason = f"{shortened(cause, room_for_cause)}; {why}"
    log = log_excerpt((*result.log, cause, *procedure(host, plan.backup)))
    return replace(result, reason=sanitised(reason), log=log)

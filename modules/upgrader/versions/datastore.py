"""Keeps a K3s or RKE2 server from going back to a version whose etcd cannot start on the member's data."""

import contextlib
from collections.abc import Callable
from functools import partial
from typing import Any

from msgspec.structs import replace

from beehive.api.version import numbers
from beehive.errors import BeehiveError, RejectedError
from beehive.messages.host import AttemptResult
from beehive.text import shortened
from modules.upgrader.attempt.change import Change, Restorer, Verifier
from modules.upgrader.attempt.executor import Attempt
from modules.upgrader.attempt.phases import Phase
from modules.upgrader.attempt.result import rollback_command
from modules.upgrader.attempt.service_workflow import ServiceWorkflow
from modules.upgrader.host.host import Host
from modules.upgrader.host.kubernetes.etcd_data import cluster_version
from modules.upgrader.redaction import MAX_REASON, log_excerpt, sanitised
from modules.upgrader.versions.snapshot import ETCD, last_snapshot

_FIRST_WITH_ETCD_3_6 = (1, 34)


def why_unreadable(host: Host, version: str) -> str:
    """Return the evidence that this earlier version cannot start on etcd's data, or an empty string."""
    data = cluster_version(host.layout.data_dir / ETCD) if host.layout.data_dir else None
    minor = (numbers(version) or ())[:2]
    if data is None or not minor:
        return ""
    seen = last_snapshot(host, version).etcd
    readable = (seen or (3, 5)) if minor < _FIRST_WITH_ETCD_3_6 else max(seen or data, (3, 6))
    if data <= readable or ((installed := numbers(host.installed_or_none())) and installed[:2] <= minor):
        return ""
    return f"etcd's data is at {data[0]}.{data[1]}, which {version} cannot read"


def procedure(host: Host, version: str) -> tuple[str, ...]:
    """Return the steps that take the whole cluster back to this version."""
    snapshot = last_snapshot(host, version).path or "SNAPSHOT"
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


def summary(host: Host, version: str) -> str:
    """Return `why_unreadable` with the way back, short enough for a job's status, or an empty string."""
    if not (why := why_unreadable(host, version)):
        return ""
    name = last_snapshot(host, version).path.rpartition("/")[2] or "a snapshot"
    return f"{why}, so it was not installed; going back needs keadm rollback --for-restore and {name}"


class DatastoreWorkflow(ServiceWorkflow):
    """The workflow of an upgrade, which skips a rollback that would leave the server unable to start.

    Each phase looks at the data again, because its version rises when the last member has started.
    """

    def __init__(
        self, attempt: Attempt, change: Change, verifier: Verifier, restorer: Restorer, **options: Any
    ) -> None:
        super().__init__(attempt, change, verifier, restorer, **options)
        for phase in (Phase.PREPARE, Phase.UNDO_STOP, Phase.UNDO_RESTORE, Phase.UNDO_START, Phase.UNDO_VERIFY):
            self.phases[phase] = partial(self._guard, phase, self.phases[phase])

    def _guard(self, phase: Phase, usual: Callable[[], None]) -> None:
        plan = self.plan
        if plan.for_restore and not plan.reverting:
            if phase not in (Phase.UNDO_START, Phase.UNDO_VERIFY):
                usual()
        elif not (why := summary(self.host, plan.to_version if phase is Phase.PREPARE else plan.backup)):
            usual()
        elif phase is Phase.UNDO_START:
            with contextlib.suppress(BeehiveError):  # The result already says why this version has failed.
                self.host.services.start(self._service())
        elif phase is not Phase.UNDO_STOP:
            raise RejectedError(why)

    def conclude(self) -> AttemptResult:
        result = super().conclude()
        if result.ok or self.plan.for_restore or not (why := summary(self.host, self.plan.backup)):
            return result
        cause = sanitised(self.record.reason)
        reason = f"{shortened(cause, max(20, MAX_REASON - len(why) - 2))}; {why}" if cause else why
        log = log_excerpt((*result.log, cause, *procedure(self.host, self.plan.backup)))
        return replace(result, reason=sanitised(reason), log=log)

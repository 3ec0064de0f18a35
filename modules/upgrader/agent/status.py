"""Reports the state of the host and of its attempts, and its logs, with or without a running agent."""

import contextlib
from collections.abc import Callable

from msgspec.structs import replace

from beehive.api.objects.remarks.codes import is_still_failing
from beehive.errors import BeehiveError
from beehive.messages.host import (
    HostState,
    LastAttempt,
    LogLines,
    ObservedState,
    TargetState,
)
from modules.upgrader.attempt import confirmation
from modules.upgrader.attempt.hosts import Hosts
from modules.upgrader.attempt.inspection import busy_with, is_healthy, record_of, result_of, unit_runs
from modules.upgrader.attempt.record import Record, host_records, open_records
from modules.upgrader.attempt.remarks import for_cloud
from modules.upgrader.host.host import Host
from modules.upgrader.host.lock import current_holder
from modules.upgrader.host.services.service import Service, Status
from modules.upgrader.redaction import one_line, without_secrets
from modules.upgrader.targets import NoSuchTargetError
from modules.upgrader.versions.planning import is_complete, lost_from


def state_of_all(hosts: Hosts, now: float, version_of: Callable[[str, Host], str] | None = None) -> HostState:
    """Return the state of the default target, together with a summary of each installed target. Blocks.

    `version_of` lets a running agent supply the versions that it already knows, since running each program is slow.
    """
    version_of = version_of or (lambda _, host: host.installed_or_none())
    targets = tuple(_target_state(name, host, version_of(name, host)) for name, host in hosts.installed().items())
    return replace(host_state(hosts.any(), now), targets=targets)


def _target_state(name: str, host: Host, version: str) -> TargetState:
    status = Status()
    with contextlib.suppress(BeehiveError):
        status = host.services.status(host.service)
    return TargetState(name=name, service=host.service.name, active=status.active, pid=status.pid, version=version)


def latest_logs(hosts: Hosts, lines: int) -> LogLines:
    """Return the logs of the target that was changed last, or else those of the first installed one. Blocks."""
    last = next(reversed(host_records(hosts.layout).values()), None)
    with contextlib.suppress(NoSuchTargetError):
        if last:
            return recent_logs(hosts.get(last.target or hosts.targets.own), lines)
    return recent_logs(next(iter(hosts.installed().values()), None) or hosts.any(), lines)


def host_state(host: Host, now: float) -> HostState:
    """Return the state of the host. Blocks while it queries the binary and the service manager."""
    target = _target_state("", host, host.installed_or_none())
    holder = current_holder(host.layout.lock)
    return HostState(
        service=host.service.name,
        active=target.active,
        pid=target.pid,
        version=target.version,
        digest=host.program.digest(),
        waiting=confirmation.load_waiting(host.layout),
        holder=holder.describe(now) if holder else "",
        last=_last(host),
    )


def recent_logs(host: Host, lines: int) -> LogLines:
    """Return the last log lines of the latest keadm run, followed by those of the target service. Blocks."""
    log_lines: list[str] = []
    records = list(host_records(host.layout).values())
    services = [host.service]
    if records:
        plan = records[-1].plan
        with contextlib.suppress(BeehiveError):
            services.insert(0, host.tool_unit(plan.uid, plan.attempt))
    for service in services:
        log_lines += (f"{service.name}: {line}" for line in _tail(host, service, lines))
    return LogLines(tuple(without_secrets("\n".join(log_lines)).split("\n")) if log_lines else ())


def _tail(host: Host, service: Service, lines: int) -> list[str]:
    try:
        return [one_line(line) for line in host.services.log_tail(service, lines)]
    except BeehiveError as error:
        return [f"the log cannot be read: {error}"]


def _last(host: Host) -> LastAttempt | None:
    """Describe the last finished attempt. If its record has no end time, the time of the record's file is used."""
    ended = [(key, record) for key, record in host_records(host.layout).items() if record.result]
    if not ended:
        return None
    key, record = ended[-1]
    assert record.result
    at = record.ended
    with contextlib.suppress(OSError):
        at = at or host.layout.record(key).stat().st_mtime
    return LastAttempt(
        job=record.plan.job,
        target=record.target,
        event=record.plan.action,
        from_version=record.plan.from_version,
        to_version=record.plan.to_version,
        result=_result(record),
        reason=record.result.reason,
        at=at,
        seconds=max(0.0, at - record.began),
    )


def _result(record: Record) -> str:
    """Return the name of a finished attempt's outcome, such as `upgrade_failed_rollback_success`.

    A result has the step `Upgrade` if the attempt has reached its job's goal, even if that goal is a rollback.
    Otherwise a job that asks for a rollback has failed, whether or not the host could return to the version it had. The
    remaining cases are another requested rollback, and the automatic one after a failed upgrade.
    """
    assert record.result
    if is_still_failing(record.result.remarks):
        return "upgrade_failed"  # The change stays, because the host was no better before it.
    if record.result.step == "Upgrade":
        return "rollback_success" if record.plan.operation.is_rollback_job else "upgrade_success"
    if record.plan.operation.is_rollback_job:
        return "rollback_failed"
    how = "success" if record.result.ok else "failed"
    return f"rollback_{how}" if record.plan.is_rollback else f"upgrade_failed_rollback_{how}"


def _has_unfinished_attempt(host: Host, record: Record | None, uid: str, attempt: int, version: str) -> bool:
    """Return whether keadm has begun this attempt, which has no result, or has left any other one unfinished."""
    if open_records(host.layout) or record:
        return True
    is_upgrade = bool(version)
    return is_upgrade and bool(lost_from(host, uid, attempt, version))  # The record may have been lost.


def observe(host: Host, uid: str, attempt: int, version: str, now: float) -> ObservedState:
    """Return the observed state of an attempt. Blocks while it queries the binary and the service manager."""
    record = record_of(host, uid, attempt)
    result = result_of(host, uid, attempt)
    is_upgrade = bool(version)  # A configuration file is replaced by one rename, so it is always complete.
    return ObservedState(
        installed=host.installed_or_none(),
        healthy=is_healthy(host),
        complete=not is_upgrade or is_complete(host, record),
        unit_runs=unit_runs(host, uid, attempt),
        verdict=for_cloud(host.layout, record, result) if result else None,
        undecided=result is None and _has_unfinished_attempt(host, record, uid, attempt, version),
        busy_with=busy_with(current_holder(host.layout.lock), uid, attempt, now),
    )

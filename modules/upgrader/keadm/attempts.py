"""Runs attempts to completion and cleans up after them. The caller must hold the host lock."""

import contextlib
import logging

from msgspec.structs import replace

from beehive.errors import ConfigError, RejectedError
from beehive.messages.host import AttemptResult
from modules.upgrader.attempt.deferral import DeferredError
from modules.upgrader.attempt.executor import UpgradeExecutor
from modules.upgrader.attempt.record import (
    Plan,
    Record,
    all_records,
    load_record,
    open_records,
    prune_records,
    save_record,
    unreported_records,
)
from modules.upgrader.attempt.request import Request, read_request
from modules.upgrader.host.host import Host
from modules.upgrader.host.names import KEADM_COMMAND, attempt_key, unit_key
from modules.upgrader.keadm import logfile
from modules.upgrader.kinds.configuration import planning as config_planning
from modules.upgrader.kinds.reboot.workflow import RebootExecutor
from modules.upgrader.targets import NoSuchTargetError, Targets
from modules.upgrader.versions.planning import record_for
from modules.upgrader.versions.prune import prune_versions
from modules.upgrader.versions.report_file import is_announced, report_of, write_report

_log = logging.getLogger("beehive.tool")
KEPT = 20
"""The number of finished attempts whose records are kept."""


def finish_interrupted(host: Host, *, excluding: str = "") -> None:
    """Finish or roll back every interrupted attempt except `excluding`. This must precede any new work on the host."""
    for key, record in (unreported_records(host.layout) | open_records(host.layout)).items():
        if key != excluding:
            own = host_of(host, record)
            with contextlib.suppress(DeferredError):  # That attempt has ended with nothing changed.
                finish(own, executor_of(own, key, record))


def executor_of(host: Host, key: str, record: Record) -> UpgradeExecutor | RebootExecutor:
    """Return the executor for the record's kind of attempt."""
    return (RebootExecutor if record.plan.reboot else UpgradeExecutor)(host, key, record)


def host_of(host: Host, record: Record) -> Host:
    """Return the host with the settings under which the attempt started, since the target may have changed.

    Raises RejectedError if those are lost and the attempt is that of another target.
    """
    plan = record.plan
    with contextlib.suppress(ConfigError):
        _, config = read_request(host.layout.request(unit_key(plan.uid, plan.attempt)))
        if config.root == host.config.root and config != host.config:
            return Host(config, files=host.files, services=None)
    if record.target == host.layout.target:
        return host
    targets = Targets(host.config)
    with contextlib.suppress(NoSuchTargetError):
        config = targets.settings(record.target or targets.own)
        if config.target.name == record.target:
            return Host(config, files=host.files)
    raise RejectedError(f"an attempt for another target is unfinished; run: {KEADM_COMMAND} recover edge")


def run_attempt(host: Host, plan: Plan, *, undo: bool = False) -> AttemptResult:
    """Run or resume an attempt and return its result. With `undo`, roll back an attempt that has already started."""
    key = attempt_key(plan.uid, plan.attempt)
    record = load_record(host.layout, key)
    return finish(host, UpgradeExecutor(host, key, record or Record(plan=plan)), undo=undo and record is not None)


def run_request(host: Host, request: Request) -> AttemptResult:
    """Run, resume or roll back the attempt as the request says, and return its result."""
    key = attempt_key(request.uid, request.attempt)
    undo = request.undo and load_record(host.layout, key) is not None
    record = config_planning.record_for(host, request) if request.config else record_for(host, request)
    return finish(host, executor_of(host, key, record), undo=undo)


def finish(host: Host, executor: UpgradeExecutor | RebootExecutor, *, undo: bool = False) -> AttemptResult:
    """Run the executor, write the report file, and prune old records and versions.

    The report is written only once, because EdgeCore deletes the file after reading it.
    """
    changes_program = executor.record.plan.changes_program
    with logfile.capturing(host):
        _log.info("%s started: %s", executor.key, _describe_plan(executor.record.plan))
        result = executor.run(undo=undo)
        _log.info("%s finished: %s", executor.key, _describe_result(result))
    if not executor.record.reported:
        report = report_of(executor.record.plan, result)
        if changes_program and not is_announced(executor.record, report):
            write_report(host.files, host.layout, report)
        if changes_program and result.ok:
            host.program.trust()
        executor.record = replace(executor.record, reported=True)
        with contextlib.suppress(OSError):  # On failure, a later run writes the report again.
            save_record(host.files, host.layout, executor.key, executor.record)
    prune_records(host.files, host.layout, KEPT)
    if changes_program and all(one.number <= executor.record.number for one in all_records(host.layout).values()):
        prune_versions(host, executor.record.plan)  # An earlier attempt does not know which versions are needed now.
    return result


def _describe_plan(plan: Plan) -> str:
    origin = f"job {plan.job}, attempt {plan.attempt}" if plan.job else "manual"
    if plan.reboot:
        return f"Reboot, {origin}"
    if plan.config:
        return f"ConfigUpdate of {plan.config.location.path}, {origin}"
    return f"{plan.event} {plan.from_version} -> {plan.to_version}, {origin}"


def _describe_result(result: AttemptResult) -> str:
    if result.step == "Upgrade":
        return f"{result.to_version or 'the host'} is running"
    return f"{'rolled back' if result.ok else 'not rolled back'}: {result.reason or result.to_version}"

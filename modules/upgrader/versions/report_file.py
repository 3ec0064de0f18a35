"""Writes KubeEdge's report file, `/etc/kubeedge/upgrade_report.json`.

The expected report is written before the service starts, because EdgeCore reads the file as soon as it connects.
"""

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from beehive.messages.host import AttemptResult
from modules.upgrader.attempt.manual_rollback import is_reverted
from modules.upgrader.attempt.phases import UNDO, Phase
from modules.upgrader.attempt.record import Plan, Record
from modules.upgrader.attempt.result import result_of
from modules.upgrader.host.files import Files
from modules.upgrader.host.layout import Layout
from modules.upgrader.versions.section import VersionSection


class Report(Struct, frozen=True, kw_only=True, rename="camel"):
    """The content of the report file."""

    event: str
    """`Backup`, `Upgrade` or `Rollback`."""
    success: bool
    from_version: str
    to_version: str
    error_message: str | msgspec.UnsetType = msgspec.UNSET


def report(event: str, from_version: str, to_version: str, problem: str = "") -> Report:
    """Build a report, which is a success unless `problem` is given."""
    return Report(
        event=event,
        success=not problem,
        from_version=from_version,
        to_version=to_version,
        error_message=problem or msgspec.UNSET,
    )


def report_of(plan: Plan, result: AttemptResult) -> Report:
    """Convert an attempt's result to a report. An upgrade that was rolled back is reported as `Rollback`.

    A failed `Upgrade` would make EdgeCore start its own rollback, although nothing is left to roll back.
    """
    if result.step == "Upgrade":
        return report("Upgrade", plan.from_version, plan.to_version)
    # A requested rollback has failed, and the host has returned to the version that it was to remove.
    if is_reverted(plan):
        return report("Rollback", plan.from_version, plan.to_version, result.reason or "unknown error")
    abandoned_version = plan.from_version if plan.is_rollback else plan.to_version
    problem = "" if result.ok else (result.reason or "unknown error")
    rollback_report = report("Rollback", abandoned_version, plan.backup, problem)
    # A rollback that has succeeded also has a reason, which says why the upgrade has failed.
    return replace(rollback_report, error_message=result.reason or msgspec.UNSET)


def encode(report: Report) -> bytes:
    """Encode a report as JSON."""
    return msgspec.json.encode(report)


def write_report(files: Files, layout: Layout, report: Report) -> None:
    """Replace the report file atomically. Only root can read it, whereas KubeEdge uses mode 0755."""
    files.directory(layout.report.parent)
    files.replace(layout.report, encode(report))


_ENDS_IN = {Phase.START: Phase.DONE, Phase.VERIFY: Phase.DONE} | dict.fromkeys(UNDO, Phase.ROLLED_BACK)


def write_expected_report(files: Files, layout: Layout, record: Record) -> Record:
    """Write the report that will be true if the next start succeeds, and return the record with that report noted.

    A later rollback overwrites the report. Nothing is written for an attempt that the agent started, since the agent
    reads the record instead. The same report is never written twice, since EdgeCore may already have read and deleted
    it. Raises OSError.
    """
    end = _ENDS_IN.get(record.phase)
    if record.plan.job or end is None:
        return record
    output = report_of(record.plan, result_of(replace(record, phase=end), ""))
    if is_report_written(record, output):
        return record
    write_report(files, layout, output)
    return record.with_section(VersionSection, announced=encode(output).decode())


def is_report_written(record: Record, report: Report) -> bool:
    """Return whether this report was already written before the last start."""
    return encode(report).decode() == record.section(VersionSection).announced

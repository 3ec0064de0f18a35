"""Writes KubeEdge's report file before the service starts, because EdgeCore reads it as soon as it connects."""

from msgspec.structs import replace

from modules.upgrader.host.files import Files
from modules.upgrader.host.layout import Layout
from modules.upgrader.tool.phases import UNDO, Phase
from modules.upgrader.tool.record import Record
from modules.upgrader.tool.report import Report, encode, of_verdict, write_report
from modules.upgrader.tool.result import verdict_of

_ENDS_IN = {Phase.START: Phase.DONE, Phase.VERIFY: Phase.DONE} | dict.fromkeys(UNDO, Phase.ROLLED_BACK)


def announced(files: Files, layout: Layout, record: Record) -> Record:
    """Write the report that will be true if the next start succeeds, and return the record with that report noted.

    A later rollback overwrites the report. Nothing is written for an attempt that the agent started, since the agent
    reads the record instead. The same report is never written twice, since EdgeCore may already have read and deleted
    it. Raises OSError.
    """
    end = _ENDS_IN.get(record.phase)
    if record.order.job or end is None:
        return record
    said = of_verdict(record.order, verdict_of(replace(record, phase=end), ""))
    if is_announced(record, said):
        return record
    write_report(files, layout, said)
    return replace(record, announced=encode(said).decode())


def is_announced(record: Record, report: Report) -> bool:
    """Return whether this report was already written before the last start."""
    return encode(report).decode() == record.announced

"""Writes KubeEdge's report file, `/etc/kubeedge/upgrade_report.json`."""

import msgspec
from msgspec import Struct

from beehive.messages.host import AttemptResult
from modules.upgrader.host.files import Files
from modules.upgrader.host.layout import Layout
from modules.upgrader.tool.manual_rollback import came_back
from modules.upgrader.tool.record import Order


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


def of_verdict(order: Order, verdict: AttemptResult) -> Report:
    """Convert an attempt's result to a report. An upgrade that was rolled back is reported as `Rollback`.

    A failed `Upgrade` would make EdgeCore start its own rollback, although nothing is left to roll back.
    """
    if verdict.step == "Upgrade":
        return report("Upgrade", order.from_version, order.to_version)
    if came_back(order):
        return report("Rollback", order.from_version, order.to_version, verdict.reason or "it failed")
    left = order.to_version if order.event == "Upgrade" else order.from_version
    done = report("Rollback", left, order.backup, "" if verdict.ok else verdict.reason or "it failed")
    return msgspec.structs.replace(done, error_message=verdict.reason or msgspec.UNSET)


def encode(what: Report) -> bytes:
    """Encode a report as JSON."""
    return msgspec.json.encode(what)


def write_report(files: Files, layout: Layout, what: Report) -> None:
    """Replace the report file atomically. Only root can read it, whereas KubeEdge uses mode 0755."""
    files.directory(layout.etc)
    files.replace(layout.report, encode(what))

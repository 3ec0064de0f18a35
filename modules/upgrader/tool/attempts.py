"""Runs attempts to completion and cleans up after them. The caller must hold the host lock."""

import contextlib
import logging

from msgspec.structs import replace

from beehive.errors import ConfigError
from beehive.messages.host import AttemptResult
from modules.upgrader.host.host import Host
from modules.upgrader.host.names import attempt_key, unit_key
from modules.upgrader.tool import logfile
from modules.upgrader.tool.announcing import is_announced
from modules.upgrader.tool.executor import UpgradeExecutor
from modules.upgrader.tool.prune import forget_outdated
from modules.upgrader.tool.record import (
    Order,
    Record,
    load_record,
    open_records,
    prune_records,
    save_record,
    untold_records,
)
from modules.upgrader.tool.report import of_verdict, write_report
from modules.upgrader.tool.request import read_request

_log = logging.getLogger("beehive.tool")
KEPT = 20
"""The number of finished attempts whose records are kept."""


def settle(host: Host, *, but: str = "") -> None:
    """Finish or roll back every interrupted attempt except `but`. This must precede any new work on the host."""
    for key, record in (untold_records(host.layout) | open_records(host.layout)).items():
        if key != but:
            own = host_of(host, record)
            conclude(own, UpgradeExecutor(own, key, record))


def host_of(host: Host, record: Record) -> Host:
    """Return the host with the settings under which the attempt started, since the target may have changed."""
    order = record.order
    with contextlib.suppress(ConfigError):
        _, config = read_request(host.layout.request(unit_key(order.uid, order.attempt)))
        if config.root == host.config.root and config != host.config:
            return Host(config, files=host.files, services=None)
    return host


def carry_out(host: Host, order: Order, *, undo: bool = False) -> AttemptResult:
    """Run or resume an attempt and return its result. With `undo`, roll back an attempt that has already started."""
    key = attempt_key(order.uid, order.attempt)
    record = load_record(host.layout, key)
    return conclude(host, UpgradeExecutor(host, key, record or Record(order=order)), undo=undo and record is not None)


def conclude(host: Host, tool: UpgradeExecutor, *, undo: bool = False) -> AttemptResult:
    """Run the executor, write the report file, and prune old records and versions.

    The report is written only once, because EdgeCore deletes the file after reading it.
    """
    with logfile.kept(host):
        _log.info("%s begins: %s", tool.key, _what(tool.record.order))
        verdict = tool.run(undo=undo)
        _log.info("%s ends: %s", tool.key, _how(verdict))
    if not tool.record.told:
        said = of_verdict(tool.record.order, verdict)
        if not is_announced(tool.record, said):
            write_report(host.files, host.layout, said)
        if verdict.ok:
            host.program.trust()
        tool.record = replace(tool.record, told=True)
        with contextlib.suppress(OSError):  # On failure, a later run writes the report again.
            save_record(host.files, host.layout, tool.key, tool.record)
    prune_records(host.files, host.layout, KEPT)
    forget_outdated(host, tool.record.order)
    return verdict


def _what(order: Order) -> str:
    whose = f"job {order.job}, attempt {order.attempt}" if order.job else "by hand"
    return f"{order.event} {order.from_version} -> {order.to_version}, {whose}"


def _how(verdict: AttemptResult) -> str:
    if verdict.step == "Upgrade":
        return f"{verdict.to_version} runs"
    return f"{'rolled back' if verdict.ok else 'not rolled back'}: {verdict.reason or verdict.to_version}"

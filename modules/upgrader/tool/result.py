"""Pure functions that build the result of an attempt and its message."""

from beehive.messages.host import AttemptResult
from beehive.text import shortened
from modules.upgrader.host.names import KEADM_COMMAND
from modules.upgrader.redaction import LONGEST, reason
from modules.upgrader.tool.phases import UNDO, Phase
from modules.upgrader.tool.record import Record

ROLLED_BACK = "RolledBack"
ROLLBACK_FAILED = "RollbackFailed"


def verdict_of(record: Record, installed: str, running: str = "", mend: str = "") -> AttemptResult:
    """Return the result for the record's terminal phase.

    `installed` and `running` are the versions of the installed binary and the running process, or empty if unknown.
    `mend` is the repair command to suggest. In the result, `from_version` is the version before the attempt and
    `to_version` is the one installed after it.
    """
    order = record.order
    before, step = order.from_version, "RollBack"
    if record.phase is Phase.DONE:
        return AttemptResult("Upgrade", True, "", "", before, order.to_version)
    if record.phase is Phase.ROLLED_BACK:
        return AttemptResult(step, True, ROLLED_BACK, reason(record.reason), before, order.backup)
    return AttemptResult(step, False, ROLLBACK_FAILED, _explained(record, installed, running, mend), before, installed)


def why_undone(record: Record, starts: int) -> str:
    """Return the reason for rolling back a resumed upgrade. A requested rollback has no reason."""
    if record.order.event == "Rollback":
        return ""
    if starts > 1 and record.phase not in UNDO:
        return f"the upgrade was interrupted {starts - 1} times, last in {record.phase.value}"
    return "the upgrade was interrupted"


def _explained(record: Record, installed: str, running: str, mend: str) -> str:
    """Explain why the upgrade and the rollback failed. Each cause is shortened separately, so both remain visible."""
    advice = _advice(installed, running, mend or rollback_to(record.order.backup))
    first, undo = reason(record.reason), reason(record.undo_problem or "unknown")
    label = "; rollback failed: " if first else "rollback failed: "
    room = LONGEST - len(label) - len(advice)
    first = shortened(first, max(room // 3, room - len(undo)))
    return f"{first}{label}{shortened(undo, room - len(first))}{advice}"


def rollback_to(backup: str) -> str:
    """Return the command that restores a backup."""
    return f"{KEADM_COMMAND} rollback edge" + (f" --historical-version {backup}" if backup else "")


def with_mend(problem: str, installed: str, running: str, command: str) -> str:
    """Append the running and installed versions and a repair command to an error. Only the error is truncated."""
    advice = _advice(installed, running, command)
    return f"{shortened(reason(problem), LONGEST - len(advice))}{advice}"


def _advice(installed: str, running: str, command: str) -> str:
    return f"; runs: {running or 'nothing'}; on disk: {installed or 'no program that answers'}; mend it: {command}"

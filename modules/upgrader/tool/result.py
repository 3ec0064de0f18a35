"""The word that ends an attempt. Pure."""

from beehive.messages.host import Verdict
from beehive.text import shortened
from modules.upgrader.host.names import KEADM_COMMAND
from modules.upgrader.redaction import LONGEST, reason
from modules.upgrader.tool.phases import UNDO, Phase
from modules.upgrader.tool.record import Record

ROLLED_BACK = "RolledBack"
ROLLBACK_FAILED = "RollbackFailed"


def verdict_of(record: Record, installed: str, running: str = "", mend: str = "") -> Verdict:
    """What the record's last phase means. `installed` and `running` are what the program at the target's place and the
    one that runs answer now; empty: there is none that does. `mend` is what a person types.

    `from_version` is the version before the attempt, `to_version` the one that is there after it.
    """
    order = record.order
    before, step = order.from_version, "RollBack"
    if record.phase is Phase.DONE:
        return Verdict("Upgrade", True, "", "", before, order.to_version)
    if record.phase is Phase.ROLLED_BACK:
        return Verdict(step, True, ROLLED_BACK, reason(record.reason), before, order.backup)
    return Verdict(step, False, ROLLBACK_FAILED, _explained(record, installed, running, mend), before, installed)


def why_undone(record: Record, starts: int) -> str:
    """Of an upgrade that is taken up again, to be rolled back; a rollback that was asked for needs no reason."""
    if record.order.event == "Rollback":
        return ""
    if starts > 1 and record.phase not in UNDO:
        return f"the upgrade was interrupted {starts - 1} times, last in {record.phase.value}"
    return "the upgrade was interrupted"


def _explained(record: Record, installed: str, running: str, mend: str) -> str:
    """Why the upgrade failed and why the rollback failed. Each is shortened by itself, so that both causes stay."""
    advice = _advice(installed, running, mend or rollback_to(record.order.backup))
    first, undo = reason(record.reason), reason(record.undo_problem or "unknown")
    label = "; rollback failed: " if first else "rollback failed: "
    room = LONGEST - len(label) - len(advice)
    first = shortened(first, max(room // 3, room - len(undo)))
    return f"{first}{label}{shortened(undo, room - len(first))}{advice}"


def rollback_to(backup: str) -> str:
    """The command that restores a backup."""
    return f"{KEADM_COMMAND} rollback edge" + (f" --historical-version {backup}" if backup else "")


def with_mend(problem: str, installed: str, running: str, command: str) -> str:
    """What went wrong, what runs, what lies on the disk, what a person types; all but the first are never cut off."""
    advice = _advice(installed, running, command)
    return f"{shortened(reason(problem), LONGEST - len(advice))}{advice}"


def _advice(installed: str, running: str, command: str) -> str:
    return f"; runs: {running or 'nothing'}; on disk: {installed or 'no program that answers'}; mend it: {command}"

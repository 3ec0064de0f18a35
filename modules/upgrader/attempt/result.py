"""Pure functions that build the result of an attempt and its message."""

from beehive.api.objects.reasons import ReasonCode
from beehive.api.objects.remarks.codes import Remark, RemarkCode
from beehive.messages.host import AttemptResult
from beehive.text import shortened
from modules.upgrader.attempt.phases import Phase
from modules.upgrader.attempt.record import Fallback, Record
from modules.upgrader.host.host import Host
from modules.upgrader.host.names import keadm_command
from modules.upgrader.redaction import MAX_REASON, sanitised

REVERT_REASON = "the controller asked for the rollback"


def result_of(record: Record, installed: str, running: str = "", repair: str = "") -> AttemptResult:
    """Return the result for the record's terminal phase.

    `installed` and `running` are the versions of the installed binary and the running process, or empty if unknown.
    `repair` is the repair command to suggest. In the result, `from_version` is the version before the attempt and
    `to_version` is the one installed after it.
    """
    plan = record.plan
    before = plan.from_version
    step = "RollBack"
    if record.phase is Phase.ROLLED_BACK and record.fallback:
        return AttemptResult(
            step, True, ReasonCode.ROLLED_BACK, _explain_fallback(record, record.fallback), before, plan.backup
        )
    if record.phase is Phase.DONE:
        return AttemptResult("Upgrade", True, "", "", before, plan.to_version)
    is_wanted_rollback = plan.operation.is_rollback_job and not plan.operation.is_revert
    if record.phase is Phase.ROLLED_BACK and is_wanted_rollback:
        # This is the job's success. The reason says what the rollback has not restored.
        return AttemptResult("Upgrade", True, "", sanitised(record.reason), before, plan.to_version)
    if record.phase is Phase.ROLLED_BACK:
        return AttemptResult(step, True, ReasonCode.ROLLED_BACK, sanitised(record.reason), before, plan.backup)
    reason = _explain_failure(record, installed, running, repair)
    return AttemptResult(step, False, ReasonCode.ROLLBACK_FAILED, reason, before, installed, remarks=(runs(running),))


def runs(version: str) -> Remark:
    """Return the remark on what runs after a failed rollback."""
    return RemarkCode.RUNS.of([version or "nothing"])


def _explain_fallback(record: Record, fallback: Fallback) -> str:
    """Explain why the host runs an older backup. The causes may be shortened, but the outcome never is."""
    outcome = f"; restored the last healthy backup, {record.plan.backup}, and kept the data"
    causes = [sanitised(cause) for cause in (record.reason, f"rollback: {fallback.error}") if cause]
    length_per_cause = (MAX_REASON - len(outcome)) // len(causes) - len("; ")
    return "; ".join(shortened(cause, length_per_cause) for cause in causes) + outcome


def _explain_failure(record: Record, installed: str, running: str, repair: str) -> str:
    """Explain why the upgrade and the rollback failed. Each cause is shortened separately, so both remain visible."""
    advice = _advice(installed, running, repair or rollback_command(record.plan.backup, record.target))
    upgrade_error = "" if record.reason == record.rollback_error else sanitised(record.reason)
    rollback_error = sanitised(record.rollback_error or "unknown")
    label = "; rollback failed: " if upgrade_error else "rollback failed: "
    budget = MAX_REASON - len(label) - len(advice)
    # The upgrade's error gets what the rollback's error leaves, but at least a third.
    upgrade_error = shortened(upgrade_error, max(budget // 3, budget - len(rollback_error)))
    return f"{upgrade_error}{label}{shortened(rollback_error, budget - len(upgrade_error))}{advice}"


def rollback_command(backup: str, target: str = "", *, restores_data: bool = False) -> str:
    """Return the command that restores a backup."""
    version = f" --historical-version {backup}" if backup else ""
    return keadm_command("rollback", target) + version + (" --restore-data" if restores_data else "")


def with_repair_advice(problem: str, installed: str, running: str, command: str) -> str:
    """Append the running and installed versions and a repair command to an error. Only the error is truncated."""
    advice = _advice(installed, running, command)
    return f"{shortened(sanitised(problem), MAX_REASON - len(advice))}{advice}"


def _advice(installed: str, running: str, command: str) -> str:
    return f"; {runs(running)}; on disk: {installed or 'unknown version'}; to fix: {command}"


def restart_command(host: Host) -> str:
    """Return the command for a restored service that is down or hung. A restart covers both cases."""
    if host.config.service_manager == "systemd":
        return f"systemctl restart {host.service.name}"
    return f"restart {host.service.name}"

"""Replace a decision that cannot be encoded or written to disk. Such an error fails the attempt, not the agent."""

import msgspec

from beehive.api.objects.nodeupgradejob import ROLL_BACK
from modules.taskmanager import codes
from modules.taskmanager.edge.recovery import stop
from modules.taskmanager.edge.state import Decision, Moment, Record
from modules.taskmanager.edge.state_machine import REPLACING_STEPS, end, with_result


def encoding_problem(value: object) -> str | None:
    """Return why the value cannot be encoded as JSON, or None if it can."""
    try:
        msgspec.json.encode(value)
    except (TypeError, ValueError, OverflowError, msgspec.EncodeError) as error:
        return str(error) or type(error).__name__
    return None


def without_unencodable(before: Record, decision: Decision, problem: str, now: Moment) -> Decision:
    """Return a replacement for a decision that cannot be encoded. `before` is the last record that could be.

    The attempt fails, unless its upgrade or rollback is still in progress. That must reach its end, so only the values
    that cannot be encoded are dropped.
    """
    attempt = before.attempt
    goes_on = decision.record.attempt is not None
    if attempt is None or (attempt.may_have_changed_host and goes_on):
        # The decision's record is used if it can be encoded. The fault then lies only in some of the commands.
        record = before if encoding_problem(decision.record) else decision.record
        effects = tuple(effect for effect in decision.effects if not encoding_problem(effect))
        # A new attempt that cannot be saved must not begin.
        return Decision(record, effects if record.attempt else ())
    reason = f"internal error: its report cannot be encoded: {problem}"
    code = codes.UNEXPLAINED if attempt.step in REPLACING_STEPS else f"{attempt.step}Failed"
    return end(before, with_result(attempt, attempt.step, False, reason, now), code, reason, stop(attempt))


def without_journal(before: Record, decision: Decision, problem: str, now: Moment) -> Decision:
    """Return a replacement for a decision whose record cannot be written, for example because the disk is full.

    An attempt that has not changed the host yet fails. Any other decision is carried out unsaved: keadm's own record
    holds the result of an upgrade or rollback, and a rollback must never wait for free space.
    """
    attempt = decision.record.attempt
    changed = before.attempt is not None and before.attempt.may_have_changed_host
    if attempt is None or attempt.step == ROLL_BACK or changed:
        return decision
    reason = f"{problem}; nothing was changed"
    attempt = with_result(attempt, attempt.step, False, reason, now)
    return end(decision.record, attempt, f"{attempt.step}Failed", reason, stop(attempt))

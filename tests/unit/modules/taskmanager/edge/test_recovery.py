"""How an attempt continues after a restart, based on the observed state of the host."""

import msgspec
import pytest

from beehive.api.objects.nodeupgradejob import BACK_UP, CHECK, ROLL_BACK, UPGRADE, WAITING_CONFIRMATION
from beehive.messages.host import AttemptResult, ObservedState, RunStep, StopStep, WatchStep
from modules.taskmanager.edge.recovery import resume
from modules.taskmanager.edge.state import Decision, Record
from tests.support.taskmanager.edge_logic import (
    NOW,
    POLICY,
    TO_UPGRADE,
    attempt,
    done,
    hellos,
    later,
    play,
    ran,
    report,
    reports,
    start,
    start_task_cancel,
)

OLD = ObservedState(installed="v1.22.0", healthy=True, complete=True, unit_runs=False)
_replace = msgspec.structs.replace


def after(record: Record, evidence: ObservedState | None, restarts: int = 1) -> Decision:
    """Return the decision after this many restarts with the same observed state."""
    decision = Decision(record)
    for _ in range(restarts):
        decision = resume(decision.record, evidence, NOW, POLICY)
    return decision


UPGRADING = play(*TO_UPGRADE).record


def test_empty_record_needs_no_action() -> None:
    assert resume(Record(), None, NOW, POLICY) == Decision(Record())


def test_unacknowledged_final_report_is_resent() -> None:
    ended = play(*TO_UPGRADE, done(UPGRADE))
    assert resume(ended.record, None, NOW, POLICY) == Decision(ended.record, ended.effects)


@pytest.mark.parametrize(
    ("verdict", "code", "final"),
    [
        (AttemptResult("Upgrade", True, to_version="v1.23.0"), "", True),
        (AttemptResult("RollBack", True, "RolledBack", "it crashed", "v1.23.0", "v1.22.0"), "RolledBack", True),
        (AttemptResult("Upgrade", False, "RolledBack", "it crashed", "v1.22.0", "v1.22.0"), "RolledBack", True),
        (AttemptResult("RollBack", False, "RollbackFailed", "repair it"), "RollbackFailed", True),
    ],
)
@pytest.mark.parametrize("running", [True, False])
def test_keadm_result_overrides_other_evidence(verdict: AttemptResult, code: str, final: bool, running: bool) -> None:
    seen = ObservedState(installed="", healthy=False, complete=False, unit_runs=running, verdict=verdict)
    decision = after(UPGRADING, seen)
    assert (report(decision).final, report(decision).code) == (final, code)
    assert ran(decision) == []


def test_running_unit_is_watched_without_an_interruption() -> None:
    decision = after(UPGRADING, _replace(OLD, unit_runs=True, complete=False), restarts=5)
    assert isinstance(decision.effects[0], WatchStep)
    assert decision.effects[0].step == UPGRADE
    assert attempt(decision).interruptions == 0


def test_installed_and_healthy_target_is_a_success() -> None:
    decision = after(UPGRADING, ObservedState(installed="v1.23.0", healthy=True, complete=True, unit_runs=False))
    assert (report(decision).final, report(decision).code, report(decision).to_version) == (True, "", "v1.23.0")


def test_unverified_target_restarts_keadm() -> None:
    """The agent and keadm died during the soak, so the running version may still crash."""
    seen = ObservedState(installed="v1.23.0", healthy=True, complete=True, unit_runs=False, undecided=True)
    decision = after(UPGRADING, seen)
    assert ran(decision) == [UPGRADE]
    assert not report(decision).final
    assert ran(after(UPGRADING, seen, restarts=3)) == [ROLL_BACK]


@pytest.mark.parametrize(
    "evidence",
    [
        ObservedState(installed="v1.23.0", healthy=False, complete=True, unit_runs=False),
        ObservedState(installed="", healthy=True, complete=True, unit_runs=False),
        OLD,
    ],
)
def test_upgrade_is_repeated_without_proof_of_success(evidence: ObservedState) -> None:
    decision = after(UPGRADING, evidence)
    assert ran(decision) == [UPGRADE]
    assert attempt(decision).interruptions == 1
    assert report(decision).reason == "continuing after it was interrupted once"


def test_incomplete_binary_is_rolled_back() -> None:
    decision = after(UPGRADING, ObservedState(installed="", healthy=False, complete=False, unit_runs=False))
    assert ran(decision) == [ROLL_BACK]
    assert attempt(decision).results[-1].reason == "interrupted, and neither version is complete on disk"


def test_third_interruption_of_upgrade_rolls_back() -> None:
    decision = after(UPGRADING, OLD, restarts=3)
    assert ran(decision) == [ROLL_BACK]
    again = after(decision.record, OLD, restarts=4)
    assert ran(again) == [ROLL_BACK], "a rollback is always finished"
    sent_report = report(play(done(ROLL_BACK, to_version="v1.22.0"), record=again.record))
    assert (sent_report.code, sent_report.final, sent_report.to_version) == ("RolledBack", True, "v1.22.0")
    assert sent_report.reason == "interrupted 3 times in Upgrade"


@pytest.mark.parametrize("played", [(start(),), (start(), done(CHECK))])
def test_third_interruption_before_upgrade_ends_the_attempt(played: tuple[object, ...]) -> None:
    record = play(*played).record  # type: ignore[arg-type]
    in_hand = attempt(Decision(record)).step
    assert ran(after(record, OLD, restarts=2)) == [in_hand]
    sent_report = report(after(record, OLD, restarts=3))
    assert (sent_report.final, sent_report.code) == (True, "Interrupted")
    assert sent_report.reason == f"interrupted 3 times in {in_hand}; nothing was changed"


def test_success_found_during_rollback_is_accepted() -> None:
    """keadm had succeeded before the rollback was saved, and nothing has been undone yet."""
    rolling = after(UPGRADING, OLD, restarts=3).record
    seen = ObservedState("v1.23.0", True, True, False, AttemptResult("Upgrade", True, to_version="v1.23.0"))
    sent_report = report(after(rolling, seen))
    assert (sent_report.code, sent_report.to_version) == ("", "v1.23.0")
    assert [(one.action, one.status) for one in sent_report.results][-1] == (UPGRADE, "True")


def test_confirmation_wait_survives_restarts() -> None:
    waiting = play(start(require_confirmation=True), done(CHECK)).record
    decision = after(waiting, OLD, restarts=9)
    assert ran(decision) == [WAITING_CONFIRMATION]
    assert attempt(decision).interruptions == 0
    owner = attempt(decision).owner
    assert owner is not None
    assert owner.left(later(1000)) == 2600.0, "the owner's time goes on"
    rebooted = resume(decision.record, OLD, later(1000, boot="boot-2"), POLICY)
    assert attempt(rebooted).owner.left(later(1000, boot="boot-2")) == 3600.0  # type: ignore[union-attr]


def test_lease_request_is_repeated_after_a_restart() -> None:
    asking = play(*TO_UPGRADE, now=NOW).record
    asking = _replace(asking, attempt=_replace(asking.attempt, begun=False, lease=None))  # type: ignore[type-var]
    assert ran(after(asking, OLD)) == [UPGRADE], "a legacy cloud gives leave for ever"
    ended = _replace(asking, attempt=_replace(attempt(Decision(UPGRADING)), begun=False))
    decision = resume(ended, OLD, later(301), POLICY)
    assert hellos(decision) == 1
    assert ran(decision) == []
    assert attempt(decision).interruptions == 0


def test_cancelled_action_ends_at_a_restart() -> None:
    cancelled = play(start(), start_task_cancel()).record
    decision = after(cancelled, OLD)
    assert isinstance(decision.effects[0], StopStep)
    assert (report(decision).action, report(decision).final) == ("", False)
    assert decision.record.attempt is None


def test_missed_events_do_not_count_as_interruptions() -> None:
    for record in (play(start()).record, UPGRADING):
        decision = Decision(record)
        for _ in range(9):
            decision = resume(decision.record, OLD, NOW, POLICY, restarted=False)
        assert attempt(decision) == record.attempt
        assert ran(decision) == [attempt(decision).step]
    cancelled = resume(play(start(), start_task_cancel()).record, OLD, NOW, POLICY, restarted=False)
    assert [type(one) for one in cancelled.effects] == [RunStep, StopStep]
    assert attempt(cancelled).cancelled


def test_busy_report_is_resent_after_a_restart() -> None:
    busy = play(*TO_UPGRADE, start("u2")).record
    sent_reports = reports(after(busy, _replace(OLD, unit_runs=True)))
    assert [(one.uid, one.code) for one in sent_reports] == [("u2", "Busy"), ("u1", "")]


def test_interrupted_backup_is_repeated() -> None:
    assert ran(after(play(start(), done(CHECK)).record, OLD)) == [BACK_UP]

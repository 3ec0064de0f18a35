"""A node's action flow, message by message: what is saved, what is run and what is reported."""

import pytest

from beehive.api.objects.nodeupgradejob import BACK_UP, CHECK, ROLL_BACK, UPGRADE, WAITING_CONFIRMATION
from beehive.message import Message
from beehive.messages.host import ConfirmationGiven, StopStep
from beehive.messages.tasks import TaskReport
from modules.taskmanager.edge.handlers import pause, step
from modules.taskmanager.edge.state import Decision, Moment, Record
from modules.taskmanager.edge.state_machine import FLOW
from tests.support.taskmanager.edge_logic import NOW, POLICY, TO_UPGRADE, attempt, done, later, play, ran, report, start


def test_flow_table_matches_kubeedge() -> None:
    assert FLOW == {
        "Check": ("WaitingConfirmation", None),
        "WaitingConfirmation": ("BackUp", None),
        "BackUp": ("Upgrade", None),
        "Upgrade": (None, "RollBack"),
        "RollBack": (None, None),
    }


def test_successful_attempt_reports_after_each_action() -> None:
    sent_reports: list[TaskReport] = []
    decision = Decision(Record())
    actions = []
    for message in (*TO_UPGRADE, done(UPGRADE, to_version="v1.23.0")):
        decision = step(decision.record, message, NOW, POLICY)
        sent_reports.append(report(decision))
        actions += ran(decision)
    assert actions == [CHECK, BACK_UP, UPGRADE]
    assert [one.revision for one in sent_reports] == [1, 2, 3, 4]
    assert [one.action for one in sent_reports] == [CHECK, BACK_UP, UPGRADE, UPGRADE]
    last = sent_reports[-1]
    assert (last.final, last.code, last.from_version, last.to_version) == (True, "", "v1.22.0", "v1.23.0")
    assert [(one.action, one.status) for one in last.results] == [(CHECK, "True"), (BACK_UP, "True"), (UPGRADE, "True")]
    assert last.results[0].time == "2026-01-01T00:00:00Z"
    assert decision.record.attempt is None


def test_confirmation_is_requested_when_required() -> None:
    asked = play(start(require_confirmation=True), done(CHECK))
    assert ran(asked) == [WAITING_CONFIRMATION]
    sent_report = report(asked)
    assert (sent_report.code, sent_report.wait_seconds, sent_report.final) == ("WaitingConfirmation", 3600.0, False)
    confirmed = step(asked.record, ConfirmationGiven(uid="u1", attempt=1, confirmed=True), NOW, POLICY)
    assert ran(confirmed) == [BACK_UP]
    twice = step(confirmed.record, ConfirmationGiven(uid="u1", attempt=1, confirmed=False), NOW, POLICY)
    assert twice == Decision(confirmed.record), "the second word comes too late"


def test_a_rejection_is_final() -> None:
    confirmation = ConfirmationGiven(uid="u1", attempt=1, confirmed=False, reason="not during the harvest")
    sent_report = report(play(start(require_confirmation=True), done(CHECK), confirmation))
    assert (sent_report.final, sent_report.code, sent_report.reason) == (True, "Rejected", "not during the harvest")
    assert sent_report.results[-1].status == "False"


def test_confirmation_expires_by_the_boot_clock() -> None:
    asked = play(start(require_confirmation=True), done(CHECK))
    assert pause(asked.record, NOW, POLICY) == 3600.0
    jumped = Moment(NOW.wall + 365 * 86400, NOW.boot, NOW.uptime + 10)
    assert step(asked.record, None, jumped, POLICY) == Decision(asked.record)
    over = step(asked.record, None, later(3600), POLICY)
    assert isinstance(over.effects[0], StopStep)
    assert (report(over).code, report(over).final) == ("ConfirmationExpired", True)


@pytest.mark.parametrize(
    ("failing", "code"), [(CHECK, "CheckFailed"), (WAITING_CONFIRMATION, "Rejected"), (BACK_UP, "BackUpFailed")]
)
def test_a_failure_before_the_upgrade_ends_the_attempt(failing: str, code: str) -> None:
    before: list[Message] = [start(require_confirmation=True)]
    before += [
        done(one)
        for one in (CHECK, WAITING_CONFIRMATION, BACK_UP)[: (CHECK, WAITING_CONFIRMATION, BACK_UP).index(failing)]
    ]
    sent_report = report(play(*before, done(failing, ok=False, reason="disk: 1.2 GB free")))
    assert (sent_report.final, sent_report.code, sent_report.reason) == (True, code, "disk: 1.2 GB free")
    assert sent_report.results[-1].reason == "disk: 1.2 GB free"
    own = report(play(*before, done(failing, ok=False, code="OfTheHost", reason="x")))
    assert own.code == "OfTheHost"


@pytest.mark.parametrize("ok", [True, False])
@pytest.mark.parametrize("code", ["AlreadyAtVersion", "Newer"])
def test_already_at_version_or_newer_is_not_a_failure(code: str, ok: bool) -> None:
    decision = play(start(), done(CHECK, ok=ok, code=code, reason="already at v1.23.0", from_version="v1.23.0"))
    sent_report = report(decision)
    assert (sent_report.reason, sent_report.to_version) == ("already at v1.23.0", "v1.23.0")
    assert (sent_report.final, sent_report.code, sent_report.results[-1].status) == (True, code, "True")
    assert ran(decision) == []


@pytest.mark.parametrize("step_", [UPGRADE, ROLL_BACK])
def test_rollback_by_keadm_is_reported_with_its_reason(step_: str) -> None:
    """keadm rolled back on its own, and its result may name either step."""
    ending = done(step_, ok=step_ == ROLL_BACK, code="RolledBack", reason="exited with code 1", from_version="v1.23.0",
                to_version="v1.22.0")  # fmt: skip
    sent_report = report(play(*TO_UPGRADE, ending))
    assert (sent_report.final, sent_report.code, sent_report.reason) == (True, "RolledBack", "exited with code 1")
    assert [(one.action, one.status) for one in sent_report.results[-2:]] == [(UPGRADE, "False"), (ROLL_BACK, "True")]
    assert (sent_report.from_version, sent_report.to_version) == ("v1.22.0", "v1.22.0"), (
        "from what it was before the job"
    )


def test_failed_rollback_is_reported() -> None:
    finished = done(ROLL_BACK, ok=False, code="RollbackFailed", reason="repair it: keadm rollback edge", to_version="")
    sent_report = report(play(*TO_UPGRADE, finished))
    assert (sent_report.code, sent_report.reason) == ("RollbackFailed", "repair it: keadm rollback edge")
    assert sent_report.results[-1].status == "False"
    assert sent_report.to_version == ""


def test_failed_upgrade_without_rollback_starts_one() -> None:
    failed = play(*TO_UPGRADE, done(UPGRADE, ok=False, code="ToolMissing", reason="no tool"))
    assert ran(failed) == [ROLL_BACK]
    assert report(failed).final is False
    sent_report = report(step(failed.record, done(ROLL_BACK, to_version="v1.22.0"), NOW, POLICY))
    assert (sent_report.code, sent_report.reason, sent_report.to_version) == ("RolledBack", "no tool", "v1.22.0")
    broken = report(step(failed.record, done(ROLL_BACK, ok=False, reason="disk full"), NOW, POLICY))
    assert (broken.code, broken.reason) == ("RollbackFailed", "disk full")


def test_success_at_another_version_is_rolled_back() -> None:
    decision = play(*TO_UPGRADE, done(UPGRADE, to_version="v1.22.9"))
    assert ran(decision) == [ROLL_BACK]
    assert attempt(decision).results[-1].reason == "v1.22.9 runs instead of v1.23.0"


def test_reports_before_the_upgrade_show_the_old_version() -> None:
    failed = report(play(start(), done(CHECK, ok=False, reason="no", from_version="v1.22.0", to_version="v1.23.0")))
    assert (failed.from_version, failed.to_version) == ("v1.22.0", "v1.22.0")
    checked = report(play(start(), done(CHECK, reason="warning", from_version="v1.22.0", to_version="v1.23.0")))
    assert (checked.to_version, checked.results[0].reason) == ("v1.22.0", "warning")


def test_rollback_that_finds_a_verified_upgrade_succeeds() -> None:
    """When told to roll back, the upgrader returns the result that keadm had already recorded."""
    failed = play(*TO_UPGRADE, done(UPGRADE, ok=False, reason="the agent lost sight of it"))
    sent_report = report(
        step(failed.record, done(ROLL_BACK, to_version="v1.23.0", from_version="v1.22.0"), NOW, POLICY)
    )
    assert (sent_report.code, sent_report.to_version) == ("", "v1.23.0")
    assert [(one.action, one.status) for one in sent_report.results[-1:]] == [(UPGRADE, "True")]


def test_leading_v_is_ignored_in_versions() -> None:
    spelt = (start(version="1.23.0"), *TO_UPGRADE[1:], done(UPGRADE, to_version="v1.23.0"))
    assert report(play(*spelt)).code == ""


@pytest.mark.parametrize(
    "stray",
    [
        done(BACK_UP),
        done(UPGRADE),
        done(CHECK, uid="other"),
        done(CHECK, attempt=2),
        ConfirmationGiven(uid="u1", attempt=1, confirmed=True),
        done("Dance"),
    ],
)
def test_unrelated_result_is_ignored(stray: Message) -> None:
    begun = play(start())
    assert step(begun.record, stray, NOW, POLICY) == Decision(begun.record)
    assert step(Record(), stray, NOW, POLICY) == Decision(Record())

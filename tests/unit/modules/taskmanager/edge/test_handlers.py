"""How a node handles the cloud's messages: repeated and late starts, cancels, leases and acknowledgements."""

import msgspec
import pytest

from beehive.api.objects.nodeupgradejob import BACK_UP, CHECK, ROLL_BACK, UPGRADE
from beehive.message import Message
from beehive.messages.host import RunStep, StepProgress, StopStep
from beehive.messages.tasks import LEGACY_ATTEMPT, CancelTask, RejectTask, ReportAck
from beehive.messages.uplink import CloudReached, SendToCloud
from modules.taskmanager.edge.handlers import pause, step
from modules.taskmanager.edge.state import MAX_KEPT, Decision, Moment, Record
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
)

# ---- repeated and competing starts ----------------------------------------------------------------------------------


def test_repeated_start_only_renews_the_lease() -> None:
    decision = play(start(), done(CHECK), start(lease=900.0))
    assert ran(decision) == []
    assert report(decision).revision == 2
    assert attempt(decision).lease is not None
    assert attempt(decision).lease.left(NOW) == 900.0  # type: ignore[union-attr]


def test_repeated_start_after_the_end_gets_the_kept_report() -> None:
    ended = play(*TO_UPGRADE, done(UPGRADE))
    first = report(ended)
    record = ended.record
    for number in range(MAX_KEPT - 1):
        record = play(start(f"x{number}"), done(CHECK, ok=False, uid=f"x{number}"), record=record).record
    again = step(record, start(), NOW, POLICY)
    assert again == Decision(record, (SendToCloud(body=first),))
    assert len(record.finished) == MAX_KEPT
    one_more = play(start("y"), done(CHECK, ok=False, uid="y"), record=record).record
    assert len(one_more.finished) == MAX_KEPT, "the journal does not grow for ever"


def test_competing_start_gets_busy_and_later_free() -> None:
    busy = play(*TO_UPGRADE, start("u2", attempt=3))
    sent_report = report(busy)
    assert (sent_report.uid, sent_report.attempt, sent_report.code, sent_report.final, sent_report.revision) == (
        "u2",
        3,
        "Busy",
        False,
        1,
    )
    assert sent_report.reason == "busy with job job-u1, attempt 1, in Upgrade"
    assert attempt(busy).uid == "u1"
    again = report(step(busy.record, start("u2", attempt=3), NOW, POLICY))
    assert again.revision == 2, "revisions grow while it is refused, too"
    ended = play(start("u2", attempt=3), done(UPGRADE), record=busy.record)
    final, freed = reports(ended)
    assert final.final
    assert final.uid == "u1"
    assert (freed.uid, freed.attempt, freed.action, freed.code, freed.results, freed.revision) == (
        "u2",
        3,
        "",
        "",
        (),
        3,
    )
    begun = step(ended.record, start("u2", attempt=3), NOW, POLICY)
    assert ran(begun) == [CHECK]
    assert report(begun).revision == 4


def test_locked_host_is_reported_as_busy() -> None:
    held = play(start(), done(CHECK, ok=False, code="Busy", reason="busy: keadm upgrade edge, pid 4021"))
    sent_report = report(held)
    assert (sent_report.code, sent_report.final, sent_report.reason) == (
        "Busy",
        False,
        "busy: keadm upgrade edge, pid 4021",
    )
    assert held.record.attempt is None
    again = step(held.record, start(), NOW, POLICY)
    assert ran(again) == [CHECK]
    assert report(again).revision == sent_report.revision + 1


def test_host_locked_before_upgrade_needs_no_rollback() -> None:
    held = play(*TO_UPGRADE, done(UPGRADE, ok=False, code="Busy", reason="somebody on this host, pid 4021"))
    sent_report = report(held)
    assert (sent_report.code, sent_report.final, sent_report.reason) == (
        "Busy",
        False,
        "somebody on this host, pid 4021",
    )
    assert ran(held) == [], "nothing was changed: there is nothing to roll back"
    assert held.record.attempt is None
    again = step(held.record, start(), NOW, POLICY)
    assert ran(again) == [CHECK]
    assert report(again).revision == sent_report.revision + 1


def test_rollback_on_a_locked_host_stays_pending() -> None:
    undoing = play(*TO_UPGRADE, done(UPGRADE, ok=False))
    assert attempt(undoing).step == ROLL_BACK
    for step_ in (UPGRADE, ROLL_BACK):
        held = step(undoing.record, done(step_, ok=False, code="Busy"), NOW, POLICY)
        assert held == Decision(undoing.record), "the attempt is still to be undone"


@pytest.mark.parametrize("played", [(start(attempt=2),), (start(attempt=2), done(CHECK, ok=False, attempt=2))])
def test_delayed_start_of_an_older_attempt_is_ignored(played: tuple[Message, ...]) -> None:
    decision = play(*played)
    assert step(decision.record, start(attempt=1), NOW, POLICY) == Decision(decision.record)


# ---- cancel ------------------------------------------------------------------------------------------------------

CANCEL = CancelTask(job="job-u1", uid="u1", attempt=1)


@pytest.mark.parametrize(
    "before", [(start(),), (start(require_confirmation=True), done(CHECK)), (start(), done(CHECK))]
)
def test_cancel_before_upgrade_stops_and_frees_the_node(before: tuple[Message, ...]) -> None:
    cancelled = play(*before, CANCEL)
    assert [type(one) for one in cancelled.effects] == [StopStep, SendToCloud]
    in_hand = attempt(cancelled).step
    assert pause(cancelled.record, NOW, POLICY) == POLICY.stop_retry_interval
    again = step(cancelled.record, CANCEL, NOW, POLICY)
    assert (again.record, [type(one) for one in again.effects]) == (cancelled.record, [StopStep]), (
        "no report for a report"
    )
    alarm = step(cancelled.record, None, NOW, POLICY)
    assert [type(one) for one in alarm.effects] == [RunStep, StopStep], "only what runs can say that it ended"
    for ok in (True, False):
        ended = step(cancelled.record, done(in_hand, ok=ok, reason="stopped"), NOW, POLICY)
        sent_report = report(ended)
        assert (sent_report.final, sent_report.code, sent_report.action, sent_report.results) == (False, "", "", ())
        assert sent_report.revision == attempt(cancelled).revision + 1
        assert ended.record.attempt is None
        assert ran(ended) == []
        again = step(ended.record, start(), NOW, POLICY)
        assert ran(again) == [CHECK], "the cloud may change its mind"
        assert report(again).revision == sent_report.revision + 1


@pytest.mark.parametrize("more", [(), (done(UPGRADE, ok=False, reason="x"),)])
def test_cancel_during_upgrade_gets_one_snapshot(more: tuple[Message, ...]) -> None:
    upgrading = play(*TO_UPGRADE, *more)
    decision = step(upgrading.record, CANCEL, NOW, POLICY)
    assert (attempt(decision).step, attempt(decision).cancelled) == (attempt(upgrading).step, False)
    assert report(decision).action in (UPGRADE, ROLL_BACK)
    assert step(decision.record, CANCEL, NOW, POLICY) == Decision(decision.record), "or the two would go on for ever"


def test_cancel_of_an_unknown_attempt_gets_a_free_report() -> None:
    decision = step(Record(), CANCEL, NOW, POLICY)
    assert (report(decision).action, report(decision).revision, report(decision).final) == ("", 1, False)
    assert step(decision.record, CANCEL, NOW, POLICY) == Decision(decision.record, decision.effects)


def test_cancel_of_an_ended_attempt_gets_its_final_report() -> None:
    ended = play(*TO_UPGRADE, done(UPGRADE))
    assert step(ended.record, CANCEL, NOW, POLICY) == Decision(ended.record, (SendToCloud(body=report(ended)),))


# ---- the lease ---------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("now", [later(300), later(10, boot="boot-2"), Moment(0.0, "boot-1", 500.0)])
def test_expired_lease_must_be_renewed_before_upgrade(now: Moment) -> None:
    asking = step(play(*TO_UPGRADE[:-1]).record, TO_UPGRADE[-1], now, POLICY)
    assert ran(asking) == []
    assert hellos(asking) == 1
    assert report(asking).reason == "its lease expired before the upgrade began, and it has requested a new one"
    assert pause(asking.record, now, POLICY) == POLICY.lease_retry_interval
    assert hellos(step(asking.record, None, now, POLICY)) == 1, "it asks again"
    assert hellos(step(asking.record, CloudReached(url="x"), now, POLICY)) == 1
    assert ran(step(asking.record, start(lease=0.0), now, POLICY)) == [], "no time left is no leave"
    assert ran(step(asking.record, start(lease=60.0), now, POLICY)) == [UPGRADE]
    seen = ReportAck(job="job-u1", uid="u1", attempt=1, revision=3, lease_seconds=60.0)
    assert ran(step(asking.record, seen, now, POLICY)) == [UPGRADE]
    stopped = step(asking.record, CANCEL, now, POLICY)
    assert stopped.record.attempt is None
    assert (report(stopped).action, report(stopped).final) == ("", False)
    assert step(asking.record, done(UPGRADE), now, POLICY) == Decision(asking.record), "it was not begun"


def test_lease_counts_from_receipt_and_is_renewed_by_acks() -> None:
    seen = ReportAck(job="job-u1", uid="u1", attempt=1, revision=1, lease_seconds=300.0)
    record = step(play(start(lease=300.0)).record, seen, later(200), POLICY).record
    record = step(record, done(CHECK), later(400), POLICY).record
    assert ran(step(record, done(BACK_UP), later(499), POLICY)) == [UPGRADE]
    assert ran(step(record, done(BACK_UP), later(500), POLICY)) == []


def test_task_from_cloudcore_needs_no_lease() -> None:
    legacy_reports = [
        msgspec.structs.replace(one, attempt=LEGACY_ATTEMPT) for one in (start(lease=0.0), *TO_UPGRADE[1:])
    ]
    record = play(*legacy_reports[:-1]).record
    assert ran(step(record, legacy_reports[-1], later(1, boot="boot-2"), POLICY)) == [UPGRADE]


# ---- resending ------------------------------------------------------------------------------------------------------


def test_report_is_resent_until_acknowledged() -> None:
    ended = play(*TO_UPGRADE, done(UPGRADE))
    reached = CloudReached(url="wss://cloud")
    assert reports(step(ended.record, reached, NOW, POLICY)) == [report(ended)]
    old = ReportAck(job="job-u1", uid="u1", attempt=1, revision=3)
    assert reports(step(step(ended.record, old, NOW, POLICY).record, reached, NOW, POLICY)) == [report(ended)]
    seen = step(ended.record, ReportAck(job="job-u1", uid="u1", attempt=1, revision=4), NOW, POLICY).record
    assert step(seen, reached, NOW, POLICY) == Decision(seen)
    assert reports(step(seen, start(), NOW, POLICY)) == [report(ended)], "but a repeated task is still answered"


def test_snapshot_is_sent_on_reconnect() -> None:
    record = play(*TO_UPGRADE).record
    decision = step(record, CloudReached(url="x"), NOW, POLICY)
    assert decision.record == record
    assert (report(decision).action, report(decision).revision) == (UPGRADE, 3)


def test_unreadable_task_fails_its_attempt_but_never_a_running_one() -> None:
    record = play(*TO_UPGRADE).record
    repeated = play(RejectTask(job="job-u1", uid="u1", attempt=1, reason="unreadable"), record=record)
    assert (repeated.record, report(repeated).final) == (record, False)
    other = play(RejectTask(job="j", uid="other", attempt=1, reason="unreadable"), record=record)
    assert (report(other).uid, report(other).final, report(other).code) == ("other", True, "CheckFailed")
    assert "unreadable" in report(other).reason
    assert other.record.attempt == record.attempt


def test_reason_is_reduced_to_one_bounded_line() -> None:
    sent_report = report(play(start(), done(CHECK, ok=False, reason="a\nb\x00" + "c" * 10_000)))
    assert "\n" not in sent_report.reason
    assert len(sent_report.reason) <= 256


def test_progress_is_reported_until_its_action_ends() -> None:
    progress = StepProgress(uid="u1", attempt=1, step=CHECK, text="downloading")
    downloading = report(play(start(), progress))
    assert (downloading.reason, downloading.revision) == ("downloading", 2)
    assert report(play(start(), progress, done(CHECK))).reason == ""
    assert reports(play(start(), done(CHECK), progress)) == []

"""EdgeHub's outbox of reports that the cloud has not acknowledged."""

from typing import Any

from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from beehive.api.objects.nodeupgradejob import ActionResult
from beehive.messages.tasks import ReportAck, TaskReport
from modules.edgehub.outbox import Kept, Outbox, key, record


def report(revision: int, uid: str = "u", attempt: int = 0, results: int = 0, final: bool = False) -> TaskReport:
    done = tuple(ActionResult(action=f"a{number}", status="True") for number in range(results))
    return TaskReport(job="j", uid=uid, attempt=attempt, revision=revision, action="Check", results=done, final=final)


def seen(revision: int, uid: str = "u", attempt: int = 0) -> ReportAck:
    return ReportAck(job="j", uid=uid, attempt=attempt, revision=revision)


def test_only_a_later_revision_replaces_a_report() -> None:
    box = Outbox()
    assert box.put(report(2)) == Kept(report(2))
    assert box.put(report(1)) is None
    assert box.put(report(2)) is None
    assert box.put(report(3)) == Kept(report(3))
    assert box.all() == (report(3),)


def test_ack_of_the_same_or_a_later_revision_removes_it() -> None:
    box = Outbox([Kept(report(3))])
    assert not box.seen(seen(2))
    assert not box.seen(seen(3, uid="other"))
    assert not box.seen(seen(3, attempt=1))
    assert box.all() == (report(3),)
    assert box.seen(seen(3))
    assert not box.seen(seen(3))
    assert len(box) == 0


def test_attempts_are_independent() -> None:
    box = Outbox()
    box.put(report(9, attempt=0))
    box.put(report(1, attempt=1))
    assert box.seen(seen(9, attempt=0))
    assert box.all() == (report(1, attempt=1),)


def test_journal_key_format() -> None:
    assert record(key(report(1, uid="11111111-1111-4111-8111-111111111111"))) == (
        "report-11111111-1111-4111-8111-111111111111-0"
    )
    assert record(("m", -1)) == "report-m--1"


def tell_all(box: Outbox, attempt: int = 0) -> list[str]:
    """Send all unsent results as to an upstream CloudCore, which acknowledges nothing, and return them."""
    sent = []
    while unsent := box.unsent(("u", attempt)):
        sent.append(f"{unsent[1].action} {unsent[1].status}")
        box.mark_sent(("u", attempt))
    return sent


def after(revision: int, *results: str, **changed: Any) -> TaskReport:
    """Build a report with these results, each given as "ACTION STATUS"."""
    done = (result.split() for result in results)
    return replace(report(revision), results=tuple(ActionResult(action=a, status=b) for a, b in done), **changed)


def test_cloudcore_gets_each_result_once() -> None:
    box = Outbox()
    box.put(after(1, "Check True"))
    assert tell_all(box) == ["Check True"]
    assert box.over(("u", 0)) is None
    assert box.put(after(2, "Check True", "BackUp True")) == Kept(after(2, "Check True", "BackUp True"), 1)
    box = Outbox(Kept(one, 1) for one in box.all())  # simulates a restart
    last = after(3, "Check True", "BackUp True", "Upgrade True", final=True)
    assert box.put(last) == Kept(last, 1)
    assert box.over(("u", 0)) is None, "not all was told"
    assert tell_all(box) == ["BackUp True", "Upgrade True"]
    assert box.over(("u", 0)) == seen(3)


def test_changed_result_is_sent_again() -> None:
    """This happens when an upgrade proves to have succeeded after its rollback had begun."""
    box = Outbox()
    box.put(after(1, "Check True", "BackUp True", "Upgrade False"))
    assert len(tell_all(box)) == 3
    box.put(after(2, "Check True", "BackUp True", "Upgrade True", final=True))
    assert tell_all(box) == ["Upgrade True"]


def test_cloudcore_gets_busy_once_and_never_free() -> None:
    box = Outbox()
    box.put(after(1, "Check True"))
    tell_all(box)
    box.put(after(2, action="", code="Busy"))
    assert tell_all(box) == ["Check False"]
    assert box.over(("u", 0)) == seen(2)
    box.put(after(3, action=""))
    assert tell_all(box) == []
    assert box.over(("u", 0)) == seen(3)


@given(st.lists(st.tuples(st.booleans(), st.integers(1, 9)), max_size=40))
def test_outbox_keeps_the_newest_unacknowledged_report(events: list[tuple[bool, int]]) -> None:
    box = Outbox()
    newest: int | None = None
    for puts, revision in events:
        if puts:
            box.put(report(revision))
            newest = max(newest or 0, revision)
        elif box.seen(seen(revision)):
            assert newest is not None
            assert revision >= newest
            newest = None
        assert [one.revision for one in box.all()] == ([] if newest is None else [newest])

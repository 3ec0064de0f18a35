"""Deduplication and aggregation of Kubernetes Events."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from beehive.messages.kubernetes import RecordEvent
from modules.informer.events import COMBINED, EventAggregator, fitted_note, repeat_patch


def an_event(note: str = "n", uid: str = "u", reason: str = "Started", *, warning: bool = False) -> RecordEvent:
    return RecordEvent(kind="NodeUpgradeJob", name="north", uid=uid, warning=warning, reason=reason, note=note)


def test_identical_events_are_counted() -> None:
    ledger = EventAggregator("beehive", "host")
    lines = [ledger.record(an_event(), now)[1] for now in (0.0, 5.0, 9.0)]
    assert [(one.count, one.first, one.last) for one in lines] == [(1, 0.0, 0.0), (2, 0.0, 5.0), (3, 0.0, 9.0)]
    assert repeat_patch(lines[-1]) == {"count": 3, "lastTimestamp": "1970-01-01T00:00:09Z", "message": "n"}


def test_count_resets_after_ten_minutes() -> None:
    ledger = EventAggregator("beehive", "host")
    ledger.record(an_event(), 0.0)
    assert ledger.record(an_event(), 601.0)[1].count == 1


@pytest.mark.parametrize(
    "other", [an_event(uid="v"), an_event(reason="Ended"), an_event(warning=True), an_event(note="m")]
)
def test_different_events_are_not_merged(other: RecordEvent) -> None:
    ledger = EventAggregator("beehive", "host")
    key, _ = ledger.record(an_event(), 0.0)
    other_key, line = ledger.record(other, 1.0)
    assert key != other_key
    assert line.count == 1


def test_messages_after_the_tenth_are_combined() -> None:
    ledger = EventAggregator("beehive", "host")
    keys = {ledger.record(an_event(f"edge-{number}"), 0.0)[0] for number in range(1000)}
    assert len(keys) == 11
    _, line = ledger.record(an_event("edge-last"), 1.0)
    assert (line.note, line.count) == (f"{COMBINED}edge-last", 991)
    assert ledger.record(an_event("edge-3"), 1.0)[1].count == 2  # the first ten messages keep their own Events


def test_event_body() -> None:
    ledger = EventAggregator("beehive", "host")
    _, line = ledger.record(an_event("5 nodes", warning=True), 1.0)
    body = ledger.body(line, "north.1")
    assert body["involvedObject"] == {
        "apiVersion": "operations.kubeedge.io/v1alpha2",
        "kind": "NodeUpgradeJob",
        "name": "north",
        "uid": "u",
    }
    assert body["metadata"] == {"name": "north.1", "namespace": "default"}
    assert (body["type"], body["reason"], body["message"], body["count"]) == ("Warning", "Started", "5 nodes", 1)


@given(st.text())
def test_note_is_at_most_1024_bytes(note: str) -> None:
    short = fitted_note(note * 50)
    assert len(short.encode("utf-8", "replace")) <= 1024


def test_long_note_is_shortened_in_the_middle() -> None:
    assert fitted_note("short") == "short"
    assert fitted_note("ö" * 600) == f"{'ö' * 127}…{'ö' * 383}"


@given(st.lists(st.tuples(st.integers(0, 7000), st.floats(0, 1000)), max_size=200))
def test_any_sequence_of_events_is_counted(many: list[tuple[int, float]]) -> None:
    ledger = EventAggregator("beehive", "host")
    for number, now in many:
        _, line = ledger.record(an_event(uid=str(number)), now)
        assert line.count >= 1

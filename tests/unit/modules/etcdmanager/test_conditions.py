"""The etcd Node condition: when it is written, how another writer is detected, and when it is stale."""

import pytest

from beehive.api.nodes.node import Node, NodeCondition, NodeStatus
from beehive.api.objects.meta import ObjectMeta
from beehive.environment import rfc3339
from modules.etcdmanager.decide.members import LEADER_MISSING, NOT_A_MEMBER, VOTER, MemberState
from modules.etcdmanager.publish.conditions import (
    CONDITION,
    OBSERVER_ANNOTATION,
    ObservedCondition,
    condition_of,
    due,
    foreign_writer,
    is_stale,
    states,
)

START = 1_767_225_600.0


def condition(age: float = 0, standing: MemberState = VOTER) -> NodeCondition:
    return NodeCondition(
        type=CONDITION, status=standing.status, reason=standing.reason, message=standing.message,
        last_heartbeat_time=rfc3339(START - age), last_transition_time="2025-01-01T00:00:00Z",
    )  # fmt: skip


class TestDue:
    def test_not_due_while_unchanged_and_fresh(self) -> None:
        assert due(VOTER, condition(299), START, 300) is None

    def test_heartbeat_keeps_the_transition_time(self) -> None:
        new = due(VOTER, condition(300), START, 300)
        assert new is not None
        assert (new.last_heartbeat_time, new.last_transition_time) == ("2026-01-01T00:00:00Z", "2025-01-01T00:00:00Z")

    def test_new_message_or_reason_updates_the_transition_time(self) -> None:
        for state in (MemberState("True", VOTER.reason, "busy"), MemberState("True", "Other", VOTER.message)):
            new = due(state, condition(1), START, 300)
            assert new is not None
            assert new.last_transition_time == "2026-01-01T00:00:00Z"

    def test_status_change_updates_the_transition_time(self) -> None:
        new = due(NOT_A_MEMBER, condition(1), START, 300)
        assert new is not None
        assert (new.status, new.last_transition_time) == ("False", "2026-01-01T00:00:00Z")

    def test_first_condition_sets_both_times(self) -> None:
        new = due(VOTER, None, START, 300)
        assert new is not None
        assert new.last_heartbeat_time == new.last_transition_time == "2026-01-01T00:00:00Z"

    @pytest.mark.parametrize("written", [None, "", "yesterday", "2099-01-01T00:00:00Z"])
    def test_invalid_heartbeat_time_is_rewritten(self, written: str | None) -> None:
        old = NodeCondition(
            type=CONDITION, status="True", reason=VOTER.reason, message=VOTER.message, last_heartbeat_time=written
        )
        assert due(VOTER, old, START, 300) is not None


class TestForeigner:
    def test_no_condition_means_no_foreign_writer(self) -> None:
        assert foreign_writer({"a": ObservedCondition(None, marked=False)}, {}, START) is None

    def test_recent_unmarked_condition_is_foreign(self) -> None:
        assert foreign_writer({"a": ObservedCondition(condition(599), marked=False)}, {}, START) == "a"

    def test_old_condition_is_not_foreign(self) -> None:
        assert foreign_writer({"a": ObservedCondition(condition(601), marked=False)}, {}, START) is None

    def test_marked_condition_is_not_foreign(self) -> None:
        assert foreign_writer({"a": ObservedCondition(condition(5), marked=True)}, {}, START) is None

    def test_overwritten_own_condition_is_foreign(self) -> None:
        written = {"a": condition(100)}
        assert foreign_writer({"a": ObservedCondition(condition(100), marked=True)}, written, START) is None
        assert foreign_writer({"a": ObservedCondition(condition(20, NOT_A_MEMBER), marked=True)}, written, START) == "a"
        assert foreign_writer({"a": ObservedCondition(condition(20), marked=True)}, written, START) == "a"

    def test_lagging_cache_is_not_a_foreign_writer(self) -> None:
        written = {"a": condition(0)}
        assert foreign_writer({"a": ObservedCondition(condition(300), marked=True)}, written, START) is None

    def test_unknown_status_is_not_from_k3s(self) -> None:
        assert foreign_writer({"a": ObservedCondition(condition(5, LEADER_MISSING), marked=False)}, {}, START) is None


@pytest.mark.parametrize(("age", "stale"), [(0, False), (345, False), (346, True), (86_400, True)])
def test_condition_is_stale_three_periods_after_its_heartbeat(age: float, stale: bool) -> None:
    assert is_stale([ObservedCondition(condition(age), marked=True)], START, 300, 15) == stale


def test_missing_condition_is_not_stale() -> None:
    assert not is_stale([], START, 300, 15)
    assert not is_stale([ObservedCondition(None, marked=False)], START, 300, 15)


def test_condition_and_marker_are_read_from_a_node() -> None:
    other = NodeCondition(type="Ready", status="True")
    node = Node(
        metadata=ObjectMeta(name="n", annotations={OBSERVER_ANNOTATION: "true"}),
        status=NodeStatus(conditions=(other, condition())),
    )
    assert condition_of(node) == ObservedCondition(condition(), marked=True)
    assert condition_of(Node(metadata=ObjectMeta(name="n"))) == ObservedCondition(None, marked=False)
    assert states({"n": condition_of(node), "m": ObservedCondition(None, marked=False)}) == {"n": VOTER}

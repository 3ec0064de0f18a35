"""Status patches are small, and produce the planned status when applied as kube-apiserver applies them."""

from typing import Any

import msgspec
from hypothesis import given
from hypothesis import strategies as st

from beehive.api.objects.meta import Condition
from beehive.api.objects.nodeupgradejob import JobStatus, NodeEntry
from beehive.messages.kubernetes import PatchOperation
from beehive_demo.apiserver.patch_json import apply
from modules.taskmanager.cloud.plan.status_patch import status_patch
from tests.support.fakes.jobs import an_entry, result


def applied(before: JobStatus, operations: tuple[PatchOperation, ...]) -> JobStatus:
    whole: dict[str, Any] = {"spec": {}}
    if before.phase:
        whole["status"] = {"observedGeneration": 0, **msgspec.json.decode(msgspec.json.encode(before))}
    steps = msgspec.json.decode(msgspec.json.encode(operations))
    return msgspec.convert(apply(whole, steps).get("status", {"phase": ""}), JobStatus)


def status(*entries: NodeEntry, **more: Any) -> JobStatus:
    known: dict[str, Any] = {"phase": "InProgress", "observed_generation": 1}
    return JobStatus(node_status=entries, **(known | more))


def many(count: int, **changed: NodeEntry) -> tuple[NodeEntry, ...]:
    return tuple(changed.get(f"n{number}", an_entry(f"n{number}", "Pending")) for number in range(count))


def test_first_status_is_added_whole_without_zeros() -> None:
    (one,) = status_patch(JobStatus(phase=""), status(an_entry("a", "Pending"), phase="Init"))
    assert (one.op, one.path) == ("add", "/status")
    assert "revision" not in one.value["nodeStatus"][0]
    assert one.value["nodeStatus"][0]["attempt"] == 1


def test_unchanged_status_gives_an_empty_patch() -> None:
    one = status(*many(3))
    assert status_patch(one, msgspec.structs.replace(one, node_status=many(3))) == ()


def test_few_entries_are_replaced_one_by_one() -> None:
    after = status(*many(100, n7=an_entry("n7"), n9=an_entry("n9")))
    operations = status_patch(status(*many(100)), after)
    assert [(one.op, one.path) for one in operations] == [
        ("replace", "/status/nodeStatus/7"),
        ("replace", "/status/nodeStatus/9"),
    ]


def test_patch_tests_for_a_missing_observed_generation() -> None:
    """A status read under another CRD may lack stored fields, although its resourceVersion is the same."""
    before = status(*many(1), observed_generation=0)
    operations = status_patch(before, status(*many(1)))
    assert [(one.op, one.path) for one in operations] == [
        ("test", "/status/observedGeneration"),
        ("add", "/status/observedGeneration"),
    ]


def test_many_changes_replace_the_whole_list() -> None:
    after = tuple(an_entry(f"n{number}") for number in range(100))
    operations = status_patch(status(*many(100)), status(*after))
    assert [one.path for one in operations] == ["/status/nodeStatus"]


def test_patch_stays_within_the_operation_limit() -> None:
    names = {f"n{number}": an_entry(f"n{number}") for number in range(0, 5000, 4)}
    operations = status_patch(status(*many(5000)), status(*many(5000, **names)))
    assert len(operations) < 10_000


def test_patch_resets_and_removes_fields() -> None:
    before = status(*many(1), pending=3, completion_time="2026-01-01T00:00:00Z", reason="Aborted", waiting="x")
    after = status(*many(1))
    assert applied(before, status_patch(before, after)) == after


entries = st.builds(
    an_entry,
    st.sampled_from(["a", "b"]),
    st.sampled_from(["Pending", "InProgress", "Failure"]),
    reason=st.text(max_size=5),
    revision=st.integers(0, 3),
    action_flow=st.sampled_from([None, (result("Check"),)]),
)
statuses = st.builds(
    lambda phase, rows, pending, end, conditions: JobStatus(
        phase=phase,
        node_status=tuple(rows),
        pending=pending,
        completion_time=end,
        conditions=conditions,
        waiting="x" * pending,
    ),
    st.sampled_from(["Init", "InProgress", "Failure"]),
    st.lists(entries, max_size=5),
    st.integers(0, 3),
    st.sampled_from([None, "2026-01-01T00:00:00Z"]),
    st.sampled_from([None, (Condition(type="Complete", status="True", reason="R"),)]),
)


@given(before=st.one_of(st.just(JobStatus(phase="")), statuses), after=statuses)
def test_patch_produces_the_planned_status(before: JobStatus, after: JobStatus) -> None:
    found = applied(before, status_patch(before, after))
    assert found == after or msgspec.structs.replace(found, node_status=found.node_status or ()) == after

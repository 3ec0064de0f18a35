"""Validation of a job's creation, its updates and its size."""

from typing import Any

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from beehive.api.objects.nodeupgradejob import NodeEntry, NodeUpgradeJobSpec
from beehive.api.validation.immutability import change_problems, creation_problems
from beehive.api.validation.job_rules import problems
from beehive.api.validation.size import MAX_OBJECT_SIZE, RESERVE, fits

A, B = "sha256:" + "a" * 64, "sha256:" + "b" * 64


def spec(**fields: Any) -> NodeUpgradeJobSpec:
    """Build a valid spec with `fields` overridden. They use JSON names, and None removes a field."""
    whole = {"version": "v1.23.1", "nodeNames": ["edge-a"], **fields}
    return msgspec.convert({k: v for k, v in whole.items() if v is not None}, NodeUpgradeJobSpec)


def test_new_job_may_have_any_retry_whose_attempt_can_be_stored() -> None:
    assert creation_problems(spec()) == []
    assert creation_problems(spec(retry=3)) == []
    assert [len(creation_problems(spec(retry=2**31 - less))) for less in (2, 1)] == [0, 1]


CHANGES: list[tuple[dict[str, Any], dict[str, Any], list[str]]] = [
    ({}, {}, []),
    ({}, {"suspend": True, "abort": True}, []),
    ({"suspend": True}, {"suspend": False, "retry": 1}, []),
    ({"retry": 1}, {"retry": 7}, []),
    ({}, {"version": "v1.23.2"}, ["spec fields are not allowed to update once it's created: version"]),
    ({}, {"nodeNames": ["b"], "concurrency": 2},
     ["spec fields are not allowed to update once it's created: nodeNames, concurrency"]),
    ({"imageDigestGatter": {"amd64": A}}, {"imageDigestGatter": {"amd64": B}},
     ["spec fields are not allowed to update once it's created: imageDigestGatter"]),
    ({}, {"imageDigestGatter": {}}, []),
    ({}, {"checkItems": []}, []),
    ({"abort": True}, {"abort": False}, ["spec.abort: an abort cannot be undone; create a new job"]),
    ({"retry": 2}, {"retry": 1}, ["spec.retry: it can only increase; it is 2"]),
    ({"abort": True}, {"abort": True, "retry": 1}, ["spec.retry: an aborted job cannot be retried; create a new job"]),
    ({}, {"retry": 2**31 - 1}, [f"spec.retry: {2**31 - 1} is out of range; give 0 to {2**31 - 2}"]),
    ({"retry": 2**31 - 1}, {"retry": 2**31 - 1, "abort": True}, []),
    ({"version": "bad", "concurrency": -3}, {"version": "bad", "concurrency": -3, "suspend": True}, []),
]  # fmt: skip


@pytest.mark.parametrize(("old", "new", "expected"), CHANGES, ids=str)
def test_allowed_and_forbidden_updates(old: dict[str, Any], new: dict[str, Any], expected: list[str]) -> None:
    assert change_problems(spec(**old), spec(**new)) == expected


def test_5000_nodes_fit_unless_their_names_are_long() -> None:
    assert problems(spec(nodeNames=[f"edge-{i:05}" for i in range(5000)])) == []
    (message,) = problems(spec(nodeNames=[f"{i:05}-{'x' * 80}" for i in range(5000)]))
    assert message == (
        "spec.nodeNames: the status of 5000 nodes with names of up to 86 characters would not fit into one object; "
        "split it into several jobs"
    )


@given(st.integers(1, 5000), st.integers(1, 253), st.integers(200, 400_000))
def test_accepted_size_stays_within_the_limit(count: int, longest: int, base_size: int) -> None:
    names = tuple("x" * longest for _ in range(count))
    if fits(base_size, names):
        entry = NodeEntry(
            node_name=names[0], phase="InProgress", reason_code="ConfirmationExpired", attempt=999, revision=999,
            since="2026-11-29T20:31:07Z",
        )  # fmt: skip
        whole = base_size + count * (len(msgspec.json.encode(entry)) + 1)
        assert whole <= MAX_OBJECT_SIZE
        assert whole + RESERVE - count <= MAX_OBJECT_SIZE

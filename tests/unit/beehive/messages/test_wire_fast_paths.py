"""The codec's fast paths for Beehive peers give exactly the same results as the general path."""

from collections.abc import Callable

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from beehive.api.objects.nodeupgradejob import ActionResult
from beehive.errors import RejectedError
from beehive.messages import wire
from beehive.messages.tasks import StartTask, TaskReport, TaskSpec
from beehive.messages.wire import decode
from tests.support.samples.frames import ALL, NAMES, NOW, REPORTS, TASK_RESOURCE, TEXTS, UID, UP, frame

PARTS = (
    b'"header":{', b'"header":null', b'"header":{"msg_id":7,', b'"header":{"timestamp":"x",', b'"route":{',
    b'"route":null', b'"route":{"group":[],', b'"beehive":{', b'"beehive":null', b'"beehive":{},"beehive":{',
    b'"x":{', b'"content":{', b'"content":', b'"type":"tasks.task-report"', b'"type":"tasks.hello"',
    b'"type":"tasks.start-task"', b'"type":7', b'"Hello"', b'"UpdateNodeActionStatus"', b'"Check"', b'"revision":5',
    b'"revision":-5', b'"attempt":0', b'"attempt":-1', UID.encode(), b"", b"-x", b"a" * 64, b"a" * 65, b"job-1",
    b"job-2", b"edge-a", b"Edge_A", TASK_RESOURCE, b"}", b"}}", b"{", b"\xff",
)  # fmt: skip
"""Fragments that are substituted for one another to damage a frame."""
REPORT = next(body for body in UP if isinstance(body, TaskReport))
FRAMES = [wire.to_cloud(body, "edge-a", "m", NOW) for body in UP] + [frame(name) for name in ALL]


def decoded_or_reason(read: Callable[[bytes], wire.FromEdge], data: bytes) -> wire.FromEdge | str:
    try:
        return read(data)
    except RejectedError as refusal:
        return refusal.reason


def of_edge_a(data: bytes) -> wire.FromEdge:
    return wire.from_edge(data, "edge-a")


def test_agent_report_takes_the_fast_path(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(decode, "in_parts")
    assert of_edge_a(wire.to_cloud(REPORT, "edge-a", "m", NOW)).body == REPORT


@pytest.mark.parametrize(
    "wrong",
    [
        {"job": "Job_1"}, {"uid": "-"}, {"uid": "a" * 65}, {"attempt": -2}, {"attempt": 1 << 31}, {"revision": -1},
        {"wait_seconds": -1.0}, {"results": (ActionResult(action="Check", status="True"),) * 65},
    ],
)  # fmt: skip
def test_fast_path_rejects_invalid_reports(wrong: dict[str, object]) -> None:
    with pytest.raises(RejectedError):
        of_edge_a(wire.to_cloud(msgspec.structs.replace(REPORT, **wrong), "edge-a", "m", NOW))


def test_attempt_is_validated_once_for_the_whole_fleet() -> None:
    """A cache entry per node would be evicted before its next report in a fleet of more than 4,096 nodes."""
    decode._resource_before_node.cache_clear()
    for node in map("edge-{}".format, range(5000)):
        assert wire.from_edge(wire.to_cloud(REPORT, node, "m", NOW), node).node == node
    assert decode._resource_before_node.cache_info().misses == 1


@pytest.mark.parametrize("data", FRAMES)
def test_both_paths_agree_on_recorded_frames(data: bytes) -> None:
    assert decoded_or_reason(of_edge_a, data) == decoded_or_reason(decode.in_parts, data)


@pytest.mark.parametrize("data", FRAMES)
def test_both_paths_agree_on_damaged_frames(data: bytes) -> None:
    for there in filter(None, PARTS):
        for instead in PARTS if there in data else ():
            damaged = data.replace(there, instead, 1)
            assert decoded_or_reason(of_edge_a, damaged) == decoded_or_reason(decode.in_parts, damaged), damaged


@given(REPORTS, NAMES | st.just("edge-a"))
def test_both_paths_agree_on_any_report(body: TaskReport, node: str) -> None:
    data = wire.to_cloud(body, node, "m", NOW)
    assert decoded_or_reason(of_edge_a, data) == decoded_or_reason(decode.in_parts, data)


def test_fast_path_rejects_frames_over_1_mib() -> None:
    data = FRAMES[0].replace(b'"action":"Check"', b'"action":"' + b"x" * wire.MAX_BYTES + b'"')
    assert decoded_or_reason(of_edge_a, data) == f"a frame of {len(data)} bytes is larger than {wire.MAX_BYTES}"


TASKS = st.builds(
    StartTask, job=NAMES, uid=st.just(UID), attempt=st.integers(0, 2), lease_seconds=st.sampled_from((0.0, 300.0)),
    spec=st.builds(TaskSpec, version=TEXTS, image=st.just("i"), digests=st.none() | st.just({"amd64": "sha256:a"})),
)  # fmt: skip


@given(st.lists(TASKS, min_size=1, max_size=3), st.lists(st.integers(0, 2), max_size=8))
def test_encoded_task_cache_never_mixes_tasks(tasks: list[StartTask], order: list[int]) -> None:
    """The cached encoding of the last task must not be sent for a different one."""
    for index in order:
        task = tasks[index % len(tasks)]
        decoded = wire.from_cloud(wire.to_edge(task, "n", "m", NOW))
        assert decoded.body == task
        content = msgspec.json.decode(wire.to_legacy_edge(task, "n", "m", NOW))["content"]
        assert msgspec.json.decode(wire.to_edge(task, "n", "m", NOW))["content"] == content

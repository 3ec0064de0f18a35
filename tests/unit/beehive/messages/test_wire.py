"""The wire codec: KubeEdge's recorded frames decode, Beehive's frames round-trip, and bad input is rejected."""

import json
import math
import string
from typing import Any

import msgspec
import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from beehive.api.objects.nodeupgradejob import ActionResult
from beehive.api.objects.reasons import REASONS
from beehive.errors import RejectedError
from beehive.messages import wire
from beehive.messages.tasks import (
    CancelTask,
    Downstream,
    ReportAck,
    StartTask,
    TaskReport,
    TaskSpec,
    Upstream,
)
from beehive.messages.wire import decode, kubeedge
from tests.support.samples.frames import (
    ALL,
    FULL,
    NAMES,
    NOW,
    REPORTS,
    TASK_RESOURCE,
    TEXTS,
    UID,
    UIDS,
    UP,
    frame,
    report,
)

SPEC = TaskSpec(version="v1.23.1", image="registry.example.org/kubeedge/installation-package")


# ---- vectors -----------------------------------------------------------------------------------------------------

LEGACY_REPORTS = {
    "check_ok": ("Check", "True", False, "", "", ""),
    "check_failed": ("Check", "False", True, "CheckFailed", "", ""),
    "waitingconfirmation_ok": ("WaitingConfirmation", "True", False, "", "", ""),
    "backup_ok": ("BackUp", "True", False, "", "", "v1.22.1"),
    "upgrade_ok_final": ("Upgrade", "True", True, "", "v1.22.1", "v1.23.1"),
    "upgrade_failed_not_final": ("Upgrade", "False", False, "", "v1.22.1", "v1.23.1"),
    "rollback_ok_final": ("RollBack", "True", True, "RolledBack", "v1.23.1", "v1.22.1"),
    "rollback_failed_final": ("RollBack", "False", True, "RollbackFailed", "", ""),
}
TASKS = (
    "ws_downstream_v1alpha2_nodeupgradejob_check_full_spec",
    "ws_downstream_v1alpha2_nodeupgradejob_check_minimal_spec",
)
OTHERS = [
    name for name in ALL if name not in TASKS and name.removeprefix("ws_upstream_v1alpha2_") not in LEGACY_REPORTS
]


def test_all_vectors_are_covered() -> None:
    assert len(ALL) == 24
    assert len(OTHERS) + len(TASKS) + len(LEGACY_REPORTS) == len(ALL)


@pytest.mark.parametrize("name", ALL)
def test_recorded_frame_round_trips_exactly(name: str) -> None:
    assert wire.encode(msgspec.json.decode(frame(name), type=wire.Frame)) == frame(name)


@pytest.mark.parametrize("name", sorted(LEGACY_REPORTS))
def test_edgecore_report_is_decoded(name: str) -> None:
    action, status, final, code, before, after = LEGACY_REPORTS[name]
    read = wire.from_edge(frame(f"ws_upstream_v1alpha2_{name}"))
    body = read.body
    assert isinstance(body, TaskReport)
    assert read.node == "edge-a"
    assert read.message_id.startswith("00000000-0000-4000-8000-0000000000")
    assert wire.is_legacy(body)
    assert (body.job, body.uid, body.attempt, body.revision) == ("job-1", "", -1, 0)
    assert (body.action, body.final, body.code) == (action, final, code)
    assert (body.from_version, body.to_version) == (before, after)
    (result,) = body.results
    assert (result.action, result.status, result.time) == (action, status, "2026-01-01T00:00:05Z")
    assert body.reason == json.loads(frame(f"ws_upstream_v1alpha2_{name}"))["content"]["reason"] == result.reason


def test_cloudcore_task_is_decoded() -> None:
    read = wire.from_cloud(frame(TASKS[0]))
    task = read.body
    assert isinstance(task, StartTask)
    assert wire.is_legacy(task)
    assert (task.job, task.uid, read.node) == ("job-1", read.message_id, "edge-a")
    assert task.lease_seconds == wire.NO_LEASE
    assert task.spec == TaskSpec(
        version="v1.23.1",
        image="registry.example.org/kubeedge/installation-package",
        digests={"arm64": "sha256:" + "b" * 64, "amd64": "sha256:" + "a" * 64},
        check_items=("cpu", "mem", "disk"),
        require_confirmation=True,
        timeout_seconds=600,
    )


def test_minimal_cloudcore_task_gets_the_defaults() -> None:
    task = wire.from_cloud(frame(TASKS[1])).body
    assert isinstance(task, StartTask)
    assert task.spec == TaskSpec(version="v1.23.1", image="kubeedge/installation-package", timeout_seconds=300)


@pytest.mark.parametrize("name", OTHERS)
def test_non_task_frames_decode_as_other(name: str) -> None:
    route = json.loads(frame(name))["route"]
    for read in (wire.from_edge(frame(name)), wire.from_cloud(frame(name))):
        assert isinstance(read.body, wire.Other)
        assert (read.body.operation, read.body.resource) == (route["operation"], route["resource"])


@pytest.mark.parametrize("name", [f"ws_upstream_v1alpha2_{one}" for one in LEGACY_REPORTS])
def test_report_from_the_cloud_decodes_as_other(name: str) -> None:
    assert isinstance(wire.from_cloud(frame(name)).body, wire.Other)


@pytest.mark.parametrize("name", TASKS)
def test_task_from_a_node_decodes_as_other(name: str) -> None:
    assert isinstance(wire.from_edge(frame(name)).body, wire.Other)


def test_empty_frame_at_edgecore_shutdown_is_accepted() -> None:
    read = wire.from_edge(b'{"header":{"msg_id":"","timestamp":0},"route":{},"content":null}')
    assert isinstance(read.body, wire.Other)
    assert read.body.operation == ""


# ---- Beehive's frames -----------------------------------------------------------------------------------------------

DOWN: list[Downstream] = [
    StartTask(job="job-1", uid=UID, attempt=2, spec=SPEC, lease_seconds=300.0),
    StartTask(
        job="a.b-c", uid=UID, attempt=0, lease_seconds=0.0,
        spec=TaskSpec(version="v1", image="x", digests={"riscv64": "sha256:" + "c" * 64}, upgrade_tool="k3s",
                      allow_downgrade=True, check_items=("disk",), require_confirmation=True),
    ),
    CancelTask(job="job-1", uid=UID, attempt=2, reason="aborted"),
    ReportAck(job="job-1", uid=UID, attempt=2, revision=7, lease_seconds=60.0),
]  # fmt: skip


@pytest.mark.parametrize("body", DOWN, ids=lambda body: type(body).__name__)
def test_downstream_message_round_trips(body: Downstream) -> None:
    read = wire.from_cloud(wire.to_edge(body, "edge-a", "m-1", NOW, answers="m-0"))
    assert read == wire.Read("m-1", "m-0", "edge-a", body)


@pytest.mark.parametrize("body", UP, ids=lambda body: type(body).__name__)
def test_upstream_message_round_trips(body: Upstream) -> None:
    read = wire.from_edge(wire.to_cloud(body, "edge-a", "m-1", NOW))
    assert read == wire.Read("m-1", "", "edge-a", body)


def test_task_matches_cloudcore_without_job_wide_fields() -> None:
    """CloudCore's task includes every node's name, and Beehive's never does."""
    theirs = json.loads(frame(TASKS[0]))
    task = wire.from_cloud(frame(TASKS[0])).body
    assert isinstance(task, StartTask)
    data = wire.to_legacy_edge(task, "edge-a", theirs["header"]["msg_id"], NOW)
    for key in ("nodeNames", "concurrency", "failureTolerate"):
        del theirs["content"][key]
    assert data == msgspec.json.encode(theirs) + b"\n"


def test_report_for_cloudcore_matches_edgecore_exactly() -> None:
    up = msgspec.structs.replace(FULL, from_version="v1.22.1", to_version="v1.23.1")
    done = ActionResult(
        action="Upgrade", status="True", time="2026-01-01T00:00:05Z", reason="not said when it went well"
    )
    data = wire.to_legacy_cloud(up, done, "edge-a", "00000000-0000-4000-8000-000000000024", 1767225600.024)
    assert data == frame("ws_upstream_v1alpha2_upgrade_ok_final")


@pytest.mark.parametrize("code", ["", *sorted(REASONS)])
@pytest.mark.parametrize("last", ["", *kubeedge.CODES])
def test_every_ending_also_ends_the_flow_for_cloudcore(code: str, last: str) -> None:
    """CloudCore frees the node's slot only on a result that ends its own flow."""
    results = (ActionResult(action=last, status="True"),) if last else ()
    legacy_results = wire.legacy_results(
        msgspec.structs.replace(FULL, results=results, final=code != "Busy", code=code)
    )
    assert legacy_results[: len(results)] == results
    assert [kubeedge.CODES[one.action][one.status == "True"] is not None for one in legacy_results[-1:]] == [True]
    if code == "AlreadyAtVersion" and last in ("", "Check"):
        assert (legacy_results[-1].action, legacy_results[-1].status) == ("Upgrade", "True")


@pytest.mark.parametrize("operation", ["config", "nonsense", wire.REPORT])
def test_response_size_is_bounded(operation: str) -> None:
    """Otherwise the hub would buffer 1 MiB for each node that sends a request and does not read."""
    resource = "operations.kubeedge.io/v1alpha2/nodeupgradejob/job-1/node/edge-a"
    route = {"source": "x", "group": "g" * 90_000, "operation": operation, "resource": resource}
    if operation != wire.REPORT:
        route["resource"] = "r" * 90_000
    asked = {"header": {"msg_id": "i" * 90_000}, "route": route, "beehive": FULL}
    for read in (wire.from_edge(msgspec.json.encode(asked)), wire.from_cloud(msgspec.json.encode(asked))):
        assert len(wire.answer(read, wire.ERROR, "no", "m", NOW)) < 2500
        assert len(read.message_id) < 1000, "it is remembered until the report is in the API server"


def test_missing_finish_time_is_filled_in() -> None:
    """Without a finish time, an upstream CloudCore stops checking the job's timeout."""
    data = wire.to_legacy_cloud(FULL, ActionResult(action="Check", status="False"), "edge-a", "m", 1767225600.0)
    assert json.loads(data)["content"]["finishTime"] == "2026-01-01T00:00:00Z"


def test_keepalive_matches_edgecore_exactly() -> None:
    data = wire.keepalive("00000000-0000-4000-8000-000000000040", 1767225600.04)
    assert data == frame("ws_keepalive_edge_to_cloud")


def test_report_content_describes_the_last_action() -> None:
    content = json.loads(wire.to_cloud(FULL, "edge-a", "m", NOW))["content"]
    assert content == {
        "action": "RollBack", "succ": True, "finishTime": "2026-01-01T00:00:05Z", "reason": "",
        "extend": "v1.23.1,v1.22.1",
    }  # fmt: skip


def test_extend_has_exactly_one_comma() -> None:
    odd = msgspec.structs.replace(FULL, from_version="1,2,3", to_version=",")
    assert json.loads(wire.to_cloud(odd, "edge-a", "m", NOW))["content"]["extend"].count(",") == 1


def test_ack_uses_the_kubeedge_format() -> None:
    data = json.loads(wire.to_edge(DOWN[-1], "edge-a", "m-1", NOW, answers="m-0"))
    assert data["content"] == "OK"
    assert data["route"]["operation"] == "response"
    assert data["header"]["parent_msg_id"] == "m-0"


def test_empty_image_is_replaced_by_the_default() -> None:
    task = StartTask(job="j", uid=UID, attempt=0, spec=TaskSpec(version="v1", image=""), lease_seconds=1.0)
    for data in (wire.to_edge(task, "n", "m", NOW), wire.to_legacy_edge(task, "n", "m", NOW)):
        assert json.loads(data)["content"]["image"] == "kubeedge/installation-package"
        assert json.loads(data)["content"]["imageDigestGatter"] is None


def test_pins_for_other_architectures_are_not_null() -> None:
    """Null would disable the digest check."""
    assert json.loads(wire.to_edge(DOWN[1], "n", "m", NOW))["content"]["imageDigestGatter"] == {}


def test_empty_pins_stay_pinned() -> None:
    data = frame(TASKS[1]).replace(b'"imageDigestGatter":null', b'"imageDigestGatter":{}')
    task = wire.from_cloud(data).body
    assert isinstance(task, StartTask)
    assert task.spec.digests == {}


def test_go_escapes_are_written_and_read() -> None:
    data = wire.to_cloud(FULL, "edge-a", "m", NOW)
    assert data.endswith(b"}\n")
    assert not set(b"<>&") & set(data)
    assert b"\\u003ca\\u003e \\u0026 \\u2028" in data


def test_error_names_the_message_it_answers() -> None:
    read = wire.from_edge(frame("ws_upstream_v1alpha1_task_response"))
    data = json.loads(wire.answer(read, wire.ERROR, "nobody knows upgrade", "m-9", NOW))
    assert data["header"]["parent_msg_id"] == "00000000-0000-4000-8000-000000000030"
    assert data["route"] == {
        "source": "taskmanager", "group": "hub", "operation": "error", "resource": "task/job-1/node/edge-a"
    }  # fmt: skip
    assert data["content"] == "nobody knows upgrade"


# ---- invalid frames -------------------------------------------------------------------------------------------------


def broken(change: tuple[bytes, bytes], body: Upstream = FULL) -> bytes:
    data = wire.to_cloud(body, "edge-a", "m", NOW)
    assert change[0] in data
    return data.replace(*change)


@pytest.mark.parametrize(
    "data",
    [
        b"", b"\n", b"null", b"[]", b"7", b'"x"', b"{", b"\xff\xfe\x00", b"PRI * HTTP/2.0", b"{}{}",
        b'{"header":[]}', b'{"header":{"timestamp":1e999}}', b'{"header":{"timestamp":' + b"9" * 5000 + b"}}",
        b'{"header":{"msg_id":7}}', b'{"route":{"resource":[]}}', b'{"route":{"operation":"\\ud800"}}',
        b"[" * 500_000, b'{"content":' + b"[" * 500_000, b'{"content":' + b"[" * 400_000 + b"]" * 400_000 + b"}",
        b'{"content":"' + b"x" * wire.MAX_BYTES + b'"}',
    ],
    ids=lambda data: repr(data[:24]),
)  # fmt: skip
def test_invalid_frame_is_rejected_with_a_reason(data: bytes) -> None:
    for read in (wire.from_edge, wire.from_cloud):
        with pytest.raises(RejectedError, match=r"^a frame .{5,300}$"):
            read(data)


@pytest.mark.parametrize(
    "change",
    [
        (b'"beehive":{', b'"beehive":null,"x":{'),
        (b'"beehive":{', b'"beehive":[],"x":{'),
        (b'"type":"tasks.task-report"', b'"type":"tasks.hello"'),
        (b'"type":"tasks.task-report"', b'"type":"tasks.start-task"'),
        (b'"revision":5', b'"revision":-5'),
        (b'"revision":5', b'"revision":"5"'),
        (b'"attempt":0', b'"attempt":-2'),
        (b'"attempt":0', b'"attempt":2147483648'),
        (UID.encode(), b"../../etc/passwd"),
        (UID.encode(), b""),
        (UID.encode(), b"-x"),
        (UID.encode(), b"a" * 65),
        (UID.encode(), b"a\\nb"),
        (b'"job":"job-1"', b'"job":"job-2"'),
        (TASK_RESOURCE, TASK_RESOURCE.replace(b"job-1", b"job-2")),
        (TASK_RESOURCE, TASK_RESOURCE.replace(b"edge-a", b"")),
        (TASK_RESOURCE, TASK_RESOURCE.replace(b"edge-a", b"Edge_A")),
        (TASK_RESOURCE, TASK_RESOURCE.replace(b"edge-a", b"..")),
        (b'"wait_seconds":0.0', b'"wait_seconds":-1'),
        (b'"wait_seconds":0.0', b'"wait_seconds":1e999'),
    ],
)
def test_malformed_beehive_message_is_rejected(change: tuple[bytes, bytes]) -> None:
    with pytest.raises(RejectedError):
        wire.from_edge(broken(change))


def test_too_many_results_are_rejected() -> None:
    flood = report(results=tuple(ActionResult(action="Check", status="True") for _ in range(65)))
    with pytest.raises(RejectedError, match="more than 64 results"):
        wire.from_edge(wire.to_cloud(flood, "edge-a", "m", NOW))


@pytest.mark.parametrize("action", ["", "Pull", "check", "Upgrade\n", "x" * 10_000])
def test_legacy_report_with_an_unknown_action_is_rejected(action: str) -> None:
    content = json.loads(frame("ws_upstream_v1alpha2_check_ok"))
    content["content"]["action"] = action
    with pytest.raises(RejectedError, match="which is not an upgrade action") as refusal:
        wire.from_edge(msgspec.json.encode(content))
    assert len(str(refusal.value)) < 120


@pytest.mark.parametrize("content", [b"null", b"7", b"{}", b'{"version":7}', b'{"version":"v1","imageDigestGatter":7}'])
def test_legacy_task_with_an_invalid_spec_is_rejected(content: bytes) -> None:
    data = json.loads(frame(TASKS[1]))
    data["content"] = json.loads(content)
    with pytest.raises(RejectedError, match="the spec of a Check"):
        wire.from_cloud(msgspec.json.encode(data))


def test_legacy_task_without_an_id_is_rejected() -> None:
    """The message ID is the only identity that such a task has."""
    with pytest.raises(RejectedError, match="invalid UID"):
        wire.from_cloud(frame(TASKS[1]).replace(b"00000000-0000-4000-8000-000000000002", b""))


def test_beehive_task_without_a_uid_is_rejected() -> None:
    data = wire.to_edge(DOWN[0], "n", "m", NOW).replace(UID.encode(), b"").replace(b'"attempt":2', b'"attempt":-1')
    with pytest.raises(RejectedError, match="invalid UID"):
        wire.from_cloud(data)


def test_job_named_node_is_parsed_correctly() -> None:
    """KubeEdge sends such a job's messages to a node named `node`."""
    read = wire.from_edge(wire.to_cloud(report(job="node"), "edge-a", "m", NOW))
    assert (read.node, read.body) == ("edge-a", report(job="node"))


@pytest.mark.parametrize(
    "resource",
    ["", "/", "node", "a/b/c/d/e/f", f"{wire.RESOURCE}/j/node", f"{wire.RESOURCE}/j/node/n/x", f"/{wire.RESOURCE}/j/n"],
)
def test_only_a_six_segment_resource_is_a_task(resource: str) -> None:
    assert wire.task_of(resource) is None


@pytest.mark.parametrize(
    ("text", "good"),
    [
        ("edge-a", True), ("a", True), ("ip-10-0-0-1.eu.internal", True), ("0", True), ("a" * 253, True),
        ("a" * 254, False), ("", False), ("A", False), ("a_b", False), ("-a", False), ("a-", False), ("a..b", False),
        (".", False), ("..", False), ("a/b", False), ("a\n", False), ("a b", False), ("ä", False), ("a\x00", False),
    ],
)  # fmt: skip
def test_name_validation(text: str, good: bool) -> None:
    assert wire.is_name(text) is good


# ---- properties -----------------------------------------------------------------------------------------------------

JSON: st.SearchStrategy[Any] = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False, allow_infinity=False) | TEXTS,
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(st.text(string.ascii_letters, max_size=10), inner),
    max_leaves=12,
)


def refusal_of(data: bytes) -> str:
    reason = ""
    for read in (wire.from_edge, wire.from_cloud):
        try:
            read(data)
        except RejectedError as refusal:
            reason += refusal.reason
    return reason


@given(REPORTS, NAMES)
def test_any_report_round_trips(body: TaskReport, node: str) -> None:
    read = wire.from_edge(wire.to_cloud(body, node, "m", NOW))
    assert (read.node, read.body) == (node, body)


@given(st.builds(TaskSpec, version=TEXTS, image=TEXTS, digests=st.none() | st.dictionaries(TEXTS, TEXTS, max_size=4)),
       UIDS, st.floats(0, math.pow(10, 9)))  # fmt: skip
def test_any_task_round_trips(spec: TaskSpec, uid: str, lease: float) -> None:
    task = StartTask(job="j", uid=uid, attempt=0, spec=spec, lease_seconds=lease)
    assert wire.from_cloud(wire.to_edge(task, "n", "m", NOW)).body == task


@given(st.binary(max_size=300))
@example(b'{"route":{"operation":"Hello","resource":"' + TASK_RESOURCE + b'"}}')
def test_any_bytes_are_decoded_or_rejected(data: bytes) -> None:
    assert len(refusal_of(data)) < 1000


@given(JSON, JSON, st.sampled_from(["Check", "UpdateNodeActionStatus", "Hello", "CancelTask", "response", "x"]))
def test_any_json_is_decoded_or_rejected(content: Any, own: Any, operation: str) -> None:
    route = {"operation": operation, "resource": TASK_RESOURCE.decode()}
    data = msgspec.json.encode({"header": {"msg_id": "m"}, "route": route, "content": content, "beehive": own})
    assert len(refusal_of(data)) < 2000


@pytest.mark.parametrize(("content", "digest"), [(b'"ab12"', "ab12"), (b"null", ""), (b"{}", ""), (b"7", "")])
def test_ca_changed_carries_the_digest(content: bytes, digest: str) -> None:
    frame = wire.ca_changed("ab12", "m-1", 1.0)
    assert frame.count(b'"ab12"') == 1
    news = wire.from_cloud(frame.replace(b'"ab12"', content)).body
    assert isinstance(news, wire.Other)
    assert (news.operation, wire.ca_in(news)) == (wire.CA_CHANGED, digest)


@pytest.mark.parametrize(("seconds", "text"), [(0.0, "spread=0ms x"), (16.7, "spread=16700ms x")])
def test_close_reason_carries_the_spread(seconds: float, text: str) -> None:
    assert wire.spread_reason(seconds, "x") == text
    assert wire.spread_of(text) == seconds


@pytest.mark.parametrize(
    "reason", ["", "spread=ms", "spread=-1ms", "spread=9999999ms", "bye spread=1ms", "spread=1e9ms"]
)
def test_other_close_reasons_have_no_spread(reason: str) -> None:
    assert wire.spread_of(reason) is None


@pytest.mark.parametrize("letter", ["x", "ä", "盗", "🐝", "\udc80"])
@pytest.mark.parametrize("ahead", ["", "-", "--", "---"])
def test_close_reason_is_cut_at_a_character_boundary(ahead: str, letter: str) -> None:
    reason = wire.close_reason(wire.spread_reason(1.0, ahead + letter * 500))
    assert 120 <= len(reason) <= 123
    assert wire.spread_of(reason.decode()) == 1.0


def test_decoder_cache_is_bounded() -> None:
    def round_trip(job: str) -> None:
        report = TaskReport(job=job, uid=UID, attempt=1, revision=1, action="Check")
        wire.from_edge(wire.to_cloud(report, "edge", "m", NOW), "edge")

    remembered = decode._resource_before_node
    remembered.cache_clear()
    with pytest.raises(RejectedError):
        round_trip("j" * 10_000)
    assert remembered.cache_info().currsize == 0
    for number in range(5000):
        round_trip(f"job-{number}")
    assert remembered.cache_info().currsize <= 256
    assert kubeedge.task_of(f"{wire.RESOURCE}/{'j' * 10_000}/node/edge") == kubeedge.Task("j" * 10_000, "edge", False)

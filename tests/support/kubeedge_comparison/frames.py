"""The rows of `tests/vectors/kubeedge/differences.md` for KubeEdge's recorded websocket frames and HTTP requests.

KubeEdge's result is read from the vector, and Beehive's is computed by the product's code. The same frames go over real
sockets in `tests/integration/hub/test_frames.py`, and the requests in
`tests/unit/modules/cloudhub/test_reports_by_post.py`.
"""

import json
from typing import Any

from beehive.errors import RejectedError
from beehive.messages import wire
from beehive.messages.tasks import StartTask, TaskReport
from modules.edgehub import unsupported_tasks
from tests.support.kubeedge_comparison.rows import Row, with_reasons
from tests.vectors import KUBEEDGE, vector

NODE, NOW = "edge-a", 1767225600.0
_ENDS = {("Upgrade", True), ("RollBack", True), ("RollBack", False), ("Check", False)}
"""The (action, success) results that end a node's upgrade in KubeEdge's flow."""
_ACTIONS = {"Upgrade": "Upgrade", "Rollback": "RollBack"}
"""The v1alpha2 action for each v1alpha1 event."""


def down() -> list[Row]:
    """Compare the frames from a cloud: how the agent handles each, and what Beehive's cloud sends in its place."""
    names = sorted(path.stem for path in KUBEEDGE.glob("ws_downstream_*.json"))
    theirs = {name: _describe_request(vector(name)) for name in names}
    no_job = "from CloudCore, the agent takes only v1alpha2 NodeUpgradeJobs"
    reasons = {name: no_job for name in names if "nodeupgradejob" not in name}
    reasons["ws_downstream_ack_mode_pod_update"] = "Beehive runs no pods"
    reasons["ws_downstream_v1alpha2_nodeupgradejob_check_full_spec"] = reasons[
        "ws_downstream_v1alpha2_nodeupgradejob_check_minimal_spec"
    ] = "a node does not need the list of other nodes"
    return with_reasons(((name, theirs[name], _done(name)) for name in names), reasons)


def _describe_request(frame: dict[str, Any]) -> str:
    content = frame["content"]
    if "nodeupgradejob/" in frame["route"]["resource"]:
        others = "".join(f", with its {key}" for key in ("nodeNames", "labelSelector") if key in content)
        return f"{frame['route']['operation']} of {content['version']} from {content['image']}{others}"
    return f"{frame['route']['operation']} about {frame['route']['resource']}"


def _done(name: str) -> str:
    read = wire.from_cloud((KUBEEDGE / f"{name}.json").read_bytes())
    if isinstance(read.body, StartTask):
        spoken = json.loads(wire.to_legacy_edge(read.body, read.node, read.message_id, NOW))
        return _describe_request(spoken)
    assert isinstance(read.body, wire.Other)
    answer = unsupported_tasks.answer(read.body, NODE, "m", NOW)
    if answer is None:
        return "dropped and counted"
    content = json.loads(answer)["content"]
    summary = content.get("action", content.get("Event"))
    good = content.get("succ", content.get("Action") == "Success")
    return f"answered in the same format: {summary} {'succeeded' if good else 'failed'}"


def up() -> list[Row]:
    """Compare the frames from a node with how Beehive's cloud interprets them."""
    names = sorted(path.stem for path in KUBEEDGE.glob("ws_*.json") if "downstream" not in path.stem)
    is_keepalive = "it counts only as a keepalive, because Beehive sends no such task"
    reasons = {
        name: is_keepalive for name in names if "v1alpha2" not in name or "configupdate" in name or "prepull" in name
    }
    del reasons["ws_keepalive_edge_to_cloud"]
    return with_reasons(((name, _summary(vector(name)), _understood(name)) for name in names), reasons)


def _summary(frame: dict[str, Any]) -> str:
    content, operation = frame["content"], frame["route"]["operation"]
    if operation == wire.REPORT and "nodeupgradejob/" in frame["route"]["resource"]:
        return _describe_report(content["action"], content["succ"], (content["action"], content["succ"]) in _ENDS)
    return "keepalive" if operation == wire.KEEPALIVE else f"{operation} about {frame['route']['resource']}"


def _understood(name: str) -> str:
    body = wire.from_edge((KUBEEDGE / f"{name}.json").read_bytes()).body
    if isinstance(body, TaskReport):
        return _describe_report(body.action, body.results[-1].status == "True", body.final)
    assert isinstance(body, wire.Other)
    return "keepalive"


def _describe_report(action: str, good: bool, ends: bool) -> str:
    return f"{action} {'succeeded' if good else 'failed'}{'; final' if ends else ''}"


def posts() -> list[Row]:
    """Compare keadm's POST requests, and the responses once the report is stored."""
    names = sorted(path.stem for path in KUBEEDGE.glob("http_*.json"))
    swapped = "KubeEdge swaps the two results"
    return with_reasons(((name, *_answers(vector(name))) for name in names), {
        "http_post_nodeupgrade_4_anything-else": "KubeEdge treats an unknown status as a success",
        "http_post_nodeupgrade_2_upgrade_failed_rollback_success": swapped,
        "http_post_nodeupgrade_3_upgrade_failed_rollback_failed": swapped,
        "http_post_nodeupgrade_too_large": "413 is the standard status; the message is KubeEdge's",
        "http_post_task_status_bad_json": "the end of the message comes from Beehive's parser",
    })  # fmt: skip


def _answers(recorded: dict[str, Any]) -> tuple[str, str]:
    if "request_body_bytes" in recorded:
        return f"{recorded['status']} {recorded['body']}", f"413 {wire.TOO_LARGE}"
    if "request_body" in recorded:
        theirs = f"{recorded['status']} {recorded['body']}"
        return theirs, _result("/task/upgrade/name/job-1/node/edge-a/status", recorded["request_body"].encode())
    request, response = recorded["request"], recorded["response"]
    passed_on = recorded["message_forwarded_to_taskmanager"]["content"]
    action = _ACTIONS[passed_on["Event"]]
    theirs = (
        f"{_describe_report(action, passed_on['Action'] == 'Success', False)}; {response['status']} {response['body']}"
    )
    return theirs, _result(request["path"], json.dumps(request["body"]).encode())


def _result(path: str, body: bytes) -> str:
    try:
        if path == "/nodeupgrade":
            post = wire.upgrade_result(body, NOW)
        else:
            _, _, kind, _, job, _, node, _ = path.split("/")
            post = wire.task_status(kind, job, node, body, NOW)
    except RejectedError as refusal:
        return f"400 {refusal.reason}"
    last = post.report.results[-1]
    return f"{_describe_report(last.action, last.status == 'True', False)}; 200 ok"

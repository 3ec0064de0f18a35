"""Encode typed messages as frames. `now` is always in seconds since the epoch."""

from typing import Any

from msgspec import UNSET, Raw
from msgspec.structs import replace

from beehive.api.objects.nodeupgradejob import CHECK, ActionResult
from beehive.environment import rfc3339
from beehive.messages.tasks import (
    CancelTask,
    Downstream,
    LeaseRequest,
    PrefetchReport,
    PrefetchTask,
    ReportAck,
    RollBackTask,
    StartTask,
    StopLease,
    TaskReport,
    Upstream,
    WatchHealth,
)
from beehive.messages.wire.frame import (
    CA_CHANGED,
    KEEPALIVE,
    MAX_ECHOED,
    REPORT,
    RESPONSE,
    Header,
    Other,
    Outgoing,
    Read,
    Route,
    encode,
    part,
)
from beehive.messages.wire.kubeedge import Status, resource_of, spec_of, status_of

HELLO = "Hello"
PREFETCH_REPORT = "PrefetchReport"
OPERATIONS: dict[type, str] = {
    StartTask: CHECK,
    CancelTask: "CancelTask",
    RollBackTask: "RollBackTask",
    PrefetchTask: "PrefetchTask",
    WatchHealth: "WatchHealth",
    StopLease: "StopLease",
    ReportAck: RESPONSE,
}
"""The operation of each cloud-to-node message. An upstream EdgeCore crashes on those that KubeEdge does not have."""
_TASKMANAGER = "taskmanager"


def to_cloud(body: Upstream, node: str, message_id: str, now: float) -> bytes:
    """Encode a node's message for a Beehive cloud."""
    resource = resource_of(body.job, node)
    if isinstance(body, LeaseRequest | PrefetchReport):
        route = Route("websocket", "", "hub", HELLO if isinstance(body, LeaseRequest) else PREFETCH_REPORT, resource)
        return encode(Outgoing(_header(message_id, now), route, None, body))
    # KubeEdge's content needs a result, so use a placeholder until an action has ended. A Beehive cloud ignores it.
    result = body.results[-1] if body.results else ActionResult(action=body.action, status="True")
    route = Route("websocket", "", "hub", REPORT, resource)
    return encode(Outgoing(_header(message_id, now), route, status_of(body, result), body))


def to_edge(body: Downstream, node: str, message_id: str, now: float, answers: str = "") -> bytes:
    """Encode a message for a Beehive agent. `answers` is the ID of the node's message that it responds to."""
    content: object = None
    own: object = body
    if isinstance(body, StartTask):
        content, own = _TASKS.parts(body)
    elif isinstance(body, ReportAck):
        content = "OK"
    route = Route(_TASKMANAGER, "", _TASKMANAGER, OPERATIONS[type(body)], resource_of(body.job, node))
    return encode(Outgoing(_header(message_id, now, answers), route, content, own))


def to_legacy_edge(body: StartTask, node: str, message_id: str, now: float) -> bytes:
    """Encode a start exactly as CloudCore does. This is the only task message that an upstream EdgeCore may get."""
    route = Route(_TASKMANAGER, "", _TASKMANAGER, CHECK, resource_of(body.job, node))
    return encode(Outgoing(_header(message_id, now), route, spec_of(body.spec)))


def to_legacy_cloud(report: TaskReport, result: ActionResult, node: str, message_id: str, now: float) -> bytes:
    """Encode one result from `legacy_results` for an upstream CloudCore, which expects one action per message."""
    route = Route("websocket", "", "hub", REPORT, resource_of(report.job, node))
    status = status_of(report, result)
    if not status.finish_time:  # without a finish time, CloudCore stops checking the job's timeout
        status = replace(status, finish_time=rfc3339(now))
    return encode(Outgoing(_header(message_id, now), route, status))


def legacy_status(resource: str, action: str, reason: str, message_id: str, now: float) -> bytes:
    """Encode a KubeEdge failure report for a v1alpha2 task of any kind. `resource` is the task's resource."""
    status = Status(action, succ=False, finish_time=rfc3339(now), reason=reason)
    return encode(Outgoing(_header(message_id, now), Route("websocket", "", "hub", REPORT, resource), status))


def keepalive(message_id: str, now: float) -> bytes:
    """Encode the keepalive that a node sends every 15 s."""
    return encode(Outgoing(_header(message_id, now), Route("websocket", "", "resource", KEEPALIVE, "node"), "ping"))


def ca_changed(digest: str, message_id: str, now: float) -> bytes:
    """Encode the notice that the CA has changed. The same frame goes to every Beehive agent."""
    return encode(Outgoing(_header(message_id, now), Route("cloudhub", "", "hub", CA_CHANGED, "ca"), digest))


def answer(read: Read[Any], operation: str, text: str, message_id: str, now: float) -> bytes:
    """Encode a `response` or `error` to a message, with text as its content. Neither is ever responded to."""
    asked = (read.body.frame.route if isinstance(read.body, Other) else None) or Route()
    route = Route(_TASKMANAGER, "", asked.group[:MAX_ECHOED], operation, asked.resource[:MAX_ECHOED])
    return encode(Outgoing(_header(message_id, now, read.message_id), route, text))


class _Tasks:
    """A cache of the last encoded StartTask, since the nodes that a job starts together all get the same one."""

    def __init__(self) -> None:
        self._last_task: StartTask | None = None
        self._parts = (Raw(), Raw())

    def parts(self, body: StartTask) -> tuple[Raw, Raw]:
        """Return the task's encoded `content` and `beehive` parts."""
        if body != self._last_task:
            self._parts = (Raw(part(spec_of(body.spec))), Raw(part(body)))
            self._last_task = body
        return self._parts


_TASKS = _Tasks()


def _header(message_id: str, now: float, answers: str = "") -> Header:
    return Header(message_id, answers or UNSET, int(now * 1000))

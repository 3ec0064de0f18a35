"""The baseline servers that CloudHub is compared with, written as their libraries' documentation shows.

Each does the same work per message as CloudHub, by conventional means. It decodes the JSON with `json`, validates the
report's fields, checks that the report's node matches the certificate, and updates the session's timestamp. It then
passes the report to a consumer through an `asyncio.Queue`, as CloudHub passes it to taskmanager over the bus. Each
outgoing task is encoded separately, with an ID, the time and the node's name. Neither server has rate limits, counters
or error boundaries.
"""

import asyncio
import json
import ssl
import time
import uuid
from dataclasses import dataclass
from typing import Any

from aiohttp import web
from websockets.asyncio.server import ServerConnection, serve

from benchmarks.hub_task import TASK

RESOURCE = "operations.kubeedge.io/v1alpha2/nodeupgradejob"
_TEXTS = ("job", "uid", "action", "code", "reason", "from_version", "to_version")


@dataclass
class Result:
    """One action that a node has completed."""

    action: str
    status: str
    time: str


@dataclass
class Report:
    """A node's task report."""

    job: str
    uid: str
    action: str
    code: str
    reason: str
    from_version: str
    to_version: str
    attempt: int
    revision: int
    final: bool
    results: list[Result]


@dataclass(eq=False)
class Session:
    """One connected node."""

    node: str
    connection: Any
    received_at: float


def node_of(certificate: dict[str, Any]) -> str:
    """Return the name of the node that a client certificate belongs to."""
    names = dict(pair for part in certificate["subject"] for pair in part)
    return str(names["commonName"]).removeprefix("system:node:")


def read(text: str, node: str) -> Report:
    """Decode and validate a report from this node. Raise ValueError or KeyError if it is invalid."""
    message = json.loads(text)
    parts = message["route"]["resource"].split("/")
    if message["route"]["operation"] != "UpdateNodeActionStatus" or "/".join(parts[:3]) != RESOURCE:
        raise ValueError("not a report")
    if len(parts) != 6 or parts[5] != node:
        raise ValueError("about another node")
    output = message["beehive"]
    if output["job"] != parts[3] or not all(isinstance(output[key], str) for key in _TEXTS):
        raise ValueError("malformed")
    if not isinstance(output["attempt"], int) or not isinstance(output["revision"], int) or output["revision"] < 0:
        raise ValueError("malformed")
    results = [Result(one["action"], one["status"], one["time"]) for one in output["results"]]
    texts = {key: output[key] for key in _TEXTS}
    numbers = {key: output[key] for key in ("attempt", "revision")}
    return Report(**texts, **numbers, final=bool(output["final"]), results=results)


def check(node: str) -> str:
    """Encode the task for this node."""
    spec = {"version": TASK.spec.version, "timeoutSeconds": 300, "image": TASK.spec.image}
    own = {
        "type": "tasks.start-task", "job": TASK.job, "uid": TASK.uid, "attempt": TASK.attempt,
        "lease_seconds": TASK.lease_seconds, "spec": {"version": TASK.spec.version, "image": TASK.spec.image},
    }  # fmt: skip
    header = {"msg_id": str(uuid.uuid4()), "timestamp": int(time.time() * 1000)}
    route = {
        "source": "taskmanager", "group": "taskmanager", "operation": "Check",
        "resource": f"{RESOURCE}/{TASK.job}/node/{node}",
    }  # fmt: skip
    return json.dumps({"header": header, "route": route, "content": spec, "beehive": own})


class Plain:
    """The base class of both baseline servers."""

    port = 0
    received = 0

    def __init__(self, context: ssl.SSLContext) -> None:
        self.context = context
        self.sessions: dict[str, Session] = {}
        self._reports: asyncio.Queue[tuple[str, Report]] = asyncio.Queue(8192)

    @property
    def nodes(self) -> int:
        """The number of connected nodes."""
        return len(self.sessions)

    def begin(self, certificate: dict[str, Any], connection: Any) -> Session:
        """Register a node's session."""
        node = node_of(certificate)
        self.sessions[node] = session = Session(node, connection, time.monotonic())
        return session

    def end(self, session: Session) -> None:
        """Remove a session unless it has been replaced."""
        if self.sessions.get(session.node) is session:
            del self.sessions[session.node]

    async def on_message(self, session: Session, text: str) -> None:
        """Decode a message from a node and queue the report."""
        session.received_at = time.monotonic()
        await self._reports.put((session.node, read(text, session.node)))

    async def consume(self) -> None:
        """Consume reports until cancelled."""
        while True:
            await self._reports.get()
            self.received += 1


class Websockets(Plain):
    """The baseline server built on `websockets`."""

    async def run(self, group: asyncio.TaskGroup) -> None:
        group.create_task(self.consume())
        options: Any = {"ssl": self.context, "compression": None, "ping_interval": None, "backlog": 1024}
        server = await serve(self._handle, "127.0.0.1", 0, **options)
        self.port = next(iter(server.sockets)).getsockname()[1]

    async def _handle(self, websocket: ServerConnection) -> None:
        session = self.begin(websocket.transport.get_extra_info("peercert"), websocket)
        async for message in websocket:
            assert isinstance(message, str)
            await self.on_message(session, message)
        self.end(session)

    async def push(self) -> None:
        for session in list(self.sessions.values()):
            await session.connection.send(check(session.node))


class Aiohttp(Plain):
    """The baseline server built on `aiohttp`."""

    async def run(self, group: asyncio.TaskGroup) -> None:
        group.create_task(self.consume())
        app = web.Application()
        app.router.add_get("/{path:.*}", self._handle)
        runner = web.AppRunner(app, access_log=None)
        await runner.setup()
        await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=self.context, backlog=1024).start()
        self.port = runner.addresses[0][1]

    async def _handle(self, request: web.Request) -> web.WebSocketResponse:
        websocket = web.WebSocketResponse(compress=False)
        await websocket.prepare(request)
        assert request.transport is not None
        session = self.begin(request.transport.get_extra_info("peercert"), websocket)
        async for message in websocket:
            await self.on_message(session, message.data)
        self.end(session)
        return websocket

    async def push(self) -> None:
        for session in list(self.sessions.values()):
            await session.connection.send_str(check(session.node))

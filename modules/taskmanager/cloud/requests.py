"""Run requests in the background, and deliver their responses as messages to the controller's own inbox.

Each such message carries the leader term in which the request began, so that outdated responses are ignored.
"""

import asyncio
from collections.abc import Callable, Coroutine, Iterable
from typing import Any, TypeAlias, TypeVar

from beehive.api.nodeupgradejob import NodeUpgradeJob
from beehive.errors import InboxFullError, PeerFailedError, RequestTimeoutError, UndeliverableError
from beehive.message import Command, Request
from beehive.messages.images import DigestsResult
from beehive.messages.kubernetes import Pods, RecordEvent, Rejected, Unreachable, WriteResult
from beehive.messages.logins import Logins
from beehive.module import Endpoint

R = TypeVar("R")
_DELIVERY_TIMEOUT = 86400.0
"""Seconds that a response or an Event waits for space in an inbox. In practice it is never dropped."""


class AsyncRequests:
    """The background requests of one leader term. `end` cancels them all and discards their responses."""

    def __init__(self, term: int, endpoint: Endpoint, group: asyncio.TaskGroup, timeout: float) -> None:
        self.term = term
        self._endpoint = endpoint
        self._group = group
        self._timeout = timeout
        self._tasks: set[asyncio.Task[None]] = set()

    def ask(self, request: Request[R], then: Callable[[R | Unreachable, float], Command]) -> None:
        """Start a request. `then` turns its response and duration in seconds into the message for the controller."""
        self.start(self._ask(request, then))

    def record_events(self, events: Iterable[RecordEvent]) -> None:
        """Send Events to the informer in the background."""
        if batch := tuple(events):
            self.start(self._record_events(batch))

    def end(self) -> None:
        """Cancel all background work at the end of the term."""
        for task in self._tasks:
            task.cancel()

    def start(self, work: Coroutine[Any, Any, None]) -> None:
        """Run a coroutine in the background until it finishes or the term ends."""
        task = self._group.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _ask(self, request: Request[R], then: Callable[[R | Unreachable, float], Command]) -> None:
        loop = asyncio.get_running_loop()
        began = loop.time()
        answer = await self.response(request)
        await self.deliver(then(answer, loop.time() - began))

    async def response(self, request: Request[R]) -> R | Unreachable:
        """Send a request and wait for its response. Only background work may call this."""
        try:
            return await self._endpoint.ask(request, self._timeout)
        except (RequestTimeoutError, PeerFailedError, UndeliverableError) as error:
            return Unreachable(str(error))

    async def deliver(self, result: Command) -> None:
        """Put the result of background work into the controller's inbox."""
        try:
            await self._endpoint.send(result, _DELIVERY_TIMEOUT)
        except UndeliverableError:
            return  # the inbox is closed because the module is stopping

    async def _record_events(self, events: tuple[RecordEvent, ...]) -> None:
        for event in events:
            try:
                await self._endpoint.send(event, _DELIVERY_TIMEOUT)
            except (InboxFullError, UndeliverableError):
                return


class StatusWritten(Command, frozen=True, kw_only=True, gc=False, tag="taskmanager.status-written"):
    """The response to a PatchJobStatus. It is lost only if the module stops, and a restart lists all jobs again."""

    term: int
    uid: str
    answer: WriteResult
    took: float
    """The duration of the request, in seconds."""


class JobWritten(Command, frozen=True, kw_only=True, gc=False, tag="taskmanager.job-written"):
    """The response to a PatchJob (finalizer or hold) or a DeleteJob. If it is lost, a restart lists all jobs again."""

    term: int
    uid: str
    answer: WriteResult


class NodeWritten(Command, frozen=True, kw_only=True, gc=False, tag="taskmanager.node-written"):
    """The response to a PatchNode (cordon, uncordon or history). If it is lost, a restart lists all nodes again."""

    term: int
    node: str
    answer: WriteResult


class DigestsFound(Command, frozen=True, kw_only=True, gc=False, tag="taskmanager.digests-found"):
    """The response to a LookUpDigests. If it is lost, a restart repeats the lookup."""

    term: int
    uid: str
    answer: DigestsResult


class LoginsRead(Command, frozen=True, kw_only=True, gc=False, tag="taskmanager.logins-read"):
    """The response to a ReadLogins. If it is lost, a restart reads the Secrets again."""

    term: int
    uid: str
    retry: int
    answer: Logins


class JobsListed(Command, frozen=True, kw_only=True, gc=False, tag="taskmanager.looked-up"):
    """A fresh list of all jobs, or None if the list failed. If it is lost, the node repeats its report."""

    term: int
    jobs: tuple[NodeUpgradeJob, ...] | None


class NodeInspected(Command, frozen=True, kw_only=True, gc=False, tag="taskmanager.node-inspected"):
    """The response to a lookup of a Lease or Pods during verification. If it is lost, a restart repeats the lookup."""

    term: int
    uid: str
    node: str
    answer: bool | str | Pods | Rejected | Unreachable


class PodsListed(Command, frozen=True, kw_only=True, gc=False, tag="taskmanager.pods-listed"):
    """The response to a ListPods before a job or a node starts. If it is lost, a restart repeats the list."""

    term: int
    uid: str
    node: str
    """The node, or an empty string for the check of the permission."""
    answer: Pods | Rejected | Unreachable


class DrainAccessChecked(Command, frozen=True, kw_only=True, gc=False, tag="taskmanager.drain-access-checked"):
    """The response to a CheckDrainAccess. If it is lost, a restart repeats the check."""

    term: int
    uid: str
    answer: Rejected | Unreachable | None


class DrainPolled(Command, frozen=True, kw_only=True, gc=False, tag="taskmanager.drain-polled"):
    """The result of listing a node's Pods and evicting them. If it is lost, a restart lists them again."""

    term: int
    node: str
    began_at: float
    """When the drain began, which tells it from a later drain of the node."""
    obstacle: str
    """What the drain waits for, or an empty string if the Pods are gone."""
    is_certain: bool
    """Whether the API server responded. A drain does not time out during an outage."""


class ServerVersionRead(Command, frozen=True, kw_only=True, gc=False, tag="taskmanager.server-version-read"):
    """The response to a GetServerVersion. If it is lost, a restart repeats the request."""

    term: int
    answer: str | Unreachable


Response: TypeAlias = (
    StatusWritten
    | JobWritten
    | NodeWritten
    | DigestsFound
    | JobsListed
    | NodeInspected
    | PodsListed
    | DrainAccessChecked
    | DrainPolled
    | ServerVersionRead
    | LoginsRead
)

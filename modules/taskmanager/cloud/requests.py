"""Run requests in the background, and deliver their responses as messages to the controller's own inbox."""

import asyncio
from collections.abc import Callable, Coroutine, Iterable
from typing import Any, TypeVar

from beehive.errors import InboxFullError, PeerFailedError, RequestTimeoutError, UndeliverableError
from beehive.message import Command, Request
from beehive.messages.kubernetes import RecordEvent, Unreachable
from beehive.module import Endpoint

R = TypeVar("R")
_PATIENCE = 86400.0
"""Seconds that a response waits for space in the controller's inbox. In practice it is never dropped."""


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

    def tell(self, events: Iterable[RecordEvent]) -> None:
        """Send Events to the informer in the background. If its inbox stays full, the remaining Events are dropped."""
        if told := tuple(events):
            self.start(self._tell(told))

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
        answer: R | Unreachable
        try:
            answer = await self._endpoint.ask(request, self._timeout)
        except (RequestTimeoutError, PeerFailedError, UndeliverableError) as error:
            answer = Unreachable(str(error))
        try:
            await self._endpoint.send(then(answer, loop.time() - began), _PATIENCE)
        except UndeliverableError:
            return  # the inbox is closed because the module is stopping

    async def _tell(self, events: tuple[RecordEvent, ...]) -> None:
        for event in events:
            try:
                await self._endpoint.send(event)
            except (InboxFullError, UndeliverableError):
                return

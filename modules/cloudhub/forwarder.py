"""Forward nodes' messages to the task manager in order. While its inbox is full, stop reading instead of dropping."""

from collections import Counter, deque
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

from beehive.errors import InboxFullError, UndeliverableError
from beehive.messages.fleet import NodeMessage
from beehive.module import Endpoint
from modules.cloudhub.ports.connection import NodeConnection


class Forwarder:
    """The back-pressure between the connections and the bus. `start` runs a coroutine in the hub's task group."""

    def __init__(
        self, endpoint: Endpoint, counters: Counter[str], start: Callable[[Coroutine[Any, Any, None]], object]
    ) -> None:
        self._endpoint = endpoint
        self._counters = counters
        self._start = start
        self._backlogs: dict[NodeConnection, deque[NodeMessage]] = {}
        """For each paused connection, the messages that had already been read from its socket."""

    def forward(self, connection: NodeConnection, message: NodeMessage) -> None:
        """Send a message that was read from `connection`."""
        if connection.paused:
            self._backlogs[connection].append(message)
        elif (sending := self._send(message)) is not None:
            self._backlogs[connection] = deque()
            connection.pause()
            self._start(self._drain(connection, sending))

    def _send(self, message: NodeMessage) -> Awaitable[None] | None:
        """Send a message. Return an awaitable if the inbox is full, and None otherwise."""
        try:
            sent = self._endpoint.send(message)
        except UndeliverableError:
            self._counters["undeliverable"] += 1
            return None
        return None if sent.done() else self._keep_sending(sent, message)

    async def _keep_sending(self, sent: Awaitable[None], message: NodeMessage) -> None:
        """Wait until the inbox has taken the message. Send it again each time the wait times out."""
        self._counters["paused"] += 1
        while True:
            try:
                await sent
            except InboxFullError:
                sent = self._endpoint.send(message, timeout=60.0)
            except UndeliverableError:
                self._counters["undeliverable"] += 1
                return
            else:
                return

    async def _drain(self, connection: NodeConnection, sending: Awaitable[None]) -> None:
        """Finish the blocked send, forward the connection's backlog in order, and then resume reading."""
        backlog = self._backlogs[connection]
        try:
            await sending
            while backlog:
                if (following := self._send(backlog.popleft())) is not None:
                    await following
        finally:
            del self._backlogs[connection]
            connection.resume()

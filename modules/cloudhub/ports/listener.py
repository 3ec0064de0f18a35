"""A listening port that is bound once at startup and stays bound regardless of leadership.

While the port is shut, each connection is closed right after it is accepted, before TLS, so a node that reaches a
standby moves on to its next address at once. While it is open, a limited number of connections are handled at a time,
in fair order (`fair_queue.py`). A TLS handshake takes milliseconds, and new connections must not starve existing ones.
"""

import asyncio
import errno
import socket
from collections.abc import Awaitable, Callable

from beehive import ports
from beehive.errors import RuntimeFailedError
from modules.cloudhub.ports.fair_queue import Capacity, FairQueue, origin

Receive = Callable[[socket.socket, str], Awaitable[None]]
"""A handler for a connection from an address. The slot is released when it returns. It must not raise."""

BACKLOG = 1024
_AT_ONCE = 100
_PAUSE = 1.0
"""Seconds for which accepting pauses after the process has run out of file descriptors or memory."""
_NO_ROOM = (errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM)


class Listener:
    """A port that can be opened and shut. The constructor raises RuntimeFailedError if it cannot be bound."""

    def __init__(self, section: str, address: str, port: int) -> None:
        self._socket = _bound(section, address, port)
        self.port: int = self._socket.getsockname()[1]
        self.rejected = 0
        """The number of connections that were closed at once, because the port was shut or the queue was full."""
        self.overflowed = 0
        """How many of those were closed because the queue was full."""
        self._receive: Receive | None = None
        self._queue: FairQueue[socket.socket] = FairQueue(Capacity(0, 0))
        self._busy: set[asyncio.Task[None]] = set()
        self._fresh: set[socket.socket] = set()
        """The sockets whose task has not started yet. Cancelling such a task would not close its socket."""
        self._listening = False
        self._timer: asyncio.TimerHandle | None = None

    def shut(self) -> None:
        """Close all waiting connections, cancel the running handlers, and close new connections from now on."""
        self._receive = None
        self._end()
        self._listen()

    def open(self, capacity: Capacity, receive: Receive) -> None:
        """Start passing new connections to `receive`, within the limits of `capacity`."""
        self._end()
        self._queue = FairQueue(capacity)
        self._receive = receive
        self._listen()

    def close(self) -> None:
        """Release the port."""
        self._receive = None
        self._end()
        if self._listening:
            asyncio.get_running_loop().remove_reader(self._socket.fileno())
        if self._timer:
            self._timer.cancel()
        self._socket.close()

    def _end(self) -> None:
        """Close the waiting connections and cancel the running handlers."""
        for waiting in self._queue.clear():
            waiting.close()
        for task in self._busy:
            task.cancel()
        for connection in self._fresh:
            connection.close()
        self._busy = set()
        self._fresh = set()

    # ---- accepting ---------------------------------------------------------------------------------------------

    def _listen(self) -> None:
        self._timer = None
        if not self._listening:
            self._listening = True
            asyncio.get_running_loop().add_reader(self._socket.fileno(), self._accept)

    def _pause(self) -> None:
        loop = asyncio.get_running_loop()
        loop.remove_reader(self._socket.fileno())
        self._listening = False
        self._timer = self._timer or loop.call_later(_PAUSE, self._listen)

    def _accept(self) -> None:
        """Accept a batch of connections. Queue each one, or close it if the port is shut or the queue is full."""
        for _ in range(_AT_ONCE):
            try:
                connection, address = self._socket.accept()
            except OSError as error:
                if error.errno in _NO_ROOM:
                    self._pause()
                break
            if self._receive is None:
                connection.close()
                self.rejected += 1
                continue
            dropped = self._queue.arrive(origin(address[0]), connection)
            if dropped is not None:
                dropped.close()
                self.rejected += 1
                self.overflowed += 1
            self._start_handlers()

    def _start_handlers(self) -> None:
        """Start a handler for each waiting connection for which a slot is free."""
        receive = self._receive
        if receive is None:
            return
        queue = self._queue
        while admitted := queue.next():
            address, accepted = admitted
            self._fresh.add(accepted)
            task = asyncio.get_running_loop().create_task(self._attend(receive, queue, address, accepted))
            self._busy.add(task)
            task.add_done_callback(self._busy.discard)

    async def _attend(
        self, receive: Receive, queue: FairQueue[socket.socket], address: str, accepted: socket.socket
    ) -> None:
        """Run the handler for one connection, and then give its slot to the next one."""
        self._fresh.discard(accepted)
        accepted.setblocking(False)
        try:
            await receive(accepted, address)
        finally:
            queue.left(address)
            # The port may have been opened again meanwhile, with a new queue.
            if queue is self._queue:
                self._start_handlers()


def _bound(section: str, address: str, port: int) -> socket.socket:
    try:
        bound = ports.bind(address, port)
        bound.listen(BACKLOG)
    except OSError as error:
        why = "it is in use" if error.errno == errno.EADDRINUSE else error.strerror or str(error)
        raise RuntimeFailedError(
            f"cloudhub cannot listen on port {port} of {address} ({section}): {why}; "
            f"set cloudhub.{section}.port to a free one"
        ) from None
    bound.setblocking(False)
    return bound

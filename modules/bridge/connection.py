"""The connection to NATS (nats-py). It tries the configured servers in turn, and buffers nothing in between."""

import asyncio
import contextlib
import itertools
import logging
import ssl
from collections.abc import Callable

import anyio
from nats.aio.client import Client
from nats.aio.msg import Msg
from nats.errors import Error as NatsError
from nats.errors import UnexpectedEOF

from beehive.backoff import doubling
from modules.bridge.config import Config
from modules.clients.net import trust

log = logging.getLogger(__name__)
# asyncio's streams cause this warning whenever a connection ends that was upgraded to TLS, as those to NATS are.
logging.getLogger("asyncio").addFilter(lambda record: "eof_received() has no effect" not in str(record.msg))

_ERRORS = (NatsError, OSError, TimeoutError)
_CONNECT_TIMEOUT = 3
_CLOSE_TIMEOUT = 1.0
_PING_INTERVAL = 1
_MAX_PINGS = 3
_MIN_PAYLOAD = 512 * 1024
"""The bytes that a server must accept in one message: a whole batch with its header."""
_POLL = 0.1
_MAX_SILENT_POLLS = 100
"""After this many polls without a message, another server is tried, since this one may be cut off from its cluster."""


class Connection:
    """A connection to NATS that can publish, and subscribes to at most one subject.

    `first` is a random number in [0, 1) that selects the server to try first.
    """

    def __init__(self, config: Config, name: str, receive: Callable[[bytes], None], first: float) -> None:
        self.subject = ""
        """The subject to subscribe to, or empty for none. It may be changed at any time."""
        self._cause = ""
        """The kind of the current problem, by which `_fail` avoids logging it again for each server."""
        self.problem = "the first connection to NATS is not established yet"
        """Why there is no connection, or what NATS has refused. It is empty if all is well."""
        self._config = config
        self._name = name
        self._receive = receive
        start = int(first * len(config.servers))
        self._servers = itertools.cycle((*config.servers[start:], *config.servers[:start]))
        self._client: Client | None = None
        self._last_error = ""
        """The last error that nats-py reported to its callback during this attempt."""
        self._before_eof: Exception | None = None
        """The server's reason for closing, which nats-py overwrites when it reads the end of the stream."""
        self._silent_polls = 0
        self._closed = False

    @property
    def is_connected(self) -> bool:
        return self._client is not None

    async def publish(self, subject: str, payload: bytes) -> None:
        """Publish a message, or drop it if there is no connection."""
        if self._client is not None:
            with contextlib.suppress(*_ERRORS):
                await self._client.publish(subject, payload)

    def close(self) -> None:
        """Make `run` return."""
        self._closed = True

    async def run(self) -> None:
        """Stay connected until `close` is called.

        Each pass of the loop is one connection to one server. If it ends while the client is still connected, it was
        ended on purpose, by `close` or because the server was silent, and no problem is recorded.
        """
        delays = doubling(0.05, 1.0)
        while not self._closed:
            client = Client()
            server = next(self._servers)
            self._last_error = ""
            try:
                await self._connect(client, server)
                delays = doubling(0.05, 1.0)
                await self._follow(client)
            except _ERRORS as error:
                self._fail("unreachable", f"cannot connect to NATS at {server}: {self._last_error or _text(error)}")
            else:
                if not client.is_connected:
                    error_of_server = self._before_eof or client.last_error
                    why = f": {_text(error_of_server)}" if error_of_server else ""
                    self._fail("lost", f"lost the connection to NATS at {server}{why}")
            finally:
                self._client = None
                self._before_eof = None
                await _close(client)
            await asyncio.sleep(next(delays))

    async def _connect(self, client: Client, server: str) -> None:
        context = await asyncio.to_thread(_context, self._config)
        with anyio.fail_after(2 * _CONNECT_TIMEOUT):
            await client.connect(
                f"tls://{server}",
                name=self._name,
                tls=context,
                error_cb=self._on_error,
                allow_reconnect=False,
                max_reconnect_attempts=1,
                reconnect_time_wait=0,
                connect_timeout=_CONNECT_TIMEOUT,
                ping_interval=_PING_INTERVAL,
                max_outstanding_pings=_MAX_PINGS,
                flush_timeout=_CONNECT_TIMEOUT,
            )
        _require_payload(client)
        if self.problem:
            log.info("connected to NATS at %s", server)
        self._client = client
        self.problem = ""
        self._silent_polls = 0

    async def _follow(self, client: Client) -> None:
        """Keep the subscription current until the connection ends or should be replaced."""
        subject = ""
        subscription = None
        while client.is_connected and not self._closed and self._silent_polls < _MAX_SILENT_POLLS:
            _require_payload(client)  # The server may announce a new limit.
            if subject != self.subject:
                if subscription:
                    await subscription.unsubscribe()
                subject = self.subject
                subscription = await client.subscribe(subject, cb=self._on_message) if subject else None
            # Silence counts only while messages are expected and there is another server to try.
            if subject and len(self._config.servers) > 1:
                self._silent_polls += 1
            await asyncio.sleep(_POLL)

    async def _on_message(self, message: Msg) -> None:
        self._silent_polls = 0
        self._receive(message.data)

    async def _on_error(self, error: Exception) -> None:
        self._last_error = _text(error)
        if isinstance(error, UnexpectedEOF) and self._client:
            self._before_eof = self._client.last_error
        if "permissions violation" in self._last_error.lower():
            advice = "check that bridge.certFile is this mode's certificate, and its permissions in NATS"
            self._fail(self._last_error, f"NATS refuses this process: {self._last_error}; {advice}")

    def _fail(self, cause: str, problem: str) -> None:
        """Record a problem, and log it unless the current problem has the same `cause`."""
        if not self.problem or cause != self._cause:  # Log an outage once for all servers.
            log.warning("%s", problem)
        self._cause = cause
        self.problem = problem


def _require_payload(client: Client) -> None:
    """Raise NatsError if the server's limit on a message's size is too small for a batch."""
    if client.max_payload < _MIN_PAYLOAD:
        raise NatsError(f"its max_payload is {client.max_payload:,} bytes; set it to at least {_MIN_PAYLOAD // 1024}KB")


def _context(config: Config) -> ssl.SSLContext:
    try:
        context = trust.client_context([config.ca_file])
    except OSError as error:
        raise OSError(f"bridge.caFile {config.ca_file} cannot be used: {_text(error)}") from None
    try:
        context.load_cert_chain(config.cert_file, config.key_file, password="")
    except OSError as error:
        files = f"bridge.certFile {config.cert_file} and bridge.keyFile {config.key_file}"
        raise OSError(f"{files} cannot be used: {_text(error)}") from None
    return context


async def _close(client: Client) -> None:
    with contextlib.suppress(*_ERRORS, RuntimeError):  # uvloop raises RuntimeError for a write to a closed transport.
        with anyio.move_on_after(_CLOSE_TIMEOUT, shield=True):
            await client.close()


def _text(error: Exception) -> str:
    return getattr(error, "strerror", None) or str(error) or type(error).__name__

"""Start and stop the embedded API server."""

import asyncio
import contextlib
import socket
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any, Self

import anyio
import uvicorn

from beehive import ports
from beehive_demo.apiserver import builtin
from beehive_demo.apiserver.application import Application
from beehive_demo.apiserver.conversion import older_versions
from beehive_demo.apiserver.kinds import from_crd

_TICK = 1.0
_POLL_INTERVAL = 0.002


def _utc_now() -> datetime:
    return datetime.now(UTC)


@dataclass(frozen=True)
class Config:
    """The server's settings."""

    crds: Sequence[Mapping[str, Any]]
    """CustomResourceDefinitions as plain data. The storage version of each is served, and both of Beehive's jobs."""
    host: str = "127.0.0.1"
    port: int = 0
    """With 0, the kernel chooses a port, which `Server.address` shows."""
    token: str = ""
    """The bearer token that clients must send. If it is empty, no authentication is required."""
    certificate: str = ""
    """The PEM file of the server's certificate chain. If it is empty, plain HTTP is served."""
    key: str = ""
    """The PEM file of the certificate's private key."""
    history: int = 20_000
    """The number of changes kept per kind. A watch from an older version gets 410."""
    bookmark_every: float = 60.0
    """Seconds between the bookmarks of a watch."""
    namespaces: Sequence[str] = ()
    """Namespaces to create at startup, in addition to the four that every cluster has."""
    now: Callable[[], datetime] = field(default=_utc_now)


class _Uvicorn(uvicorn.Server):
    """A uvicorn server that signals readiness, installs no signal handlers and stops without delay."""

    def __init__(self, config: uvicorn.Config) -> None:
        super().__init__(config)
        self.ready = asyncio.Event()
        self.ending = asyncio.Event()

    async def startup(self, sockets: list[socket.socket] | None = None) -> None:
        await super().startup(sockets)
        self.ready.set()

    async def main_loop(self) -> None:
        """Tick once a second, which updates uvicorn's Date header, until the server is told to stop."""
        while not self.ending.is_set():
            await self.on_tick(0)
            with anyio.move_on_after(_TICK):
                await self.ending.wait()

    async def shutdown(self, sockets: list[socket.socket] | None = None) -> None:
        """Close the connections. Fall back to uvicorn's shutdown, which polls every 0.1 s, only if some remain."""
        for server in self.servers:
            server.close()
        state = self.server_state
        for connection in list(state.connections):
            connection.shutdown()
        end = asyncio.get_running_loop().time() + _TICK
        while (state.connections or state.tasks) and asyncio.get_running_loop().time() < end:  # noqa: ASYNC110
            await asyncio.sleep(_POLL_INTERVAL)
        if state.connections or state.tasks:
            await super().shutdown(sockets)

    @contextlib.contextmanager
    def capture_signals(self) -> Iterator[None]:
        yield


class Server:
    """``async with Server(config) as server`` serves at ``server.address`` until the block ends."""

    def __init__(self, config: Config) -> None:
        """Bind the address. Raise ``OSError`` if that fails, and ``ValueError`` if a CRD cannot be served."""
        kinds = [*builtin.KINDS, *(from_crd(crd) for crd in config.crds)]
        older = [kind for crd in config.crds for kind in older_versions(crd)]
        self._config = config
        self.application = Application(kinds, config.history, config.bookmark_every, config.token, config.now, older)
        self._socket = ports.bind(config.host, config.port)
        scheme = "https" if config.certificate else "http"
        host = f"[{config.host}]" if ":" in config.host else config.host
        self.address = f"{scheme}://{host}:{self._socket.getsockname()[1]}"
        """The URL of the server."""
        self._task: asyncio.Task[None] | None = None
        self._uvicorn: _Uvicorn | None = None

    async def __aenter__(self) -> Self:
        self._uvicorn = _Uvicorn(self._uvicorn_config())
        self._task = asyncio.create_task(self._uvicorn.serve(sockets=[self._socket]))
        ready = asyncio.create_task(self._uvicorn.ready.wait())
        await asyncio.wait({ready, self._task}, return_when=asyncio.FIRST_COMPLETED)
        ready.cancel()
        if self._task.done():
            self._socket.close()
            await self._task
        for name in (*builtin.FIRST_NAMESPACES, *self._config.namespaces):
            self.application.make_namespace(name)
        return self

    async def __aexit__(self, *_: object) -> None:
        assert self._task is not None
        assert self._uvicorn is not None
        self.application.close()
        self._uvicorn.ending.set()
        await self._task
        self._socket.close()

    async def wait(self) -> None:
        """Wait until the server stops by itself, which indicates an error."""
        assert self._task is not None
        await asyncio.shield(self._task)

    def _uvicorn_config(self) -> uvicorn.Config:
        return uvicorn.Config(
            self.application.asgi(),
            loop="none",
            http="httptools",
            ws="none",
            lifespan="off",
            log_level="warning",
            access_log=False,
            server_header=False,
            timeout_keep_alive=90,
            timeout_graceful_shutdown=2,
            ssl_certfile=self._config.certificate or None,
            ssl_keyfile=self._config.key or None,
        )

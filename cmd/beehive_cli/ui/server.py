"""Run the page's server on loopback until it is interrupted."""

import secrets
import socket
from collections.abc import Callable
from types import FrameType

import anyio
import uvicorn

from beehive.environment import Environment
from beehive.errors import UnavailableError
from beehive_cli.cluster.connection import reached
from beehive_cli.ui.app import Page
from beehive_cli.ui.cluster import ClusterView
from beehive_cli.ui.guard import Guard
from beehive_cli.ui.identity import identify
from modules.informer.config import Config

_LOOPBACK = "127.0.0.1"


class _Server(uvicorn.Server):
    """A uvicorn server that stops on a signal without raising it again, and first ends the page's streams."""

    def __init__(self, config: uvicorn.Config, stop_streams: Callable[[], None]) -> None:
        super().__init__(config)
        self._stop_streams = stop_streams

    def handle_exit(self, _number: int, _frame: FrameType | None) -> None:
        self.should_exit = True

    async def shutdown(self, sockets: list[socket.socket] | None = None) -> None:
        self._stop_streams()
        await super().shutdown(sockets)


async def serve(api: Config, report: str, port: int, announce: Callable[[str], None], *, read_only: bool) -> None:
    """Serve the page, and pass its address to `announce`. Port 0 is any free port.

    The token is in the address's fragment, which a browser never sends. `report` is the etcd report's ConfigMap.
    """
    environment = Environment()
    token = secrets.token_urlsafe(32)
    async with reached(api) as client:
        await client.get("/version")  # a mistake in the kubeconfig is reported here rather than on the page
        cluster = ClusterView(client, api, report, environment)
        page = Page(client, cluster, await identify(client, api), environment, read_only=read_only)
        with _listener(port) as listener:
            port = listener.getsockname()[1]
            config = uvicorn.Config(
                Guard(page.application(), token, port),
                loop="none",
                http="httptools",
                ws="none",
                lifespan="off",
                log_level="warning",
                access_log=False,
                server_header=False,
                proxy_headers=False,
            )
            async with anyio.create_task_group() as group:
                watching = group.create_task(cluster.run())
                announce(f"http://{_LOOPBACK}:{port}/#token={token}")
                await _Server(config, page.close).serve([listener])
                watching.cancel()


def _listener(port: int) -> socket.socket:
    try:
        return socket.create_server((_LOOPBACK, port))
    except OSError as error:
        raise UnavailableError(f"Port {port} cannot be used: {error.strerror}. Choose another with --port.") from None

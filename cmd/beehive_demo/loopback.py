"""The servers outside the cluster that the scenario `unattended` needs: a release channel and a chat."""

import contextlib
import json
import queue
import socketserver
import threading
from collections.abc import Iterator
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from typing import NamedTuple

from beehive_demo.scenarios import OLD


class ChatMessage(NamedTuple):
    """A message from the notifier."""

    title: str
    body: str


class LoopbackServer(socketserver.ThreadingTCPServer):
    """Answers a GET as a channel server does, and takes a POST as the receiver of Apprise's `json://`."""

    daemon_threads = True

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.address = f"127.0.0.1:{self.server_address[1]}"
        self.offered_version = OLD
        self.messages: queue.SimpleQueue[ChatMessage] = queue.SimpleQueue()


class _Handler(BaseHTTPRequestHandler):
    server: LoopbackServer

    def do_GET(self) -> None:
        self.send_response(HTTPStatus.FOUND)
        self.send_header("Location", f"/releases/{self.server.offered_version}")
        self.end_headers()

    def do_POST(self) -> None:
        message = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.server.messages.put(ChatMessage(message["title"], message["message"]))
        self.send_response(HTTPStatus.OK)
        self.end_headers()

    def log_message(self, *_: object) -> None:
        """Print nothing, as the scenario prints what matters."""


@contextlib.contextmanager
def serving() -> Iterator[LoopbackServer]:
    """Yield a server that runs until the block exits."""
    with LoopbackServer() as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()

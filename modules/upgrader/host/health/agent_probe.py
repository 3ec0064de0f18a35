"""Queries a running Beehive agent for its version and its connection to the cloud, over its control socket.

An echoed nonce proves that the response is fresh, and the socket's peer credentials identify the responding process.
"""

import contextlib
import secrets
import time
from pathlib import Path

import msgspec
from msgspec import Struct

from beehive.errors import RejectedError, UnavailableError
from beehive.messages.uplink import Link
from beehive.unix_socket import Peer, ask
from modules.upgrader.host.program.version_text import version_in

_POLL = 0.05
_REQUEST_TIMEOUT = 2.0


class _Response(Struct):
    version: str = ""
    nonce: str = ""
    link: Link | None = None


def agent_link(path: Path, timeout: float) -> Link:
    """Return the state of the agent's connection to the cloud. Raises UnavailableError."""
    line, _ = ask(path, msgspec.json.encode({"ask": "link"}), timeout)
    with contextlib.suppress(msgspec.MsgspecError):
        if link := msgspec.json.decode(line, type=_Response).link:
            return link
    raise UnavailableError(f"{path} does not report the connection to the cloud")


def agent_version(path: Path, pid: int, timeout: float) -> str:
    """Return the version that process `pid` reports on the socket at `path`.

    Raises RejectedError if there is no valid response within `timeout` seconds, or if another process responds.
    """
    nonce = secrets.token_hex(16)
    request = msgspec.json.encode({"ask": "hello", "nonce": nonce})
    line, peer = _request(path, request, timeout)
    if peer.pid != pid:
        raise RejectedError(f"pid {peer.pid} responds at {path} instead of the service's pid {pid}")
    return _version(line, nonce, path)


def _request(path: Path, request: bytes, timeout: float) -> tuple[bytes, Peer]:
    """Send the request, retrying until the timeout because the agent may not have opened its socket yet."""
    deadline = time.monotonic() + timeout
    while True:
        try:
            return ask(path, request, _REQUEST_TIMEOUT)
        except UnavailableError as error:
            if time.monotonic() > deadline:
                raise RejectedError(f"{error} (retried for {timeout:g} s)") from None
        time.sleep(_POLL)


def _version(line: bytes, nonce: str, path: Path) -> str:
    try:
        response = msgspec.json.decode(line, type=_Response)
    except msgspec.MsgspecError:
        response = _Response()
    if response.nonce != nonce:
        raise RejectedError(f"{path} sent an invalid response")
    version = version_in(response.version)
    if not version:
        raise RejectedError(f"{path} reports no version")
    return version

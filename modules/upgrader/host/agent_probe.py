"""Queries a running Beehive agent for its version over its control socket.

An echoed nonce proves that the response is fresh, and the socket's peer credentials identify the responding process.
"""

import secrets
import time
from pathlib import Path

import msgspec
from msgspec import Struct

from beehive.errors import RejectedError, UnavailableError
from beehive.unix_socket import Peer, ask
from modules.upgrader.host.version_probe import version_in

_POLL = 0.05
_ONE = 2.0


class _Answer(Struct):
    version: str = ""
    nonce: str = ""


def version_by_word(place: Path, pid: int, timeout: float) -> str:
    """Return the version that process `pid` reports on the socket at `place`.

    Raises RejectedError if there is no valid response within `timeout` seconds, or if another process responds.
    """
    nonce = secrets.token_hex(16)
    question = msgspec.json.encode({"ask": "hello", "nonce": nonce})
    line, peer = _asked(place, question, timeout)
    if peer.pid != pid:
        raise RejectedError(f"pid {peer.pid} answers at {place}, not the service's own pid {pid}")
    return _version(line, nonce, place)


def _asked(place: Path, question: bytes, timeout: float) -> tuple[bytes, Peer]:
    """Send the request, retrying until the timeout because the agent may not have opened its socket yet."""
    deadline = time.monotonic() + timeout
    while True:
        try:
            return ask(place, question, _ONE)
        except UnavailableError as error:
            if time.monotonic() > deadline:
                raise RejectedError(f"{error} (asked for {timeout:g} s)") from None
        time.sleep(_POLL)


def _version(line: bytes, nonce: str, place: Path) -> str:
    try:
        answer = msgspec.json.decode(line, type=_Answer)
    except msgspec.MsgspecError:
        answer = _Answer()
    if answer.nonce != nonce:
        raise RejectedError(f"{place} does not answer what it is asked")
    found = version_in(answer.version)
    if not found:
        raise RejectedError(f"{place} names no version")
    return found

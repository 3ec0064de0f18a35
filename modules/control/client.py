"""The client for the local agent's control socket."""

from pathlib import Path

import msgspec

from beehive.errors import UnavailableError
from beehive.unix_socket import ask
from modules.control.requests import ControlRequest, ControlResponse, decode

_TIMEOUT = 30.0


def call(path: Path, request: ControlRequest) -> ControlResponse:
    """Send one request and return the response. Raises UnavailableError if there is no valid response."""
    line, _ = ask(path, msgspec.json.encode(request), _TIMEOUT)
    try:
        return decode(line)
    except ValueError as error:
        raise UnavailableError(f"{path}: {error}") from None

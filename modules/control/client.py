"""The client for the local agent's control socket."""

from pathlib import Path

import msgspec

from beehive.errors import UnavailableError
from beehive.unix_socket import ask
from modules.control.requests import Answer, Question, decode

_TIMEOUT = 30.0


def asked(place: Path, question: Question) -> Answer:
    """Send one request and return the response. Raises UnavailableError if there is no valid response."""
    line, _ = ask(place, msgspec.json.encode(question), _TIMEOUT)
    try:
        return decode(line)
    except ValueError as error:
        raise UnavailableError(f"{place}: {error}") from None

"""What our own two ends agree on beside the messages: a header, and why and for how long a link is closed."""

import re

from beehive.text import shortened, utf8_size

PROTOCOL_HEADER = "Beehive-Protocol"
PROTOCOL = "1"
"""Header of our own ends: in the edge's upgrade request, and in the cloud's answer to it."""
CA_HEADER = "Beehive-CA"
"""In the cloud's answer: the SHA-256 of its CA's certificate, in hex. An edge that has another one renews soon; a link
that stands hears of it by `CA_CHANGED`."""

_MOST_REASON = 123
"""Bytes: a close frame carries 125 with its code."""
_SPREAD = re.compile(r"spread=([0-9]{1,6})ms(?: .*)?", re.DOTALL)


def close_reason(text: str) -> bytes:
    """The reason of a close as its frame carries it: cut where it is too long, but never within a character."""
    spread = text[: text.find(" ") + 1] if _SPREAD.fullmatch(text) else ""  # the edge parses it, so it stays whole
    why = shortened(text[len(spread) :], _MOST_REASON - len(spread), utf8_size)
    return f"{spread}{why}".encode(errors="replace")


def spread_reason(seconds: float, why: str) -> str:
    """Reason of a close with 1012: come back at a random moment within `seconds`, so that a fleet spreads itself."""
    return f"spread={round(seconds * 1000)}ms {why}"


def spread_of(reason: str) -> float | None:
    """The seconds in such a reason; None where there are none."""
    found = _SPREAD.fullmatch(reason)
    return int(found[1]) / 1000 if found else None

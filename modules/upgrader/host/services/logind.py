"""Reads logind's inhibitors from the output of `busctl`, which has no JSON before systemd 240. It does no I/O."""

import re

from beehive.errors import UnavailableError

_TEXT = r'"((?>(?:[^"\\]|\\.)*))"'
_INHIBITOR = re.compile(rf" {_TEXT} {_TEXT} {_TEXT} {_TEXT} \d++ (\d++)")


def read_blockers(reply: str) -> list[str]:
    """Describe the inhibitors that block a shutdown, from a reply to `ListInhibitors`. Raises UnavailableError."""
    inhibitors = _INHIBITOR.findall(reply)
    signature_and_count = reply.split()[:2]  # The reply begins with its D-Bus type and the length of the array.
    if signature_and_count != ["a(ssssuu)", str(len(inhibitors))]:
        raise UnavailableError("logind's list of inhibitors cannot be read; see systemd-inhibit --list")
    return [
        f"{_unescaped(who)} (pid {pid}) inhibits a reboot: {_unescaped(why)}"
        for operations, who, why, mode, pid in inhibitors
        if "shutdown" in operations.split(":") and mode.startswith("block")  # systemd 257 adds block-weak.
    ]


def _unescaped(text: str) -> str:
    """Undo the escapes of C, in which each byte of a character beyond ASCII is an octal number."""
    return text.encode().decode("unicode_escape").encode("latin-1").decode("utf-8", "replace")

"""Reads what certain runs of a unit have logged from the journal's entries. It does no I/O."""

from collections.abc import Collection, Iterable

import msgspec
from msgspec import Struct

FIELDS = "MESSAGE,_SYSTEMD_INVOCATION_ID"


class _Entry(Struct):
    message: str | list[int] = msgspec.field(name="MESSAGE")
    """journalctl gives the bytes of a message that is not printable, such as one with colours."""
    run: str = msgspec.field(name="_SYSTEMD_INVOCATION_ID", default="")


def read_lines(entries: Iterable[str], runs: Collection[str] | None) -> list[str]:
    """Return the log lines in this output of `journalctl --output=json`, without those known to be of other runs.

    If the runs are unknown, all lines are returned.
    """
    lines = []
    for text in entries:
        try:
            entry = msgspec.json.decode(text, type=_Entry)
        except msgspec.MsgspecError:
            continue  # It has no message, or several.
        if runs is None or not entry.run or entry.run in runs:
            message = entry.message
            lines += (message if isinstance(message, str) else bytes(message).decode(errors="replace")).splitlines()
    return lines

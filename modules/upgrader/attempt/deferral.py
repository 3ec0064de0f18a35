"""A deferred attempt leaves no record, so that it can begin again. A note tells whoever started keadm's unit why."""

import contextlib
from pathlib import Path

from beehive.errors import RejectedError
from beehive.files import read_text
from modules.upgrader.host.host import Host
from modules.upgrader.host.names import unit_key

RETRY_SECONDS = 60.0
"""How long the cloud waits before it asks a node again that has deferred an attempt."""


class DeferredError(RejectedError):
    """A `beforeStop` hook said "not now", or the host cannot be rebooted now. Nothing was changed."""

    def __init__(self, line: str) -> None:
        super().__init__(f"The host deferred this, and nothing was changed: {line}")
        self.line = line


def note_deferral(host: Host, uid: str, attempt: int, deferral: DeferredError) -> None:
    """Write the note. Raises OSError."""
    host.files.replace(_note(host, uid, attempt), deferral.line.encode())


def forget_deferral(host: Host, uid: str, attempt: int) -> None:
    """Delete a note that nobody has read."""
    with contextlib.suppress(OSError):
        _note(host, uid, attempt).unlink()


def raise_if_deferred(host: Host, uid: str, attempt: int) -> None:
    """Raise DeferredError if keadm has left a note, and delete the note and the request."""
    try:
        line = read_text(_note(host, uid, attempt), errors="replace")
    except OSError:
        return
    forget_deferral(host, uid, attempt)
    with contextlib.suppress(OSError):
        host.files.remove(host.layout.request(unit_key(uid, attempt)))
    raise DeferredError(line)


def _note(host: Host, uid: str, attempt: int) -> Path:
    return host.layout.request(unit_key(uid, attempt)).with_suffix(".deferred")

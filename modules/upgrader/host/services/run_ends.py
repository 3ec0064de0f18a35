"""Reads how the runs of a unit have ended from systemd's own journal messages. It does no I/O.

`systemctl show` forgets a run's result when the unit restarts, and calls the end of `RuntimeMaxSec` a failure.
"""

import re
from collections.abc import Iterable

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from modules.upgrader.host.services.service import EndCause, RunEnd, Status

FIELDS = "MESSAGE,INVOCATION_ID"
"""The fields of the journal that are needed. journalctl adds the timestamp by itself."""
_EXIT = re.compile(r"Main process exited, code=(?P<code>exited|killed|dumped), status=(?P<status>[0-9]{1,3})")
_RESTART = "Scheduled restart job"
_AT_ONCE = 0.1
"""If a stop job finishes within so many seconds of a run's end, and no restart lies between, it was queued before."""
_CAUSES = (
    ("Stopping ", EndCause.REQUESTED),
    ("Service reached runtime time limit", EndCause.TIME_LIMIT),
    ("Main process exited", EndCause.FAILED),
    ("Failed with result", EndCause.FAILED),
    ("Deactivated successfully", EndCause.EXITED),
    ("Succeeded", EndCause.EXITED),  # systemd 240 to 247
    (_RESTART, EndCause.EXITED),  # systemd 239 says nothing else about a clean exit.
)
"""The first words of the messages that show why a run has ended."""


class _Entry(Struct):
    message: str = msgspec.field(name="MESSAGE")
    run: str = msgspec.field(name="INVOCATION_ID")
    microseconds: int = msgspec.field(name="__MONOTONIC_TIMESTAMP")


def read_ends(unit: str, lines: Iterable[str]) -> list[RunEnd]:
    """Return the ends that these lines of `journalctl --output=json` show, oldest first.

    The first cause of a run counts. A process that exits with an error because it was told to stop has not crashed.
    """
    ends: dict[str, RunEnd] = {}
    restarted = set()
    for line in lines:
        try:
            entry = msgspec.json.decode(line, type=_Entry, strict=False)
        except msgspec.MsgspecError:
            continue  # It belongs to no run, or is not text.
        message = entry.message.removeprefix(f"{unit}: ")
        cause = next((cause for start, cause in _CAUSES if message.startswith(start)), None)
        earlier = ends.get(entry.run)
        at = entry.microseconds / 1_000_000
        if message.startswith(_RESTART):
            restarted.add(entry.run)
        if earlier and message.startswith("Stopped ") and entry.run not in restarted and at - earlier.at < _AT_ONCE:
            ends[entry.run] = replace(earlier, was_stop_queued=True)
        if cause is None:
            continue
        # A run that exited cleanly still fails if systemd then refuses to restart it so soon.
        is_start_limit = earlier is not None and earlier.cause is EndCause.EXITED and cause is EndCause.FAILED
        if earlier is None or is_start_limit:
            ends[entry.run] = RunEnd(entry.run, cause, at, _read_exit(message))
    return list(ends.values())


def _read_exit(message: str) -> Status | None:
    match = _EXIT.match(message)
    if match is None:
        return None
    number = int(match["status"])
    return Status(exit_code=number) if match["code"] == "exited" else Status(signal=number)

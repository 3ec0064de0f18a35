"""Remembers across boots whether the host was shut down in order, and how often it was not."""

import contextlib
import logging
from collections.abc import Collection
from pathlib import Path

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from beehive.files import read_bytes
from modules.upgrader.host.host import Host

MAX_UNCLEAN_BOOTS = 3
"""From so many unclean boots in a row, the cause is more likely on the host than in its power supply."""
_STABLE_SECONDS = 6 * 3600.0
"""A host that stays up for so long starts a new count, such as one whose mains are switched off every evening."""
_log = logging.getLogger(__name__)


class _Boot(Struct, frozen=True):
    id: str
    has_stopped: bool = False
    """Whether the agent was stopped in order."""
    unclean: dict[str, int] = {}
    """By the last change of each target, how many unclean boots have followed it in a row."""


class BootHistory:
    """The current boot. Nothing is stored until a target has been changed or the host has been shut down.

    A boot is unclean if the agent was not stopped in order before it, as after a crash or a power cut. Such boots are
    counted for each change, which is a text that identifies the last upgrade or other change of a target.
    """

    def __init__(self, host: Host, path: Path, now: float) -> None:
        self._host = host
        self._path = path
        self._began = now
        self._saved = self._load()
        """What the file holds, or None without a file. Until the first save, it describes the agent's previous run."""
        boot_id = host.boot()
        self.is_new = self._saved is not None and self._saved.id != boot_id
        """Whether the host has booted since the agent last ran."""
        self.is_unclean = self._saved is not None and self.is_new and not self._saved.has_stopped
        """Whether that boot followed a crash or a power cut, and not a shutdown."""
        counts = self._saved.unclean if self._saved else {}
        increment = 1 if self.is_unclean else 0
        self._boot = _Boot(boot_id, unclean={change: count + increment for change, count in counts.items()})

    def count_unclean(self, change: str) -> int:
        """Return how many unclean boots in a row have followed the change."""
        return self._boot.unclean.get(change, 0)

    def update(self, changes: Collection[str], now: float) -> None:
        """Note the targets' last changes. `now` is on a monotonic clock. This writes at most twice for each boot."""
        is_stable = now - self._began >= _STABLE_SECONDS
        counts = {change: 0 if is_stable else self.count_unclean(change) for change in changes}
        self._boot = replace(self._boot, unclean=counts)
        if changes or self._saved:
            self._save()

    def note_stop(self, *, is_shutdown: bool) -> None:
        """Note that the agent stops in order, so that the next boot is not taken for an unclean one."""
        self._boot = replace(self._boot, has_stopped=True)
        if is_shutdown or self._saved:
            self._save()

    def _load(self) -> _Boot | None:
        with contextlib.suppress(OSError, msgspec.MsgspecError, ValueError):
            return msgspec.json.decode(read_bytes(self._path), type=_Boot)
        return None

    def _save(self) -> None:
        if self._boot == self._saved:
            return
        self._saved = self._boot
        try:
            self._host.files.directory(self._path.parent)
            self._host.files.replace(self._path, msgspec.json.encode(self._boot))
        except OSError as error:
            _log.warning("the record of this boot cannot be saved: %s", error)

"""Holds back simulated hosts that have been started, so that a benchmark can let them upgrade in waves.

The hosts run in several processes, so the gate is a directory. It has a file for each waiting host.
"""

import asyncio
import os
from pathlib import Path

_POLL_INTERVAL = 0.05


class WaveGate:
    """A gate. Hosts pass it without waiting while its directory does not exist."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.released = 0
        """How many hosts `release` has let pass."""
        self._waiting: dict[str, asyncio.Event] = {}
        self._poller: asyncio.Task[None] | None = None

    # ---- in the benchmark -------------------------------------------------------------------------------------------

    def close(self) -> None:
        """Make each host wait for `release` from now on."""
        self.directory.mkdir()

    def open(self) -> None:
        """Let all hosts pass, now and later."""
        self.directory.rename(self.directory.with_suffix(".open"))

    def list_waiting(self) -> list[str]:
        try:
            return os.listdir(self.directory)  # noqa: PTH208 - only the names are needed
        except FileNotFoundError:
            return []

    def release(self) -> int:
        """Let the hosts pass that are waiting now, and return their number."""
        names = self.list_waiting()
        for name in names:
            (self.directory / name).unlink()
        self.released += len(names)
        return len(names)

    # ---- in a process of hosts --------------------------------------------------------------------------------------

    async def wait(self, host: str) -> None:
        """Return once the benchmark lets this host pass."""
        try:
            (self.directory / host).touch()
        except FileNotFoundError:
            return
        released = self._waiting[host] = asyncio.Event()
        if self._poller is None or self._poller.done():
            self._poller = asyncio.create_task(self._poll())
        await released.wait()

    async def _poll(self) -> None:
        while self._waiting:
            await asyncio.sleep(_POLL_INTERVAL)
            for host in self._waiting.keys() - self.list_waiting():
                self._waiting.pop(host).set()

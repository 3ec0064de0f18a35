"""Run the one-module test program as a real process."""

import asyncio
import contextlib
import signal
import sys
from collections.abc import AsyncIterator
from pathlib import Path

from tests import TOP


class Running:
    """One process of `tests.support.core.program`."""

    def __init__(self, process: asyncio.subprocess.Process) -> None:
        self._process = process
        self._stderr = ""

    async def expect_line(self, line: str) -> None:
        assert self._process.stdout
        async with asyncio.timeout(20):
            assert (await self._process.stdout.readline()).decode().strip() == line, await self.log()

    async def logs(self, words: str) -> None:
        """Wait until the log contains this text."""
        assert self._process.stderr
        async with asyncio.timeout(20):
            while words not in self._stderr:
                read = await self._process.stderr.readline()
                assert read, f"no {words!r} in: {self._stderr}"
                self._stderr += read.decode()

    async def log(self) -> str:
        assert self._process.stderr
        self._stderr += (await self._process.stderr.read()).decode()
        return self._stderr

    def tell(self, number: signal.Signals = signal.SIGTERM) -> None:
        self._process.send_signal(number)

    async def ends(self, within: float = 20) -> int:
        async with asyncio.timeout(within):
            return await self._process.wait()


@contextlib.asynccontextmanager
async def running(kind: str, mode: str, directory: Path) -> AsyncIterator[Running]:
    process = await asyncio.create_subprocess_exec(
        sys.executable, "-m", "tests.support.core.program", kind, mode, str(directory),
        cwd=TOP, stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.PIPE,
    )  # fmt: skip
    try:
        yield Running(process)
    finally:
        if process.returncode is None:
            process.kill()
        await process.communicate()

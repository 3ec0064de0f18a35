"""Signals, exit codes and modules that fail to stop, in real processes on both event loops."""

import signal
from pathlib import Path

import pytest

from tests.support.core.process import running

MODES = pytest.mark.parametrize("mode", ["cloud", "edge"])
"""Cloud mode uses uvloop, and edge mode uses asyncio's default loop."""


@MODES
async def test_sigterm_drains_and_exits_0(mode: str, tmp_path: Path) -> None:
    async with running("good", mode, tmp_path) as one:
        await one.expect_line("ready")
        one.tell()
        await one.expect_line("ended")
        assert await one.ends() == 0
        assert await one.log() == ""


@MODES
async def test_second_signal_exits_70_immediately(mode: str, tmp_path: Path) -> None:
    async with running("deaf", mode, tmp_path) as one:
        await one.expect_line("ready")
        one.tell(signal.SIGINT)
        with pytest.raises(TimeoutError):
            await one.ends(within=0.3)
        one.tell()
        assert await one.ends() == 70
        assert await one.log() == "Received a second stop signal: exiting at once.\n"


@MODES
async def test_blocked_loop_is_logged_and_second_signal_exits(mode: str, tmp_path: Path) -> None:
    async with running("blocking", mode, tmp_path) as one:
        await one.expect_line("ready")
        await one.logs("event loop is blocked    by=worker")
        one.tell(signal.SIGINT)
        with pytest.raises(TimeoutError):
            await one.ends(within=0.2)
        one.tell()
        assert await one.ends() == 70
        assert "in live" in await one.log()


async def test_uncancellable_module_is_abandoned(tmp_path: Path) -> None:
    async with running("stubborn", "edge", tmp_path) as one:
        await one.expect_line("ready")
        one.tell()
        assert await one.ends() == 70
        log = await one.log()
        assert "module did not stop when cancelled; exiting without it of=worker" in log
        assert "a task or thread did not stop; exiting without it" in log


async def test_stuck_thread_is_abandoned(tmp_path: Path) -> None:
    async with running("threaded", "edge", tmp_path) as one:
        await one.expect_line("ready")
        one.tell()
        await one.expect_line("ended")
        assert await one.ends() == 70
        assert 'left="a thread"' in await one.log()


async def test_failed_start_exits_70_without_traceback(tmp_path: Path) -> None:
    async with running("broken", "edge", tmp_path) as one:
        assert await one.ends() == 70
        log = await one.log()
        assert log.splitlines()[-1] == "worker failed before the process was ready: OSError: no such device"
        assert "Traceback" not in log

"""systemd notifications: READY when all modules are ready, and WATCHDOG for as long as the event loop runs."""

import asyncio
import contextlib
import os
import socket
import sys
import time
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest

from beehive.runtime.sd_notify import ServiceManager, service_manager
from tests import TOP


@pytest.fixture
def channel(tmp_path: Path) -> Iterator[socket.socket]:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as listening:
        listening.bind(str(tmp_path / "notify"))
        listening.setblocking(False)
        yield listening


async def next_notification(channel: socket.socket, within: float = 20.0) -> str:
    async with asyncio.timeout(within):
        return (await asyncio.get_running_loop().sock_recv(channel, 100)).decode()


@contextlib.asynccontextmanager
async def process(
    kind: str, channel: socket.socket, directory: Path, watchdog: str = "200000"
) -> AsyncIterator[asyncio.subprocess.Process]:
    asked = {"NOTIFY_SOCKET": channel.getsockname(), "WATCHDOG_USEC": watchdog}
    started = await asyncio.create_subprocess_exec(
        sys.executable, "-m", "tests.support.core.program", kind, "edge", str(directory / "data"),
        cwd=TOP, env=os.environ | asked, stdout=asyncio.subprocess.DEVNULL, stderr=asyncio.subprocess.DEVNULL,
    )  # fmt: skip
    try:
        yield started
    finally:
        with contextlib.suppress(ProcessLookupError):
            started.kill()
        await started.communicate()


async def test_sends_ready_then_watchdog(channel: socket.socket, tmp_path: Path) -> None:
    async with process("good", channel, tmp_path):
        words = [await next_notification(channel) for _ in range(4)]
    assert words.count("READY=1") == 1
    assert words.count("WATCHDOG=1") == 3


async def test_no_watchdog_messages_unless_requested(channel: socket.socket, tmp_path: Path) -> None:
    async with process("good", channel, tmp_path, watchdog=""):
        assert await next_notification(channel) == "READY=1"
        with pytest.raises(TimeoutError):
            await next_notification(channel, within=0.5)


async def test_blocked_loop_stops_watchdog_messages(channel: socket.socket, tmp_path: Path) -> None:
    async with process("blocking", channel, tmp_path):
        notification = await next_notification(channel)
        deadline = time.monotonic() + 20
        with contextlib.suppress(TimeoutError):
            while time.monotonic() < deadline:
                notification = await next_notification(channel, within=1.0)
        assert time.monotonic() < deadline, f"it still says {notification}"


async def test_failed_start_sends_no_ready(channel: socket.socket, tmp_path: Path) -> None:
    async with process("broken", channel, tmp_path, watchdog="600000000") as ended:
        assert await ended.wait() == 70
    with pytest.raises(BlockingIOError):
        channel.recv(100)


def test_notify_variables_are_removed_from_environment() -> None:
    environment = {"NOTIFY_SOCKET": "/run/x", "WATCHDOG_USEC": "60000000", "WATCHDOG_PID": "7", "PATH": "/bin"}
    assert service_manager(environment, pid=7).keepalive_interval == 30.0
    assert environment == {"PATH": "/bin"}


@pytest.mark.parametrize(
    "environment",
    [{}, {"WATCHDOG_USEC": "60000000", "WATCHDOG_PID": "8"}, {"WATCHDOG_USEC": "soon"}, {"WATCHDOG_USEC": ""}],
)
def test_foreign_or_invalid_watchdog_is_ignored(environment: dict[str, str]) -> None:
    assert service_manager(environment, pid=7).keepalive_interval == 0.0


@pytest.mark.parametrize("address", ["", "/nowhere/at/all", "@nobody", "/" + "x" * 200])
def test_unreachable_notify_socket_is_ignored(address: str) -> None:
    ServiceManager(address).notify("READY=1")


def test_abstract_socket_address(tmp_path: Path) -> None:
    name = f"beehive-{tmp_path.name}-{os.getpid()}"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as listening:
        listening.bind(f"\0{name}")
        ServiceManager(f"@{name}").notify("READY=1", "STATUS=up")
        assert listening.recv(100) == b"READY=1\nSTATUS=up"

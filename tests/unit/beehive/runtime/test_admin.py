"""Probes and metrics over real HTTP, including while the event loop is blocked."""

import asyncio
import urllib.error
import urllib.request
from collections.abc import AsyncIterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from beehive.environment import Environment
from beehive.errors import RuntimeFailedError
from beehive.runtime import admin as admin_module
from beehive.runtime.admin import Admin
from beehive.runtime.supervisor import Supervisor
from tests.support.core.messages import Do, pair


def fetch(port: int, path: str, host: str = "127.0.0.1") -> tuple[int, str]:
    try:
        with urllib.request.urlopen(f"http://{host}:{port}{path}", timeout=10) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        with error:
            return error.code, error.read().decode()


@pytest.fixture
async def harness() -> AsyncIterator[tuple[Supervisor, Admin]]:
    caller, _, bus = pair()
    supervisor = Supervisor(bus, Environment())
    supervisor.add("owner", lambda: pytest.fail("not started in this test"))
    await caller.send(Do(n=1))
    admin = Admin(supervisor, asyncio.get_running_loop(), "127.0.0.1", 0)
    yield supervisor, admin
    admin.close()


async def get(admin: Admin, path: str) -> tuple[int, str]:
    return await asyncio.to_thread(fetch, admin.port, path)


async def test_readyz_shows_wait_reasons(harness: tuple[Supervisor, Admin]) -> None:
    supervisor, admin = harness
    supervisor.runners[0].endpoint.waiting_for("the API server at https://127.0.0.1:1: connection refused")
    expected = "[-] owner waits for the API server at https://127.0.0.1:1: connection refused\nnot ready\n"
    assert await get(admin, "/readyz?verbose") == (503, expected)
    supervisor.runners[0].endpoint.ready()
    assert await get(admin, "/readyz") == (200, "ready\n")
    assert await get(admin, "/readyz?verbose") == (200, "[+] owner ready\nready\n")


async def test_metrics_include_inbox_statistics(harness: tuple[Supervisor, Admin]) -> None:
    status, text = await get(harness[1], "/metrics")
    assert status == 200
    assert 'beehive_inbox_depth{module="owner"} 1.0' in text.splitlines()
    assert 'beehive_messages_taken_total{module="owner"} 0.0' in text.splitlines()


async def test_verbose_readyz_shows_warnings(harness: tuple[Supervisor, Admin]) -> None:
    class Warned:
        warning = "cloudcore also writes the status of job north"

    harness[0].runners[0].module = Warned()  # type: ignore[assignment]
    harness[0].runners[0].endpoint.ready()
    status, text = await get(harness[1], "/readyz?verbose")
    expected = "[+] owner ready\n[!] owner cloudcore also writes the status of job north\nready\n"
    assert (status, text) == (200, expected)
    assert await get(harness[1], "/readyz") == (200, "ready\n")


async def test_livez_fails_while_loop_is_blocked(
    harness: tuple[Supervisor, Admin], monkeypatch: pytest.MonkeyPatch
) -> None:
    assert await get(harness[1], "/livez") == (200, "ok\n")
    monkeypatch.setattr(admin_module, "_LOOP_TIMEOUT", 0.1)
    with ThreadPoolExecutor() as pool:  # waiting for the result blocks the event loop
        asked = pool.submit(fetch, harness[1].port, "/livez")
        assert asked.result() == (503, "the event loop did not respond for 0.1 s\n")


async def test_unknown_path_lists_routes(harness: tuple[Supervisor, Admin]) -> None:
    expected = (
        "the paths are /livez, /readyz?verbose, /metrics and, for local clients, "
        "/trace, POST /trace?on|off, /story?id=N\n"
    )
    assert await get(harness[1], "/") == (404, expected)


@pytest.mark.parametrize(
    ("address", "shown", "asked"),
    [("::1", "[::1]", "[::1]"), ("::", "[::]", "[::1]"), ("0.0.0.0", "0.0.0.0", "127.0.0.1")],
)
async def test_listens_on_ipv4_and_ipv6(
    harness: tuple[Supervisor, Admin], address: str, shown: str, asked: str
) -> None:
    """A Pod in an IPv6-only cluster has no IPv4 address."""
    admin = Admin(harness[0], asyncio.get_running_loop(), address, 0)
    try:
        assert admin.address == f"{shown}:{admin.port}"
        assert await asyncio.to_thread(fetch, admin.port, "/livez", asked) == (200, "ok\n")
    finally:
        admin.close()


async def test_port_in_use_is_named(harness: tuple[Supervisor, Admin]) -> None:
    supervisor, admin = harness
    with pytest.raises(
        RuntimeFailedError, match=rf"Port {admin.port} on 127.0.0.1 is taken .* set runtime\.admin\.port"
    ):
        Admin(supervisor, asyncio.get_running_loop(), "127.0.0.1", admin.port)

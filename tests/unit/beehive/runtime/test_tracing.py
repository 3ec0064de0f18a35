"""Toggling and reading the trace over real HTTP, and the access control for those routes."""

import asyncio
import http.client
from collections.abc import AsyncIterator, Mapping
from concurrent.futures import ThreadPoolExecutor

import pytest

from beehive.environment import Environment
from beehive.module import Endpoint
from beehive.runtime import admin as admin_module
from beehive.runtime.admin import Admin, AdminRequest
from beehive.runtime.supervisor import Supervisor
from tests.support.core.messages import Do, Double, drain, pair


class House:
    def __init__(self, admin: Admin, caller: Endpoint, owner: Endpoint) -> None:
        self.admin, self.caller, self.owner = admin, caller, owner

    def fetch(self, method: str, path: str, headers: Mapping[str, str]) -> tuple[int, str]:
        connection = http.client.HTTPConnection("127.0.0.1", self.admin.port, timeout=10)
        try:
            connection.request(method, path, headers=headers)
            response = connection.getresponse()
            return response.status, response.read().decode()
        finally:
            connection.close()

    async def request(self, method: str, path: str, **headers: str) -> tuple[int, str]:
        return await asyncio.to_thread(self.fetch, method, path, headers)

    async def send(self, n: int) -> None:
        await self.caller.send(Do(n=n))


@pytest.fixture
async def harness() -> AsyncIterator[House]:
    caller, owner, bus = pair(capacity=64)
    admin = Admin(Supervisor(bus, Environment()), asyncio.get_running_loop(), "127.0.0.1", 0)
    taking = asyncio.create_task(drain(owner))
    yield House(admin, caller, owner)
    owner.inbox.close()
    await taking
    admin.close()


async def test_trace_can_be_toggled_and_stays_readable(harness: House) -> None:
    assert await harness.request("GET", "/trace") == (
        200,
        "tracing is off, and nothing was recorded; POST /trace?on starts it\n",
    )
    await harness.send(1)
    assert await harness.request("POST", "/trace?on") == (200, "tracing is on\n")
    await harness.send(2)
    assert await harness.request("POST", "/trace?off") == (200, "tracing is off\n")
    await harness.send(3)
    assert await harness.request("GET", "/trace") == (
        200,
        'tracing is off; the last messages:\n#1 caller -> owner  Do {"type":"talk.do","n":2}\n',
    )
    status, story = await harness.request("GET", "/story?id=1")
    assert (status, story) == (200, '#1 +0.000s caller -> owner  Do {"type":"talk.do","n":2}\n')


async def test_trace_includes_reply(harness: House) -> None:
    await harness.request("POST", "/trace?on")
    assert await harness.caller.ask(Double(n=21)) == 42
    _, story = await harness.request("GET", "/story?id=1")
    first, second = story.splitlines()
    assert first == '#1 +0.000s caller -> owner  Double {"type":"talk.double","n":21}'
    assert second.startswith("  = +0.0")
    assert second.endswith("s int 42")


async def test_enabling_twice_keeps_buffer(harness: House) -> None:
    await harness.request("POST", "/trace?on")
    await harness.send(1)
    await harness.request("POST", "/trace?on")
    _, text = await harness.request("GET", "/trace")
    assert "#1 caller" in text
    await harness.request("POST", "/trace?off")
    await harness.request("POST", "/trace?on")
    _, text = await harness.request("GET", "/trace")
    assert "#1 caller" not in text


@pytest.mark.parametrize(
    ("method", "path", "status"),
    [
        ("POST", "/trace", 400), ("POST", "/trace?maybe", 400), ("PUT", "/trace?on", 404), ("GET", "/trace?on", 200),
        ("GET", "/story?id=1", 404), ("POST", "/story?id=1", 404), ("POST", "/metrics", 404), ("POST", "/livez", 404),
    ],
)  # fmt: skip
async def test_other_requests_do_not_enable_tracing(harness: House, method: str, path: str, status: int) -> None:
    assert (await harness.request(method, path))[0] == status
    assert harness.caller._watch.tracer is None


@pytest.mark.parametrize("number", ["", "x", "-1", "1.5", "%D9%A1", "9" * 30, "1&id=2", "%31"])
async def test_invalid_message_id_is_rejected(harness: House, number: str) -> None:
    await harness.request("POST", "/trace?on")
    assert (await harness.request("GET", f"/story?id={number}"))[0] == 400
    assert await harness.request("GET", "/story?id=99999") == (200, "#99999 (no longer in the buffer)\n")


@pytest.mark.parametrize(
    ("header", "value"),
    [
        ("Host", "evil.example"), ("Host", "evil.example:10350"), ("Host", "10.0.0.7"), ("Host", ""),
        ("Host", "localhost.evil.example"), ("Host", "127.0.0.1.evil.example"), ("Host", "a@127.0.0.1"),
        ("Origin", "http://evil.example"), ("Origin", "null"), ("Origin", "http://127.0.0.1:10350"),
    ],
)  # fmt: skip
async def test_browser_origin_and_dns_rebinding_are_rejected(harness: House, header: str, value: str) -> None:
    for method, path in (("POST", "/trace?on"), ("GET", "/trace"), ("GET", "/story?id=1")):
        assert (await harness.request(method, path, **{header: value}))[0] == 403
    assert harness.caller._watch.tracer is None
    assert (await harness.request("GET", "/livez", **{header: value}))[0] == 200


def asked(remote: str, host: str) -> AdminRequest:
    return AdminRequest.from_wsgi(
        {"REQUEST_METHOD": "GET", "PATH_INFO": "/trace", "REMOTE_ADDR": remote, "HTTP_HOST": host}
    )


@pytest.mark.parametrize(
    ("remote", "host", "is_local"),
    [
        ("127.0.0.1", "127.0.0.1:10350", True), ("127.8.9.1", "localhost", True), ("::1", "[::1]:10350", True),
        ("::ffff:127.0.0.1", "localhost:1", True), ("10.1.2.3", "127.0.0.1", False),
        ("::ffff:10.1.2.3", "[::1]", False), ("fe80::1", "localhost", False), ("", "localhost", False),
        ("127.0.0.1", "[::1", False), ("127.0.0.1", "[127.0.0.1", False), ("127.0.0.1", "", False),
    ],
)  # fmt: skip
def test_local_request_detection(remote: str, host: str, is_local: bool) -> None:
    assert asked(remote, host).is_local is is_local


async def test_trace_routes_return_503_while_loop_is_blocked(harness: House, monkeypatch: pytest.MonkeyPatch) -> None:
    await harness.request("POST", "/trace?on")
    monkeypatch.setattr(admin_module, "_LOOP_TIMEOUT", 0.1)
    with ThreadPoolExecutor() as pool:  # waiting for the results blocks the event loop
        asking = [pool.submit(harness.fetch, *asked, {}) for asked in (("GET", "/trace"), ("GET", "/story?id=1"))]
        assert [one.result() for one in asking] == [(503, "the event loop did not respond for 0.1 s\n")] * 2

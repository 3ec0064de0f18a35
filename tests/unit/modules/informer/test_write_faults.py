"""Writes through a fault-injecting proxy."""

import asyncio
from pathlib import Path

import pytest
from aiohttp import web

from beehive.api.crd.upgrade_job_crd import crd
from beehive.config import Duration
from beehive.environment import Environment
from beehive.messages.kubernetes import (
    Conflict,
    GetSecret,
    LeadershipChanged,
    ListNodes,
    NotFound,
    Patched,
    PutSecret,
    RecordEvent,
    Rejected,
    Unreachable,
)
from beehive_demo.apiserver.server import Config as ServerConfig
from beehive_demo.apiserver.server import Server
from modules.informer import Config
from modules.informer.config import Lease
from modules.informer.module import Informer
from tests.support.contracts.api_fixture import NODES, ApiFixture
from tests.support.contracts.faults import Act, Proxy, answers, breaks, calls, hangs, refuses
from tests.support.contracts.informer import leading
from tests.support.fakes.peers import alone
from tests.support.informer.helpers import cordon
from tests.support.tools.waiting import until

SLOW = Lease(duration=Duration(15), renew_deadline=Duration(10), retry_period=Duration(0.2))


@pytest.mark.parametrize(
    ("act", "kind", "message"),
    [
        (refuses(500, "InternalError", "etcd is full"), Unreachable, "etcd is full"),
        (refuses(503, "ServiceUnavailable", "starting"), Unreachable, "starting"),
        (refuses(504, "Timeout", "slow"), Unreachable, "slow"),
        (refuses(401, "Unauthorized", "who are you"), Unreachable, "who are you"),
        (refuses(429, "TooManyRequests", "later", retry_after="30"), Unreachable, "later"),
        (answers(302, "", location="http://127.0.0.1:1/"), Unreachable, "302"),
        (refuses(403, "Forbidden", "not yours"), Rejected, "not yours"),
        (refuses(400, "BadRequest", "nonsense"), Rejected, "nonsense"),
        (refuses(413, "RequestEntityTooLarge", "too much"), Rejected, "too much"),
        (answers(200, "written, they say"), Unreachable, "cannot be decoded"),
        (breaks, Unreachable, "closed unexpectedly"),
        (hangs, Unreachable, "the request timed out"),
    ],
    ids=["500", "503", "504", "401", "429", "302", "403", "400", "413", "no object", "breaks", "hangs"],
)
async def test_write_result_by_fault(
    kube: ApiFixture, proxy: Proxy, act: Act, kind: type[Unreachable | Rejected], message: str
) -> None:
    node = await kube.node()
    async with leading(kube, request_timeout=Duration(1)) as peers:
        proxy.fail(calls("PATCH", NODES), act)
        answer = await peers.ask(cordon(node))
        assert isinstance(answer, kind), answer
        assert message in answer.reason
        proxy.heal()
        again = await peers.ask(cordon(node))
        assert isinstance(again, Patched)


async def test_retry_after_delay_is_excluded_from_latency(kube: ApiFixture, proxy: Proxy) -> None:
    node = await kube.node()
    async with leading(kube) as peers:
        proxy.fail(calls("PATCH", NODES), refuses(429, "TooManyRequests", "later", retry_after="1"), times=2)
        begun = asyncio.get_running_loop().time()
        answer = await peers.ask(cordon(node))
        took = asyncio.get_running_loop().time() - begun
    assert isinstance(answer, Patched)
    assert 0 < answer.took < took - 1.9, "the two delays of one second do not count"


async def test_429_is_retried_after_requested_delay(kube: ApiFixture, proxy: Proxy) -> None:
    node = await kube.node()
    clock = asyncio.get_running_loop().time
    async with leading(kube, request_timeout=Duration(6), lease=SLOW) as peers:
        fault = proxy.fail(calls("PATCH", NODES), refuses(429, "TooManyRequests", retry_after="1"), times=2)
        began = clock()
        answer = await peers.ask(cordon(node))
        assert isinstance(answer, Patched)
        assert fault.hits == 2
        assert clock() - began >= 2


async def test_conflict_with_failed_reread_is_unavailable(kube: ApiFixture, proxy: Proxy) -> None:
    node = await kube.node()
    async with leading(kube) as peers:
        await kube.label(node["metadata"]["name"], "changed")
        proxy.fail(calls("GET", f"{NODES}/"), refuses(500, "InternalError", "etcd is away"))
        answer = await peers.ask(cordon(node))
        assert answer == Unreachable("etcd is away")


async def test_conflict_retries_are_limited(kube: ApiFixture, proxy: Proxy) -> None:
    node = await kube.node()
    async with leading(kube) as peers:
        fault = proxy.fail(calls("PATCH", NODES), refuses(409, "Conflict"))
        answer = await peers.ask(cordon(node))
        assert isinstance(answer, Conflict)
        assert fault.hits <= 3


async def test_timeout_grows_after_slow_write(kube: ApiFixture, proxy: Proxy) -> None:
    """The server abandons a write when the client times out, so a fixed timeout could block a large job forever."""
    node = await kube.node()
    async with leading(kube, request_timeout=Duration(1), lease=SLOW) as peers:

        async def slowly(request: web.Request) -> web.StreamResponse:
            await asyncio.sleep(1.5)
            gone = request.transport is None or request.transport.is_closing()
            return web.Response(status=504) if gone else await proxy.forward(request)

        proxy.fail(calls("PATCH", NODES), slowly)
        first = await peers.ask(cordon(node))
        assert isinstance(first, Unreachable)
        assert "the request timed out" in first.reason
        second = await peers.ask(cordon(node))
        assert isinstance(second, Patched)


async def test_slow_write_does_not_block_others(kube: ApiFixture, proxy: Proxy) -> None:
    slow, quick = await kube.node(), await kube.node()
    path = f"{NODES}/{slow['metadata']['name']}"
    async with leading(kube, request_timeout=Duration(5), lease=SLOW) as peers:
        gate = asyncio.Event()

        async def later(request: web.Request) -> web.StreamResponse:
            await gate.wait()
            return await proxy.forward(request)

        proxy.fail(calls("PATCH", path), later)
        waiting = asyncio.ensure_future(peers.ask(cordon(slow)))
        await until(lambda: proxy.count(f"PATCH {path}"), "the slow write is on its way")
        answer = await peers.ask(cordon(quick))
        assert isinstance(answer, Patched)
        assert len((await peers.ask(ListNodes())).items) == 2
        assert not waiting.done()
        gate.set()
        assert isinstance(await waiting, Patched)


async def test_cancelled_write_is_not_sent(kube: ApiFixture, proxy: Proxy) -> None:
    first, second = await kube.node(), await kube.node()
    async with leading(kube, max_concurrent_writes=1, request_timeout=Duration(5), lease=SLOW) as peers:
        gate = asyncio.Event()

        async def later(request: web.Request) -> web.StreamResponse:
            await gate.wait()
            return await proxy.forward(request)

        proxy.fail(calls("PATCH", NODES), later, times=1)
        one = asyncio.ensure_future(peers.ask(cordon(first)))
        await until(lambda: proxy.count("PATCH"), "the first write is on its way")
        taken = peers.module.inbox.taken
        two = asyncio.ensure_future(peers.ask(cordon(second)))
        await until(lambda: peers.module.inbox.taken > taken, "the second request was taken")
        two.cancel()
        gate.set()
        assert isinstance(await one, Patched)
        third = await peers.ask(cordon(await kube.node()))
        assert isinstance(third, Patched)
        assert not (await kube.get(f"{NODES}/{second['metadata']['name']}"))["spec"].get("unschedulable")
        assert proxy.count("PATCH") == 2


async def test_shutdown_finishes_in_flight_writes(kube: ApiFixture, proxy: Proxy) -> None:
    node = await kube.node()
    gate = asyncio.Event()

    async def later(request: web.Request) -> web.StreamResponse:
        await gate.wait()
        return await proxy.forward(request)

    async with leading(kube, request_timeout=Duration(5)) as peers:
        proxy.fail(calls("PATCH", NODES), later)
        asked = asyncio.ensure_future(peers.ask(cordon(node)))
        await until(lambda: proxy.count("PATCH"), "the write is on its way")
        peers.module.inbox.close()
        await asyncio.sleep(0.1)
        gate.set()
        assert isinstance(await asked, Patched)


async def test_rejected_token_is_reloaded(tmp_path: Path) -> None:
    token = tmp_path / "token"
    settings = ServerConfig(crds=[crd()], namespaces=["kubeedge"], token="right")
    async with Server(settings) as server:
        reach = Config(server=server.address, token_file=str(token))
        async with ApiFixture(reach) as kube, alone(kube.informer(), ready=False) as peers:
            await until(lambda: "no such file" in peers.module.waits_for, "it misses the token file")
            token.write_text("wrong\n")
            await until(lambda: "nauthorized" in peers.module.waits_for, "the token is refused")
            token.write_text("right\n")
            await asyncio.wait_for(peers.module.is_ready.wait(), 20)
            secret = await peers.ask(GetSecret(name="none"))
            assert not isinstance(secret, Unreachable)


async def test_missing_namespace_is_reported(server: Server, proxy: Proxy) -> None:
    async with (
        ApiFixture(Config(server=server.address, namespace="nowhere")) as kube,
        alone(kube.informer()) as peers,
    ):
        advice = "kubectl create namespace nowhere"
        await until(lambda: advice in peers.module.waits_for, "the advice about the Lease")
        answer = await peers.ask(PutSecret(name="a", data={}, resource_version=""))
        assert isinstance(answer, Unreachable)
        assert advice in answer.reason
        await kube.make("/api/v1/namespaces", {"metadata": {"name": "nowhere"}})
        await until(lambda: not peers.module.waits_for, "all is well")


# ---- Events --------------------------------------------------------------------------------------------------------


async def test_event_flood_does_not_block_writes(kube: ApiFixture, proxy: Proxy) -> None:
    node = await kube.node()
    name, uid = node["metadata"]["name"], node["metadata"]["uid"]
    async with leading(kube, lease=SLOW) as peers:
        proxy.fail(calls("POST", "/events"), hangs)
        for number in range(4000):
            event = RecordEvent(kind="Node", name=name, uid=f"{uid}{number}", reason="Started", note="x")
            await peers.send(event)
        answer = await peers.ask(cordon(node))
        assert isinstance(answer, Patched)
        assert proxy.count("/events") <= 16, "one batch"


async def test_failed_event_is_retried(kube: ApiFixture, proxy: Proxy) -> None:
    node = await kube.node()
    async with alone(kube.informer()) as peers:
        proxy.fail(calls("POST", "/events"), breaks, times=1)
        await peers.send(
            RecordEvent(
                kind="Node", name=node["metadata"]["name"], uid=node["metadata"]["uid"], reason="Started", note="x"
            )
        )

        async def there() -> bool:
            return bool((await kube.get("/api/v1/namespaces/default/events"))["items"])

        await until(there, "the Event")


# ---- failure -------------------------------------------------------------------------------------------------------


async def test_task_exception_fails_module_unwrapped(kube: ApiFixture) -> None:
    def broken() -> float:
        raise ZeroDivisionError("chance is out of order")

    environment = Environment(random=broken)
    with pytest.raises(ExceptionGroup) as failed:
        async with alone(Informer(kube.config(), environment), ready=False) as peers:
            await asyncio.wait_for(peers.receive(LeadershipChanged), 20)
    assert failed.group_contains(ZeroDivisionError, match="chance is out of order", depth=1)


async def test_patch_of_deleted_object_returns_missing(kube: ApiFixture, proxy: Proxy) -> None:
    node = await kube.node()
    await kube.delete(f"{NODES}/{node['metadata']['name']}")
    async with leading(kube) as peers:
        assert await peers.ask(cordon(node)) == NotFound()

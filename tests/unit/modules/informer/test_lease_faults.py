"""Leader election with failing API calls and with outside changes to the Lease."""

import asyncio

import msgspec
from aiohttp import web

from beehive.config import Duration
from beehive.message import Draining
from beehive.messages.kubernetes import (
    LeadershipChanged,
    Patched,
    PatchNode,
    Unreachable,
)
from tests.support.contracts.api_fixture import NODES, ApiFixture, Object
from tests.support.contracts.faults import Proxy, calls, hangs
from tests.support.contracts.informer import guards, leading, op
from tests.support.fakes.peers import alone
from tests.support.tools.waiting import until

CORDON = (op("add", "/spec/unschedulable", True),)


def cordon(node: Object) -> PatchNode:
    return PatchNode(**guards(node), operations=CORDON)


async def test_leader_stops_without_renewal_and_recovers(kube: ApiFixture, proxy: Proxy) -> None:
    node = await kube.node()
    clock = asyncio.get_running_loop().time
    async with leading(kube) as peers:
        proxy.fail(lambda request: "/leases" in request.path, hangs)
        hung = clock()
        await until(lambda: peers.all_of(LeadershipChanged)[-1].until == 0.0, "the loss is told")
        granted = [one.until for one in peers.all_of(LeadershipChanged)][-2]
        assert granted < hung + 3.0, "before another process could acquire the Lease"
        assert clock() >= granted
        before = proxy.count("PATCH")
        assert await peers.ask(cordon(node)) == Unreachable("this process is not the leader")
        assert proxy.count("PATCH") == before
        proxy.heal()
        await until(lambda: peers.all_of(LeadershipChanged)[-1].until > clock(), "it leads again")
        answer = await peers.ask(cordon(node))
        assert isinstance(answer, Patched)


async def test_in_flight_write_is_abandoned_when_leadership_ends(kube: ApiFixture, proxy: Proxy) -> None:
    node = await kube.node()
    async with leading(kube, request_timeout=Duration(60)) as peers:
        proxy.fail(lambda request: request.method in {"PATCH", "PUT"}, hangs)
        answer = await peers.ask(cordon(node), timeout=30)
        assert isinstance(answer, Unreachable)


async def test_slow_write_survives_lease_renewal(kube: ApiFixture, proxy: Proxy) -> None:
    node = await kube.node()

    async def slowly(request: web.Request) -> web.StreamResponse:
        await asyncio.sleep(float(kube.config().lease.duration) + 1)
        return await proxy.forward(request)

    async with leading(kube, request_timeout=Duration(60)) as peers:
        proxy.fail(calls("PATCH", NODES), slowly)
        answer = await peers.ask(cordon(node), timeout=30)
        assert isinstance(answer, Patched)


async def test_draining_process_does_not_acquire_lease(kube: ApiFixture, proxy: Proxy) -> None:
    lease = kube.config().lease
    path = f"/apis/coordination.k8s.io/v1/namespaces/{kube.namespace}/leases"
    held = {"holderIdentity": "somebody", "leaseDurationSeconds": 3600}
    await kube.make(path, {"metadata": {"name": lease.name}, "spec": held})
    async with alone(kube.informer(lease=lease)) as peers:
        peers.publish(Draining())
        await kube.merge(f"{path}/{lease.name}", {"spec": {"holderIdentity": ""}})
        looked = proxy.count("/leases/")
        await until(lambda: proxy.count("/leases/") > looked + 3, "it looked again")
        assert not peers.all_of(LeadershipChanged)
    assert (await kube.get(f"{path}/{lease.name}"))["spec"]["holderIdentity"] == ""


async def test_shutdown_finishes_write_before_releasing_lease(kube: ApiFixture, proxy: Proxy) -> None:
    node = await kube.node()
    lease = kube.config().lease
    path = f"/apis/coordination.k8s.io/v1/namespaces/{kube.namespace}/leases/{lease.name}"
    holders: list[str] = []

    async def slowly(request: web.Request) -> web.StreamResponse:
        await asyncio.sleep(1)
        holders.append((await kube.get(path))["spec"].get("holderIdentity", ""))
        return await proxy.forward(request)

    async with leading(kube, lease=lease) as peers:
        proxy.fail(calls("PATCH", NODES), slowly)
        asked = asyncio.create_task(peers.ask(cordon(node)))
        await until(lambda: proxy.count("PATCH"), "the write is under way")
    assert isinstance(await asked, Patched), "who asked hears that it stands"
    assert len(holders) == 1
    assert holders[0], "not before nobody writes any more"
    assert (await kube.get(path))["spec"]["holderIdentity"] == ""


async def test_deleted_lease_is_recreated(kube: ApiFixture, proxy: Proxy) -> None:
    lease = kube.config().lease
    path = f"/apis/coordination.k8s.io/v1/namespaces/{kube.namespace}/leases/{lease.name}"
    async with leading(kube, lease=lease) as peers:
        await kube.delete(path)
        renewals = len(peers.all_of(LeadershipChanged))
        await until(lambda: len(peers.all_of(LeadershipChanged)) > renewals + 1, "it is renewed again")
        assert (await kube.get(path))["spec"]["holderIdentity"]
        assert 0.0 not in [one.until for one in peers.all_of(LeadershipChanged)]


async def test_stolen_lease_ends_leadership(kube: ApiFixture, proxy: Proxy) -> None:
    lease = kube.config().lease
    path = f"/apis/coordination.k8s.io/v1/namespaces/{kube.namespace}/leases/{lease.name}"
    async with leading(kube, lease=lease) as peers:
        await kube.merge(path, {"spec": {"holderIdentity": "thief", "leaseDurationSeconds": 3600}})
        await until(lambda: peers.all_of(LeadershipChanged)[-1].until == 0.0, "the loss is told")
    assert (await kube.get(path))["spec"]["holderIdentity"] == "thief"


async def test_new_term_waits_for_previous_expiry(kube: ApiFixture, proxy: Proxy) -> None:
    lease = kube.config().lease
    path = f"/apis/coordination.k8s.io/v1/namespaces/{kube.namespace}/leases/{lease.name}"
    clock = asyncio.get_running_loop().time
    async with leading(kube, lease=msgspec.structs.replace(lease, renew_deadline=Duration(1.4))) as peers:
        await kube.merge(path, {"spec": {"holderIdentity": "thief"}})
        await until(lambda: peers.all_of(LeadershipChanged)[-1].until == 0.0, "the loss is told")
        former = peers.all_of(LeadershipChanged)[-2].until
        await kube.merge(path, {"spec": {"holderIdentity": ""}})
        await until(lambda: peers.all_of(LeadershipChanged)[-1].until > 0.0, "it leads again")
        assert clock() >= former


async def test_disabled_election_leads_without_lease(kube: ApiFixture, proxy: Proxy) -> None:
    node = await kube.node()
    async with leading(kube, leader_election=False) as peers:
        answer = await peers.ask(cordon(node))
        assert isinstance(answer, Patched)
    assert proxy.count("/leases") == 0

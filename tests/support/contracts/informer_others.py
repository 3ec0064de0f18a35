"""The second part of the informer's contract: Secrets, single objects, Events and leadership."""

import asyncio
from contextlib import AsyncExitStack
from typing import Any

from beehive.api.nodes.node import NodeCondition
from beehive.config import Duration
from beehive.message import Request
from beehive.messages.kubernetes import (
    Conflict,
    DeleteJob,
    GetConfigMap,
    GetSecret,
    LeadershipChanged,
    NotFound,
    Patched,
    PatchJob,
    PatchJobStatus,
    PatchNode,
    PatchNodeCondition,
    PatchObject,
    PutSecret,
    RecordEvent,
    Rejected,
    Secret,
    SecretChanged,
    SwapTurn,
    Unreachable,
    WriteResult,
)
from tests.support.contracts.api_fixture import ApiFixture, Object, fresh
from tests.support.contracts.informer import INIT, guards, leading, op, receive
from tests.support.fakes.peers import alone
from tests.support.tools.waiting import until


class InformerOthersContract:
    """Tests that need the same fixture `kube` as `InformerContract`."""

    # ---- other writes ------------------------------------------------------------------------------------------

    async def test_secrets_are_compared_and_swapped(self, kube: ApiFixture) -> None:
        name = "beehive-hub"  # named in the RBAC rules
        path = f"/api/v1/namespaces/{kube.namespace}/secrets/{name}"
        await kube.client.delete(path)
        async with alone(kube.informer()) as peers:
            assert await peers.ask(GetSecret(name=name)) == Secret({}, "")
            first = PutSecret(name=name, data={"ca.key": b"\x00\xff"}, resource_version="")
            assert await peers.ask(first) == Patched()
            assert await peers.ask(first) == Conflict()
            await kube.merge(path, {"metadata": {"labels": {"kept": "yes"}}})
            read = await peers.ask(GetSecret(name=name))
            assert isinstance(read, Secret)
            assert read.data == {"ca.key": b"\x00\xff"}
            second = PutSecret(name=name, data={"token": b"2"}, resource_version=read.resource_version)
            assert await peers.ask(second) == Patched()
            assert await peers.ask(second) == Conflict()
            stands = await kube.get(path)
            assert stands["data"] == {"token": "Mg=="}
            assert stands["metadata"]["labels"] == {"kept": "yes"}
            await kube.delete(path)
            assert await peers.ask(second) == NotFound()

    async def test_secret_change_is_published_by_name_only(self, kube: ApiFixture) -> None:
        name = "beehive-tokens"
        path = f"/api/v1/namespaces/{kube.namespace}/secrets"
        await kube.client.delete(f"{path}/{name}")
        async with alone(kube.informer()) as peers:
            await kube.make(path, {"metadata": {"name": fresh("unwatched")}})
            await kube.make(path, {"metadata": {"name": name}, "data": {"a": "MQ=="}})
            await receive(peers, SecretChanged, lambda message: message.name == name)
            await kube.merge(f"{path}/{name}", {"metadata": {"labels": {"no": "news"}}})
            await kube.merge(f"{path}/{name}", {"data": {"a": "Mg=="}})
            await receive(peers, SecretChanged, lambda message: message.name == name)
            await kube.delete(f"{path}/{name}")
            await receive(peers, SecretChanged, lambda message: message.name == name)
            assert [message.name for message in peers.all_of(SecretChanged)] == [name] * 3

    async def test_single_objects_are_merge_patched_and_read(self, kube: ApiFixture) -> None:
        path, name = f"/api/v1/namespaces/{kube.namespace}/configmaps", "beehive-etcd"  # named in the RBAC rules
        await kube.client.delete(f"{path}/{name}")
        async with alone(kube.informer()) as peers:
            change = {"data": {"a": None, "c": "3"}}
            here = PatchObject(path=f"{path}/{name}", patch=change)
            read = GetConfigMap(namespace=kube.namespace, name=name)
            assert (await peers.ask(here), await peers.ask(read)) == (NotFound(), {})
            await kube.make(path, {"metadata": {"name": name}, "data": {"a": "1", "b": "2"}})
            assert await peers.ask(here) == Patched()
            assert (await kube.get(f"{path}/{name}"))["data"] == await peers.ask(read) == {"b": "2", "c": "3"}
            elsewhere = PatchObject(path=f"{path}/../secrets/{name}", patch=change)
            refused = await peers.ask(elsewhere)
            assert isinstance(refused, Rejected)

    async def test_only_one_of_several_takes_the_turn(self, kube: ApiFixture) -> None:
        path = f"/api/v1/namespaces/{kube.namespace}/configmaps"
        await kube.client.delete(f"{path}/beehive-etcd")
        async with alone(kube.informer()) as peers:
            assert isinstance(await peers.ask(SwapTurn(old="", new="")), Unreachable)
            await kube.make(path, {"metadata": {"name": "beehive-etcd"}})

            (winner,) = set(await asyncio.gather(*(peers.ask(SwapTurn(old="", new=name)) for name in "abcd")))

            assert (await kube.get(f"{path}/beehive-etcd"))["data"] == {"turn.json": winner}
            assert await peers.ask(SwapTurn(old=str(winner), new="")) == ""
            assert not (await kube.get(f"{path}/beehive-etcd")).get("data")

    async def test_events_are_written_once_and_counted(self, kube: ApiFixture) -> None:
        node = await kube.node()
        name, uid = node["metadata"]["name"], node["metadata"]["uid"]
        event = RecordEvent(kind="Node", name=name, uid=uid, reason="UpgradeStarted", note="upgrading to v1.23.0")

        async def events() -> list[Object]:
            items: list[Object] = (await kube.get("/api/v1/namespaces/default/events"))["items"]
            return [one for one in items if one["involvedObject"]["name"] == name]

        async def count(reason: str) -> list[int]:
            return [one["count"] for one in await events() if one["reason"] == reason]

        async with alone(kube.informer()) as peers:
            await peers.send(event)
            await until(events, "the Event")
            await peers.send(event)
            await peers.send(event)
            await peers.send(
                RecordEvent(kind="Node", name=name, uid=uid, warning=True, reason="UpgradeFailed", note="ö" * 2000)
            )

            async def both() -> bool:
                return await count("UpgradeStarted") == [3] and await count("UpgradeFailed") == [1]

            await until(both, "one Event counted three times beside another")
        kinds = {one["reason"]: one for one in await events()}
        assert kinds["UpgradeFailed"]["type"] == "Warning"
        assert len(kinds["UpgradeFailed"]["message"].encode()) <= 1024
        assert kinds["UpgradeStarted"]["involvedObject"]["uid"] == uid

    # ---- leadership --------------------------------------------------------------------------------------------

    async def test_standby_writes_only_secrets(self, kube: ApiFixture) -> None:
        job, node, config = await kube.job(), await kube.node(), kube.config()
        path = f"/apis/coordination.k8s.io/v1/namespaces/{kube.namespace}/leases"
        spec = {"holderIdentity": "somebody", "leaseDurationSeconds": 3600}
        await kube.make(path, {"metadata": {"name": config.lease.name}, "spec": spec})
        async with alone(kube.informer(lease=config.lease)) as peers:
            condition = NodeCondition(type="EtcdIsVoter", status="True")
            asked: tuple[Request[WriteResult], ...] = (
                PatchJobStatus(**guards(job), operations=INIT),
                PatchJob(**guards(job), operations=(op("add", "/metadata/finalizers", ["a/b"]),)),
                DeleteJob(**guards(job)),
                PatchNode(**guards(node), operations=(op("add", "/spec/unschedulable", True),)),
                PatchNodeCondition(name=node["metadata"]["name"], condition=condition),
            )
            for request in asked:
                assert await peers.ask(request) == Unreachable("this process is not the leader")
            put = PutSecret(name=fresh("secret"), data={}, resource_version="")
            assert await peers.ask(put) == Patched()
            assert not peers.all_of(LeadershipChanged)
        assert (await kube.get(f"{path}/{config.lease.name}"))["spec"]["holderIdentity"] == "somebody"

    async def test_lease_is_handed_over_at_shutdown(self, kube: ApiFixture) -> None:
        lease = kube.config().lease
        path = f"/apis/coordination.k8s.io/v1/namespaces/{kube.namespace}/leases/{lease.name}"
        first, second = (_named(lease, name) for name in ("first", "second"))
        clock = asyncio.get_running_loop().time
        async with AsyncExitStack() as followers:
            async with leading(kube, lease=first) as leader:
                follower = await followers.enter_async_context(alone(kube.informer(lease=second)))
                spec = (await kube.get(path))["spec"]
                assert (spec["holderIdentity"], spec["leaseDurationSeconds"]) == ("first", 120)
                assert len(spec["renewTime"]) == len("2026-01-01T00:00:00.000000Z")
                grants = [await leader.receive(LeadershipChanged) for _ in range(3)]
                assert [one.until for one in grants] == sorted(one.until for one in grants)
                assert not follower.all_of(LeadershipChanged)
            assert leader.all_of(LeadershipChanged)[-1].until == 0.0
            assert (await follower.receive(LeadershipChanged)).until > clock()
            spec = (await kube.get(path))["spec"]
            assert (spec["holderIdentity"], spec["leaseTransitions"]) == ("second", 1)
        assert (await kube.get(path))["spec"]["holderIdentity"] == ""


def _named(lease: Any, identity: str) -> Any:
    return type(lease)(
        name=lease.name,
        identity=identity,
        duration=Duration(120),  # No stall ends it, and no test waits that long, so only a release hands it over.
        renew_deadline=Duration(90),
        retry_period=lease.retry_period,
    )

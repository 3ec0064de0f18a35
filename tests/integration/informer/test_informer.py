"""The informer on a real kube-apiserver, as a ServiceAccount with only the shipped RBAC rules."""

import asyncio
import json
import resource
import time
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import msgspec
import pytest

from beehive.config import Duration
from beehive.messages.kubernetes import (
    JobChanged,
    LeadershipChanged,
    ListJobs,
    ListNodes,
    NodeChanged,
    NodeGone,
    Patched,
    PatchJobStatus,
    PatchNode,
)
from modules.informer import Config
from tests.support.contracts.api_fixture import EDGE, NODES, ApiFixture
from tests.support.contracts.faults import Proxy, hangs, watches
from tests.support.contracts.informer import INIT, InformerContract, guards, job_of, leading, op, receive
from tests.support.contracts.informer_others import InformerOthersContract
from tests.support.fakes.peers import alone
from tests.support.informer.account import ACCOUNT, NAMESPACE, RBAC, install, reached
from tests.support.servers.apiserver import ApiServer
from tests.support.tools.waiting import until


@pytest.fixture(scope="module")
def reach(apiserver: ApiServer, tmp_path_factory: pytest.TempPathFactory) -> tuple[Config, Config]:
    return reached(apiserver, tmp_path_factory.mktemp("reach"))


@pytest.fixture
async def kube(reach: tuple[Config, Config], apiserver: ApiServer) -> AsyncIterator[ApiFixture]:
    admin, account = reach
    async with ApiFixture(admin, account) as opened:
        yield opened
        await _clear(opened)


async def _clear(kube: ApiFixture) -> None:
    for path in (NODES, "/apis/operations.kubeedge.io/v1alpha2/nodeupgradejobs"):
        await kube.ok(kube.client.delete(path))


@pytest.fixture
def own_reach(own_apiserver: ApiServer, tmp_path: Path) -> tuple[Config, Config]:
    return reached(own_apiserver, tmp_path)


@pytest.fixture
async def own_place(own_reach: tuple[Config, Config]) -> AsyncIterator[ApiFixture]:
    async with ApiFixture(*own_reach) as opened:
        yield opened


class TestOnKubeApiserver(InformerContract, InformerOthersContract):
    """The same tests as on the embedded server, under RBAC."""


async def test_connects_with_kubeconfig(kube: ApiFixture, apiserver: ApiServer) -> None:
    job = await kube.job()
    kubeconfig = Config(kubeconfig=str(apiserver.kubeconfig), namespace=NAMESPACE)
    async with alone(ApiFixture(kubeconfig).informer()) as peers:
        assert job["metadata"]["uid"] in {one.metadata.uid for one in (await peers.ask(ListJobs())).items}


async def test_reports_missing_permissions_and_waits(
    own_apiserver: ApiServer, own_place: ApiFixture, own_reach: tuple[Config, Config]
) -> None:
    own_apiserver.kubectl("delete", "clusterrolebinding", ACCOUNT)
    async with alone(own_place.informer(), ready=False) as peers:
        await until(lambda: "permission to list Nodes" in peers.module.waits_for, "the missing right is named")
        assert "configs/rbac.yaml" in peers.module.waits_for
        assert not peers.module.is_ready.is_set()
        own_apiserver.kubectl("apply", "-f", str(RBAC))
        await until(peers.module.is_ready.is_set, "ready after the rights were given", 30)


@pytest.mark.exhaustive
async def test_waits_until_crd_is_installed(own_apiserver: ApiServer, tmp_path: Path) -> None:
    admin, account = reached(own_apiserver, tmp_path, definition=False)
    async with ApiFixture(admin, account) as kube, alone(kube.informer(), ready=False) as peers:
        await until(lambda: "kubectl apply -f configs/crd" in peers.module.waits_for, "it says what to install")
        assert not peers.module.is_ready.is_set()
        install(own_apiserver)
        await until(peers.module.is_ready.is_set, "ready after the installation", 30)
        job = await kube.job()
        await receive(peers, JobChanged, lambda event: event.job.metadata.uid == job["metadata"]["uid"])


@pytest.mark.exhaustive
async def test_server_restart_during_watch_loses_nothing(own_apiserver: ApiServer, own_place: ApiFixture) -> None:
    node, job = await own_place.node(), await own_place.job()
    async with leading(own_place) as peers:
        await asyncio.to_thread(own_apiserver.process.stop, 2)
        await until(lambda: "connection refused" in peers.module.waits_for, "it says that the server is away")
        away = await peers.ask(PatchJobStatus(**guards(job), operations=INIT), timeout=20)
        assert not isinstance(away, Patched)
        await until(lambda: peers.all_of(LeadershipChanged)[-1].until == 0.0, "it is no longer the leader")
        await asyncio.to_thread(own_apiserver.start)
        await own_place.label(node["metadata"]["name"], "after")
        await receive(peers, NodeChanged, lambda event: (event.node.metadata.labels or {}).get("step") == "after")
        await until(lambda: not peers.module.waits_for, "it is ready again")
        await until(lambda: peers.all_of(LeadershipChanged)[-1].until > 0.0, "it leads again")
        answer = await peers.ask(PatchJobStatus(**guards(job), operations=INIT))
        assert job_of(answer).status.phase == "Init"


@pytest.mark.exhaustive
async def test_relists_after_compaction(
    own_apiserver: ApiServer, own_place: ApiFixture, own_reach: tuple[Config, Config]
) -> None:
    """Changes made while the informer is disconnected are compacted. After the 410 it relists and publishes them
    all.
    """
    kept, doomed = await own_place.node(), await own_place.node()
    async with Proxy(own_apiserver.url, own_apiserver.tls()) as proxy:
        config = msgspec.structs.replace(own_reach[1], server=proxy.address, ca_file="")
        async with alone(ApiFixture(config).informer(watch_timeout=Duration(20))) as peers:
            hanging = proxy.fail(watches("/nodes"), hangs)
            proxy.cut()
            await until(lambda: hanging.hits > 0, "it is cut off")
            asked = next(one for one in reversed(proxy.seen) if "/nodes?watch" in one)
            await own_place.delete(f"{NODES}/{doomed['metadata']['name']}")
            await own_place.label(kept["metadata"]["name"], "changed")
            await asyncio.to_thread(own_apiserver.forget_history)
            new = await own_place.node()
            proxy.heal()
            start = len(proxy.seen)
            proxy.cut()
            await receive(peers, NodeGone, lambda event: event.uid == doomed["metadata"]["uid"])
            await until(lambda: len(peers.all_of(NodeChanged)) == 4, "the changed and the new one are told")
            latest_nodes = {event.node.metadata.name: event.node for event in peers.all_of(NodeChanged)}
            assert (latest_nodes[kept["metadata"]["name"]].metadata.labels or {}).get("step") == "changed"
            assert latest_nodes[new["metadata"]["name"]].metadata.uid == new["metadata"]["uid"]
            version = asked.partition("resourceVersion=")[2].partition("&")[0]
            nodes = [one for one in proxy.seen[start:] if "/nodes" in one]
            assert f"resourceVersion={version}&" in nodes[0], "the version is not given up before the server says so"
            assert nodes[1].startswith("GET /api/v1/nodes?limit=")


@pytest.mark.exhaustive
async def test_disconnected_leader_stops_before_another_leads(
    kube: ApiFixture, reach: tuple[Config, Config], apiserver: ApiServer
) -> None:
    """Both informers report their leases on the same clock. The first lease ends before the second begins."""
    lease = kube.config().lease
    first, second = (msgspec.structs.replace(lease, identity=name) for name in ("first", "second"))
    clock = asyncio.get_running_loop().time
    async with Proxy(apiserver.url, apiserver.tls()) as proxy:
        there = msgspec.structs.replace(reach[1], server=proxy.address, ca_file="")
        async with leading(ApiFixture(there), lease=first) as leader, alone(kube.informer(lease=second)) as follower:
            await leader.receive(LeadershipChanged)
            proxy.fail(lambda _: True, hangs)
            proxy.cut()
            taken = await follower.receive(LeadershipChanged)
            now = clock()
            grants = [one.until for one in leader.all_of(LeadershipChanged)]
            assert grants[-1] == 0.0, "the loss is told before"
            assert grants[-2] < taken.until - lease.renew_deadline, "it ends before the other's begins"
            assert now >= grants[-2]
            proxy.heal()


@pytest.mark.exhaustive
async def test_a_thousand_nodes_in_pages(own_place: ApiFixture, record_property: Any) -> None:
    names = [f"edge-{number:04}" for number in range(1000)]
    for start in range(0, 1000, 50):
        body = (
            {"apiVersion": "v1", "kind": "Node", "metadata": {"name": n, "labels": EDGE}}
            for n in names[start : start + 50]
        )
        await asyncio.gather(*(own_place.make(NODES, one) for one in body))
    began = time.monotonic()
    # A busy machine needs longer for 1,000 writes than a request's timeout or the tests' short Lease allows.
    async with leading(own_place, leader_election=False, request_timeout=Duration(180)) as peers:
        record_property("first_sync_seconds", round(time.monotonic() - began, 2))
        nodes = await peers.ask(ListNodes())
        assert sorted(one.metadata.name for one in nodes.items) == names
        cordon = (op("add", "/spec/unschedulable", True),)
        began = time.monotonic()
        asks = [
            peers.ask(
                PatchNode(
                    name=one.metadata.name,
                    uid=one.metadata.uid,
                    resource_version=one.metadata.resource_version,
                    operations=cordon,
                ),
                timeout=200,
            )
            for one in nodes.items
        ]
        answers = await asyncio.gather(*asks)
        record_property("thousand_cordons_seconds", round(time.monotonic() - began, 2))
        assert {str(one) for one in answers if not isinstance(one, Patched)} == set()
        assert all(one.spec.unschedulable for one in (await peers.ask(ListNodes())).items)
    record_property("max_rss_kb", resource.getrusage(resource.RUSAGE_SELF).ru_maxrss)


@pytest.mark.exhaustive
async def test_leader_steps_down_in_time_when_server_hangs(own_apiserver: ApiServer, own_place: ApiFixture) -> None:
    """While the server is paused, the lease expires on time and the informer publishes the loss."""
    clock = asyncio.get_running_loop().time
    async with leading(own_place) as peers:
        own_apiserver.process.pause()
        paused = clock()
        try:
            await until(lambda: peers.all_of(LeadershipChanged)[-1].until == 0.0, "the loss is told")
            assert peers.all_of(LeadershipChanged)[-2].until < paused + 3.0, "before another could take the Lease"
        finally:
            own_apiserver.process.resume()
        await until(lambda: peers.all_of(LeadershipChanged)[-1].until > clock(), "it leads again")


async def test_shipped_permissions_cause_no_403(own_apiserver: ApiServer, own_place: ApiFixture) -> None:
    """The informer needs only the shipped permissions, and attempts nothing beyond them."""
    async with leading(own_place) as peers:
        node = await own_place.node()
        answer = await peers.ask(PatchNode(**guards(node), operations=(op("add", "/spec/unschedulable", True),)))
        assert isinstance(answer, Patched)
    assert own_apiserver.requests_total(code="403") == 0
    assert json.loads(own_apiserver.kubectl("get", "node", node["metadata"]["name"], "-o", "json"))["spec"][
        "unschedulable"
    ]

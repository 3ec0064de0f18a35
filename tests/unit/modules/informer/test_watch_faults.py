"""Lists and watches through a fault-injecting proxy: no lost changes, no busy loops, and visible errors."""

import asyncio
import json

import pytest
from aiohttp import web

from beehive.config import Duration
from beehive.errors import PeerFailedError
from beehive.messages.kubernetes import (
    JobChanged,
    JobGone,
    ListJobs,
    ListNodes,
    NodeChanged,
    NodeGone,
    Patched,
    PatchNode,
)
from beehive_demo.apiserver.server import Server
from modules.informer import Config
from tests.support.contracts.api_fixture import JOBS, NODES, ApiFixture
from tests.support.contracts.faults import (
    Act,
    Proxy,
    answers,
    breaks,
    breaks_after,
    hangs,
    lists,
    refuses,
    streams,
    watches,
)
from tests.support.contracts.informer import guards, leading, op, receive
from tests.support.fakes.peers import Peers, alone
from tests.support.tools.waiting import until

GONE = '{"type":"ERROR","object":{"kind":"Status","code":410,"reason":"Expired","message":"too old"}}\n'
BROKEN = '{"type":"ERROR","object":{"kind":"Status","code":500,"reason":"InternalError","message":"etcd"}}\n'


async def sees(peers: Peers, kube: ApiFixture, name: str, value: str) -> None:
    """Label the Node and wait until the change is published on the bus."""
    await kube.label(name, value)
    await receive(peers, NodeChanged, lambda event: (event.node.metadata.labels or {}).get("step") == value)


@pytest.mark.parametrize(
    ("act", "lists_anew"),
    [
        (refuses(410, "Expired", "too old resource version"), True),
        (streams(GONE), True),
        (streams(BROKEN), False),
        (refuses(500, "InternalError"), False),
        (refuses(429, "TooManyRequests", retry_after="1"), False),
        (answers(502, "<html>bad gateway</html>"), False),
        (answers(302, "", location="/elsewhere"), False),
        (streams("{not json\n"), False),
        (streams('{"type":"ADDED"}\n'), False),
        (breaks_after('{"type":"ADDED","object":{"metadata":{"na'), False),
        (streams('{"type":"MODIFIED","object":{"metadata":{"na'), False),
        (streams("\n\n"), False),
        (breaks, False),
    ],
    ids=[
        "410",
        "410 inside",
        "500 inside",
        "500",
        "429",
        "a gateway",
        "a redirect",
        "no JSON",
        "half an event",
        "cut in a line",
        "ends in a line",
        "empty lines",
        "breaks",
    ],
)
async def test_failed_watch_recovers(kube: ApiFixture, proxy: Proxy, act: Act, lists_anew: bool) -> None:
    """One Node changes and another is deleted while the watch is broken. Both are published afterwards."""
    name, doomed = await _two(kube)
    async with alone(kube.informer()) as peers:
        fault = proxy.fail(watches("/nodes"), act, times=2)
        proxy.cut()
        await until(lambda: fault.hits > 0, "the fault was met")
        before = proxy.count("GET /api/v1/nodes?limit")
        await kube.delete(f"{NODES}/{doomed}")
        await sees(peers, kube, name, "after")
        await receive(peers, NodeGone, lambda expected: expected.name == doomed)
        assert {one.metadata.name for one in (await peers.ask(ListNodes())).items} == {name}
        if lists_anew:
            assert proxy.count("GET /api/v1/nodes?limit") > min(before, 1)


async def _two(kube: ApiFixture) -> tuple[str, str]:
    return (await kube.node())["metadata"]["name"], (await kube.node())["metadata"]["name"]


async def test_expired_continue_token_causes_unpaged_list(kube: ApiFixture, proxy: Proxy) -> None:
    for _ in range(3):
        await kube.node()
    page = {"metadata": {"resourceVersion": "1", "continue": "expired"}, "items": []}
    proxy.fail(
        lambda r: lists("/nodes")(r) and "limit" in r.query and "continue" not in r.query,
        answers(200, json.dumps(page)),
    )
    proxy.fail(lambda r: "continue" in r.query, refuses(410, "Expired"))
    async with alone(kube.informer()) as peers:
        assert len((await peers.ask(ListNodes())).items) == 3
    asked = [one for one in proxy.seen if one.startswith("GET /api/v1/nodes") and "watch" not in one]
    assert asked == ["GET /api/v1/nodes?limit=500", "GET /api/v1/nodes?limit=500&continue=expired", "GET /api/v1/nodes"]


async def test_large_list_is_paginated(kube: ApiFixture, proxy: Proxy) -> None:
    names = [f"edge-{number:03}" for number in range(600)]
    for start in range(0, 600, 50):
        body = ({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}} for name in names[start : start + 50])
        await asyncio.gather(*(kube.make(NODES, one) for one in body))
    async with alone(kube.informer()) as peers:
        assert sorted(one.metadata.name for one in (await peers.ask(ListNodes())).items) == names
    assert proxy.count("continue=") == 1


async def test_half_open_watch_is_detected(kube: ApiFixture, proxy: Proxy) -> None:
    """A watch that stays silent for 1.5 times its timeout counts as dead."""
    name = (await kube.node())["metadata"]["name"]
    fault = proxy.fail(watches("/nodes"), streams(close=False), times=1)
    async with alone(kube.informer(watch_timeout=Duration(1))) as peers:
        await until(lambda: fault.hits > 0, "the watch is open")
        await sees(peers, kube, name, "late")


def test_half_open_watch_default_limit_is_45_seconds() -> None:
    assert Config().watch_timeout * 1.5 <= 45


@pytest.mark.parametrize("act", [streams(), refuses(410, "Expired")], ids=["ends", "410"])
async def test_immediately_closed_watches_back_off(kube: ApiFixture, proxy: Proxy, act: Act) -> None:
    proxy.fail(watches("/nodes"), act)
    async with alone(kube.informer()):
        await until(lambda: proxy.count("watch=true&resourceVersion") > 0, "it watches")
        start = len(proxy.seen)
        await asyncio.sleep(2)
        asked = [one for one in proxy.seen[start:] if "/nodes" in one]
    assert 2 <= len(asked) <= 13, asked


async def test_unreachable_server_is_shown_as_wait_reason(kube: ApiFixture, proxy: Proxy, server: Server) -> None:
    gone = Proxy("http://127.0.0.1:1")
    async with gone:
        pass
    async with ApiFixture(Config(server=gone.address)) as nowhere, alone(nowhere.informer(), ready=False) as peers:
        message = f"the API server at {gone.address}: connection refused"
        await until(lambda: peers.module.waits_for == message, f"it says {message!r}")
        assert not peers.module.is_ready.is_set()


async def test_ready_only_after_all_lists(kube: ApiFixture, proxy: Proxy) -> None:
    await kube.node()
    proxy.fail(lists("/nodeupgradejobs"), refuses(503, "ServiceUnavailable", "etcd is away"))
    async with alone(kube.informer(), ready=False) as peers:
        await until(lambda: "etcd is away" in peers.module.waits_for, "it says why")
        await peers.receive(NodeChanged)
        assert not peers.module.is_ready.is_set()
        early = asyncio.ensure_future(peers.ask(ListJobs(), timeout=20))
        job = await kube.job()
        await asyncio.sleep(0)
        assert not early.done()
        proxy.heal()
        await asyncio.wait_for(peers.module.is_ready.wait(), 20)
        assert [one.metadata.uid for one in (await early).items] == [job["metadata"]["uid"]]
        assert peers.module.waits_for == ""


@pytest.mark.parametrize(
    ("act", "expected"),
    [
        (answers(404, "404 page not found"), "kubectl apply -f configs/crd, or beehive crd | kubectl apply -f -"),
        (refuses(403, "Forbidden", "nodeupgradejobs is forbidden"), "permission to list NodeUpgradeJobs"),
        (refuses(401, "Unauthorized", "Unauthorized"), "Unauthorized"),
        (answers(200, "<html>a login page</html>"), "not Kubernetes JSON"),
        (answers(200, '{"metadata":{"resourceVersion":"x"},"items":[]}'), "not a number"),
        (breaks, "closed unexpectedly"),
    ],
    ids=["no definition", "no right", "no identity", "no JSON", "no version", "breaks"],
)
async def test_list_error_is_shown_as_wait_reason(kube: ApiFixture, proxy: Proxy, act: Act, expected: str) -> None:
    proxy.fail(lists("/nodeupgradejobs"), act)
    async with alone(kube.informer(), ready=False) as peers:
        await until(lambda: expected in peers.module.waits_for, f"it says {expected!r}")
        proxy.heal()
        await asyncio.wait_for(peers.module.is_ready.wait(), 20)


async def test_hung_list_times_out(kube: ApiFixture, proxy: Proxy) -> None:
    proxy.fail(lists("/nodes"), hangs, times=1)
    async with alone(kube.informer(list_timeout=Duration(0.5)), ready=False) as peers:
        await until(lambda: "the request timed out" in peers.module.waits_for, "it says so")
        await asyncio.wait_for(peers.module.is_ready.wait(), 20)


async def test_outage_is_reported_and_cleared(kube: ApiFixture, proxy: Proxy) -> None:
    name = (await kube.node())["metadata"]["name"]
    async with alone(kube.informer()) as peers:
        assert peers.module.waits_for == ""
        proxy.fail(lambda _: True, refuses(503, "ServiceUnavailable", "starting"))
        proxy.cut()
        await until(lambda: "starting" in peers.module.waits_for, "the outage shows")
        assert peers.module.is_ready.is_set()  # it stays ready, so other modules keep running
        proxy.heal()
        await sees(peers, kube, name, "back")
        await until(lambda: peers.module.waits_for == "", "it is over")


async def test_invalid_object_does_not_affect_others(kube: ApiFixture, proxy: Proxy) -> None:
    """The invalid object appears in both a list and a watch, and the other objects are still published."""
    name = (await kube.node())["metadata"]["name"]
    strange = {"metadata": {"name": "strange", "uid": "u", "resourceVersion": "2"}, "spec": {"unschedulable": "maybe"}}
    good = (await kube.get(f"{NODES}/{name}")) | {"kind": "Node"}
    version = good["metadata"]["resourceVersion"]
    page = {"metadata": {"resourceVersion": version}, "items": [strange, good, {"no": "metadata"}, 7]}
    proxy.fail(lists("/nodes"), answers(200, json.dumps(page)), times=1)
    event = {"type": "MODIFIED", "object": strange | {"metadata": {"name": "strange", "resourceVersion": version}}}
    proxy.fail(watches("/nodes"), streams(json.dumps(event) + "\n"), times=1)
    async with alone(kube.informer()) as peers:
        assert [one.metadata.name for one in (await peers.ask(ListNodes())).items] == [name]
        await sees(peers, kube, name, "fine")


async def test_delayed_watch_does_not_revert_write(kube: ApiFixture, proxy: Proxy) -> None:
    """Events from before a write arrive after its response. The cache keeps the response and publishes it once."""
    node = await kube.node()
    name = node["metadata"]["name"]
    async with leading(kube, watch_timeout=Duration(20)) as peers:
        proxy.held.clear()
        await kube.label(name, "one")
        node = await kube.label(name, "two")
        cordon = (op("add", "/spec/unschedulable", True),)
        answer = await peers.ask(PatchNode(**guards(node), operations=cordon))
        assert isinstance(answer, Patched)
        proxy.held.set()
        await kube.node("witness")
        await receive(peers, NodeChanged, lambda expected: expected.node.metadata.name == "witness")
        published_nodes = [
            expected.node for expected in peers.all_of(NodeChanged) if expected.node.metadata.name == name
        ]
        assert published_nodes[-1] == answer.object
        assert [(one.metadata.labels or {}).get("step") for one in published_nodes] == [None, "two"]
        kept = {one.metadata.name: one for one in (await peers.ask(ListNodes())).items}
        assert kept[name] == answer.object


async def test_fresh_list_sees_changes_before_watch(kube: ApiFixture, proxy: Proxy) -> None:
    async with alone(kube.informer(watch_timeout=Duration(20))) as peers:
        proxy.held.clear()
        doomed = await kube.job()
        proxy.held.set()
        await receive(peers, JobChanged, lambda expected: expected.job.metadata.uid == doomed["metadata"]["uid"])
        proxy.held.clear()
        await kube.delete(f"{JOBS}/{doomed['metadata']['name']}")
        made = await kube.job()
        assert [one.metadata.uid for one in (await peers.ask(ListJobs())).items] == [doomed["metadata"]["uid"]]
        fresh = await peers.ask(ListJobs(fresh=True))
        assert [one.metadata.uid for one in fresh.items] == [made["metadata"]["uid"]]
        proxy.held.set()
        witness = await kube.job()
        await receive(peers, JobChanged, lambda expected: expected.job.metadata.uid == witness["metadata"]["uid"])
        published_uids = [expected.job.metadata.uid for expected in peers.all_of(JobChanged)]
        assert published_uids.count(made["metadata"]["uid"]) == 1
        listed = {one.metadata.uid for one in (await peers.ask(ListJobs())).items}
        assert listed == {made["metadata"]["uid"], witness["metadata"]["uid"]}


async def test_overtaken_list_is_discarded(kube: ApiFixture, proxy: Proxy) -> None:
    """A list read before a job's creation arrives after a newer list. The job must not be reported as deleted."""
    async with alone(kube.informer(watch_timeout=Duration(20))) as peers:
        await until(lambda: proxy.count("/nodeupgradejobs?watch"), "the watch is open, so that it can be cut")
        arrive = asyncio.Event()

        async def slowly(request: web.Request) -> web.StreamResponse:
            listed = await kube.get(request.path)
            await arrive.wait()
            return web.json_response(listed)

        late = proxy.fail(lists("/nodeupgradejobs"), slowly, times=1)
        proxy.fail(watches("/nodeupgradejobs"), refuses(410, "Expired"), times=1)
        proxy.cut()
        await until(lambda: late.hits > 0, "the list is being read again")
        job = await kube.job()
        fresh = await peers.ask(ListJobs(fresh=True))
        assert [one.metadata.uid for one in fresh.items] == [job["metadata"]["uid"]]
        arrive.set()
        witness = await kube.job()
        await receive(peers, JobChanged, lambda expected: expected.job.metadata.uid == witness["metadata"]["uid"])
        assert not peers.all_of(JobGone)
        assert len((await peers.ask(ListJobs())).items) == 2


async def test_failed_fresh_list_fails_request(kube: ApiFixture, proxy: Proxy) -> None:
    async with alone(kube.informer()) as peers:
        proxy.fail(lists("/nodeupgradejobs"), refuses(503, "ServiceUnavailable", "starting"))
        with pytest.raises(PeerFailedError, match="starting"):
            await peers.ask(ListJobs(fresh=True))
        assert (await peers.ask(ListJobs())).items == ()

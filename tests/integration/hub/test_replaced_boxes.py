"""A box that joins without an identity ends the name's earlier ones, and a host that keeps its identity stays in."""

import asyncio
import shutil
import time

import httpx
import pytest
from msgspec.structs import replace

from beehive.api.nodes.identities import ENDED, IDENTITY
from beehive.config import Duration
from beehive.errors import RejectedError
from beehive.messages.fleet import NodeOffline, NodeOnline, NodesRejected
from beehive.messages.kubernetes import ListNodes, Nodes, RecordEvent
from beehive.messages.uplink import LinkState
from modules.cloudhub import duplicates
from modules.cloudhub.credentials import pki
from modules.edgehub import identity
from modules.edgehub.join import Through, join, renew
from tests.support.fakes.jobs import a_node
from tests.support.hub.channel import always_on_both_topologies, anyio_backend, closed, forbidden, in_one_process
from tests.support.hub.loopback import edge, hub, raw
from tests.support.hub.posts import VERDICT
from tests.support.tools.waiting import until

__all__ = ["anyio_backend"]
pytestmark = pytest.mark.usefixtures("topology")
NODE = "edge-a"


async def visit(cloud, box):
    """Connect the box and switch it off again. Return the identity of its session."""
    async with await raw(cloud.server, box):
        online = await cloud.peers.receive(NodeOnline)
    await cloud.peers.receive(NodeOffline)
    return online.identity


async def renewed(cloud, box):
    await renew(box, cloud.url, Through(identity.load(box)[1]))
    return box


@pytest.fixture
def as_released(monkeypatch):
    """Return a function that awaits a join or a renewal while the hub signs as release 0.8.0 does."""
    sign_node = pki.sign_node

    async def run(work, age=0.0):
        def sign(ca, csr, node, now, lifetime, not_before, _identity):
            return sign_node(ca, csr, node, now - age, lifetime, not_before)

        with monkeypatch.context() as patch:
            patch.setattr(pki, "sign_node", sign)
            return await work

    return run


@always_on_both_topologies
@pytest.mark.parametrize("is_from_release", [False, True])
async def test_replaced_box_gets_nothing_while_the_spare_is_off(tmp_path, as_released, is_from_release):
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        joining = cloud.join(NODE, tmp_path / "old")
        old = await (as_released(joining, age=60) if is_from_release else joining)
        spare = await cloud.join(NODE, tmp_path / "spare")
        await visit(cloud, await renewed(cloud, old))  # It serves until the spare has been delivered.
        await visit(cloud, spare)

        assert await forbidden(raw(cloud.server, old)) == ENDED
        with pytest.raises(RejectedError, match=ENDED):
            await renewed(cloud, old)
        async with httpx.AsyncClient(verify=identity.load(old)[1], trust_env=False) as http:
            assert (await http.post(f"{cloud.url}/nodeupgrade", json=VERDICT)).status_code == 403
        token = cloud.secrets.token(node=NODE, uses=1)
        with pytest.raises(RejectedError, match=ENDED):
            await join(cloud.url, token, NODE, old)
        assert cloud.module.fleet.rejected == set()
        assert cloud.peers.all_of(NodesRejected) == [], "the spare would be reported as refused"
        await visit(cloud, spare)

        shutil.rmtree(old)
        await join(cloud.url, token, NODE, old)
        await visit(cloud, old)
        assert await forbidden(raw(cloud.server, spare)) == ENDED


@always_on_both_topologies
@pytest.mark.parametrize("is_from_release", [False, True])
async def test_ordinary_token_does_not_take_a_parked_vans_name(tmp_path, as_released, is_from_release):
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        joining = cloud.join(NODE, tmp_path / "van")
        van = await (as_released(joining, age=60) if is_from_release else joining)
        await visit(cloud, van)
        token = cloud.secrets.token(uses=1)

        with pytest.raises(RejectedError, match=f"another box has the name {NODE}.* --node {NODE}"):
            await join(cloud.url, token, NODE, tmp_path / "depot")

        await visit(cloud, van)
        await join(cloud.url, token, NODE, van)  # The refusal has not used the token up.
        await visit(cloud, van)


async def test_box_that_names_a_later_identity_with_an_ordinary_token_ends_no_other(tmp_path):
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        van = await cloud.join(NODE, tmp_path / "van")
        first = await visit(cloud, van)
        spare = await cloud.join(NODE, tmp_path / "spare")

        await join(cloud.url, cloud.secrets.token(), NODE, spare)

        assert await visit(cloud, spare) == first
        await visit(cloud, van)


@always_on_both_topologies
async def test_name_that_is_given_back_returns_to_the_replaced_box_alone(tmp_path):
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        since = {}
        for box in ("retired", "van", "depot"):
            since[box] = (await visit(cloud, await cloud.join(NODE, tmp_path / box))).since

        await cloud.change_revocations(lambda book: book.give_back(NODE, since["van"], since["depot"]))

        assert await forbidden(raw(cloud.server, tmp_path / "retired")) == ENDED
        await visit(cloud, tmp_path / "depot")  # It serves until the van is back.
        returned = await visit(cloud, tmp_path / "van")
        assert await forbidden(raw(cloud.server, tmp_path / "depot")) == ENDED
        await cloud.change_revocations(lambda book: book.give_back(NODE, since["depot"], returned.since))
        assert await forbidden(raw(cloud.server, tmp_path / "depot")) == ENDED, "a repeated command swaps nothing"
        await join(cloud.url, cloud.secrets.token(), NODE, tmp_path / "van")
        assert await visit(cloud, await renewed(cloud, tmp_path / "van")) == returned


async def test_refused_agent_stops_dialling_until_it_has_joined_again(tmp_path):
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        old = await cloud.join(NODE, tmp_path / "old")
        await visit(cloud, await cloud.join(NODE, tmp_path / "spare"))
        async with edge(old, cloud.server) as (uplink, host):
            await until(lambda: uplink.counters["dial_failures"], "it is refused")
            await asyncio.sleep(1)  # With its usual delays, it would dial several times.
            assert uplink.counters["dial_failures"] == 1
            assert ENDED in (await host.ask(LinkState())).trouble
            (old / identity.PAIR).unlink()
            await cloud.join(NODE, old)
            assert (await cloud.peers.receive(NodeOnline)).node == NODE


async def online(cloud, **wanted):
    """Return the next announcement of a session that has these values."""
    while True:
        event = await cloud.peers.receive(NodeOnline)
        if all(getattr(event, name) == value for name, value in wanted.items()):
            return event


@always_on_both_topologies
async def test_spare_ends_a_dead_boxs_open_session_and_is_no_duplicate(tmp_path, monkeypatch):
    monkeypatch.setattr(duplicates, "PING_TIMEOUT", 0.2)
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        old = await raw(cloud.server, await cloud.join(NODE, tmp_path / "old"))
        await cloud.peers.receive(NodeOnline)
        old.transport.pause_reading()
        async with await raw(cloud.server, await cloud.join(NODE, tmp_path / "spare")):
            assert not (await cloud.peers.receive(NodeOnline)).duplicate
            assert not (await online(cloud, is_contested=False)).duplicate
        await cloud.peers.receive(NodeOffline)
        old.transport.abort()

        assert await forbidden(raw(cloud.server, tmp_path / "old")) == ENDED
        assert cloud.peers.all_of(RecordEvent) == []


@always_on_both_topologies
@pytest.mark.parametrize("stays", ["first", "second"])
async def test_box_that_answers_is_not_ended_by_a_second_one_of_its_name(tmp_path, monkeypatch, stays):
    monkeypatch.setattr(duplicates, "REMEMBERED", 2.0)
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        first = await raw(cloud.server, await cloud.join(NODE, tmp_path / "first"))
        await cloud.peers.receive(NodeOnline)
        second = await raw(cloud.server, await cloud.join(NODE, tmp_path / "second"))

        assert (await closed(first)).rcvd.code == 1012
        assert (await cloud.peers.receive(RecordEvent)).reason == "DuplicateIdentity"
        assert (await online(cloud, duplicate=True)).is_contested
        if stays == "first":
            await second.close()
        async with second if stays == "second" else await raw(cloud.server, tmp_path / "first"):
            await online(cloud, duplicate=False, is_contested=False)
        await until(lambda: not cloud.module.fleet.peer(NODE), "the box is off")

        if stays == "first":
            await (await raw(cloud.server, tmp_path / "first")).close()
        else:
            assert await forbidden(raw(cloud.server, tmp_path / "first")) == ENDED


@pytest.mark.parametrize("node", [NODE, "long-" * 20 + "a"], ids=["short name", "long name"])
async def test_host_connects_after_a_restore_from_its_own_image(tmp_path, node):
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        host = await cloud.join(node, tmp_path / "host")
        first = await visit(cloud, host)
        image = shutil.copytree(host, tmp_path / "image")
        assert await visit(cloud, await renewed(cloud, host)) == first
        assert await visit(cloud, await cloud.join(node, host)) == first
        assert await visit(cloud, image) == first


async def test_certificates_of_an_older_cloud_lock_nobody_out(tmp_path, as_released):
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        host = await as_released(cloud.join(NODE, tmp_path / "host"), age=86400)
        image = shutil.copytree(host, tmp_path / "image")
        await visit(cloud, await as_released(renewed(cloud, host)))
        await visit(cloud, await renewed(cloud, host))
        await visit(cloud, await cloud.join(NODE, host))
        await visit(cloud, image)

        spare = await cloud.join(NODE, tmp_path / "spare")
        first = await visit(cloud, spare)
        await visit(cloud, await as_released(renewed(cloud, spare), age=-5))  # The cloud was rolled back for a while.
        assert await visit(cloud, await renewed(cloud, spare)) == first


async def test_expired_certificate_still_says_which_box_joins(tmp_path):
    async with hub(tmp_path / "1", certificate_lifetime=Duration(1)) as first:
        await first.lead()
        old = await first.join(NODE, tmp_path / "old")
    async with hub(tmp_path / "2", first.secrets) as cloud:
        await cloud.lead()
        await visit(cloud, await cloud.join(NODE, tmp_path / "spare"))
        await until(lambda: time.time() > identity.read(old).ends, "it has expired")
        with pytest.raises(RejectedError, match=ENDED):
            await cloud.join(NODE, old)
        await visit(cloud, await cloud.join("edge-b", old))  # It may serve under another name.


@in_one_process
@pytest.mark.parametrize("ahead", [0, 10 * 365 * 86400_000], ids=["as written", "by a wrong clock"])
async def test_next_leader_learns_the_identity_from_the_node(tmp_path, ahead):
    async with hub(tmp_path / "1") as first:
        await first.lead()
        old = await first.join(NODE, tmp_path / "old")
        since = (await visit(first, await first.join(NODE, tmp_path / "spare"))).since
    node = a_node(NODE)
    node = replace(node, metadata=replace(node.metadata, annotations={IDENTITY: str(since + ahead)}))
    async with hub(tmp_path / "2", first.secrets) as cloud:
        cloud.peers.answer(ListNodes, lambda _: Nodes((node,)))
        await cloud.lead()
        assert await forbidden(raw(cloud.server, old)) == ENDED
        if not ahead:
            await visit(cloud, tmp_path / "spare")
        await visit(cloud, await cloud.join(NODE, tmp_path / "third"))

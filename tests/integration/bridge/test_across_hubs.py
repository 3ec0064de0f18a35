"""What one hub guarantees also holds across two, with real NATS, real TLS and the real bridge."""

import asyncio
import contextlib
import json
import ssl

import nats
import pytest
from msgspec.structs import replace
from websockets.exceptions import InvalidStatus

from beehive.api.nodes.identities import ENDED, IDENTITY
from beehive.environment import Environment
from beehive.errors import PeerFailedError, RejectedError
from beehive.messages import wire
from beehive.messages.fleet import (
    NodeMessage,
    NodeOffline,
    NodeOnline,
    NodesRefused,
    PostResult,
    PresenceChanged,
    SendToNode,
)
from beehive.messages.kubernetes import GetSecret, ListNodes, Nodes, PatchObject, PutSecret, RecordEvent
from beehive.messages.uplink import CloudReached
from modules.bridge import codec, controller_side, hub_side, roster
from modules.cloudhub import node_registry
from modules.cloudhub.config import Mirror
from modules.cloudhub.credentials import pki, revocations
from modules.edgehub import identity
from modules.edgehub.join import Through, join, renew
from tests.support.fakes.jobs import a_node
from tests.support.hub import bridged
from tests.support.hub.channel import anyio_backend, closed, forbidden
from tests.support.hub.loopback import TASK, Hub, Secrets, edge, on_loopback, raw, report
from tests.support.hub.peers import change_ca, echo
from tests.support.servers.nats import nats_cluster
from tests.support.tools.waiting import until

__all__ = ["anyio_backend"]
LONG = 60.0


class BridgedHubs:
    """A NATS cluster with the controllers and hubs that a test starts."""

    def __init__(self, stack, directory, members, settings):
        self.stack, self.directory, self.config, self.secrets = stack, directory, on_loopback(**settings), Secrets()
        self.nats = stack.enter_context(nats_cluster(directory / "nats", members))
        self.processes, self.hubs, self.nodes = [], [], ()

    async def start(self, mode, role, servers=()):
        link = self.nats.config(role, servers)
        process = await self.stack.enter_async_context(
            bridged.process(mode, self.directory / Environment().new_id(), link, self.config)
        )
        process.peers.answer(ListNodes, lambda _: Nodes(self.nodes))
        process.peers.answer(GetSecret, self.secrets.get)
        process.peers.answer(PutSecret, self.secrets.put)
        return process

    async def new_leader(self):
        self.leader = await self.start("cloud", "controller")
        self.peers = self.leader.peers
        self.cloud = Hub(None, self.peers, self.secrets)
        self.cloud.grant(600)
        for hub in self.hubs:
            hub.peers = self.peers

    async def add_hub(self, servers=()):
        process = await self.start("hub", "hub", servers)
        self.processes.append(process)
        self.hubs.append(Hub(process.cloudhub, self.peers, self.secrets))
        await until(lambda: not process.endpoints["cloudhub"].waits_for, "the hub opens", LONG)
        return self.hubs[-1]

    async def connect(self, hub, node):
        if not (self.directory / node).exists():
            await hub.join(node, self.directory / node)
        websocket = await raw(hub.server, self.directory / node)
        self.stack.callback(websocket.transport.abort)
        return websocket

    async def wait_for(self, nodes, *, known):
        async def holds():
            online = await self.cloud.online()
            return (sorted(one.node for one in online.sessions), bool(online.open_since)) == (nodes, known)

        await until(holds, f"the sessions are {nodes}, and known is {known}", LONG)


@contextlib.asynccontextmanager
async def site(directory, hubs=2, members=1, **settings):
    async with contextlib.AsyncExitStack() as stack:
        made = BridgedHubs(stack, directory, members, settings)
        await made.new_leader()
        for _ in range(hubs):
            await made.add_hub()
        yield made


async def received(websocket):
    return wire.from_cloud((await asyncio.wait_for(websocket.recv(), LONG)).encode()).body


async def send_to_cloud(websocket, node, body):
    await websocket.send(wire.to_cloud(body, node, "m", 1.0).decode())


async def test_session_on_another_hub_fences_the_old_one(tmp_path):
    async with site(tmp_path) as both:
        old = await both.connect(both.hubs[0], "edge-a")
        first = await both.peers.receive(NodeOnline)
        old.transport.pause_reading()  # as if its network were gone
        new = await both.connect(both.hubs[1], "edge-a")
        second = await both.peers.receive(NodeOnline)
        assert second.epoch > first.epoch
        await send_to_cloud(old, "edge-a", report(1))
        await both.peers.send(SendToNode(node="edge-a", body=TASK))
        assert await received(new) == TASK
        old.transport.resume_reading()
        assert (await closed(old)).rcvd.code == 1008
        await send_to_cloud(new, "edge-a", report(2))
        delivered = await both.peers.receive(NodeMessage)
        assert (delivered.epoch, delivered.body) == (second.epoch, report(2))
        assert (both.peers.all_of(NodeOffline), both.peers.all_of(RecordEvent)) == ([], [])


async def test_clone_on_another_hub_is_detected_and_gets_no_task(tmp_path):
    async with site(tmp_path) as both:
        original = await both.connect(both.hubs[0], "edge-a")
        await both.peers.receive(NodeOnline)
        clone = await both.connect(both.hubs[1], "edge-a")
        await both.peers.receive(NodeOnline)
        await both.peers.send(SendToNode(node="edge-a", body=TASK))
        end = await closed(original)
        assert (end.rcvd.code, wire.spread_of(end.rcvd.reason)) == (1012, 30.0)
        assert (await both.peers.receive(RecordEvent)).reason == "DuplicateIdentity"
        assert (await both.peers.receive(NodeOnline)).duplicate
        await echo(clone)  # This is the first frame that the clone receives.


async def test_replaced_box_is_ended_on_every_hub_and_under_the_next_leader(tmp_path):
    async with site(tmp_path) as both:
        first, second = both.hubs
        old = await both.connect(first, "edge-a")
        await both.peers.receive(NodeOnline)
        await old.close()
        await both.peers.receive(NodeOffline)
        spare = await raw(second.server, await second.join("edge-a", tmp_path / "spare"))
        online = await both.peers.receive(NodeOnline)
        assert (online.duplicate, both.peers.all_of(RecordEvent)) == (False, [])
        assert (await closed(await raw(first.server, tmp_path / "edge-a"))).rcvd.reason == ENDED
        for hub in both.hubs:
            assert await forbidden(raw(hub.server, tmp_path / "edge-a")) == ENDED
        await spare.close()

        node = a_node("edge-a")
        both.nodes = (
            replace(node, metadata=replace(node.metadata, annotations={IDENTITY: str(online.identity.since)})),
        )
        await both.leader.kill()
        await both.new_leader()
        third, fourth = await both.add_hub(), await both.add_hub()
        assert (await closed(await both.connect(third, "edge-a"))).rcvd.reason == ENDED
        assert both.peers.all_of(NodeOnline) == []
        with pytest.raises(RejectedError, match=ENDED):
            await fourth.join("edge-a", tmp_path / "edge-a")
        async with await raw(third.server, tmp_path / "spare"):
            assert (await both.peers.receive(NodeOnline)).identity == online.identity


async def test_second_box_on_another_hub_ends_no_box_that_answers(tmp_path):
    async with site(tmp_path) as both:
        first, second = both.hubs
        old = await both.connect(first, "edge-a")
        await both.peers.receive(NodeOnline)
        other = await raw(second.server, await second.join("edge-a", tmp_path / "other"))

        assert (await closed(old)).rcvd.code == 1012
        assert (await both.peers.receive(RecordEvent)).reason == "DuplicateIdentity"
        async with await raw(second.server, tmp_path / "edge-a") as again:
            assert (await closed(other)).rcvd.code == 1012
            await echo(again)


async def test_token_revocation_and_ca_apply_to_every_hub(tmp_path):
    async with site(tmp_path) as both:
        token = both.secrets.token(uses=1)
        joins = [join(hub.url, token, f"new-{nth}", tmp_path / f"new-{nth}") for nth, hub in enumerate(both.hubs)]
        results = await asyncio.gather(*joins, return_exceptions=True)
        assert sorted(isinstance(one, RejectedError) for one in results) == [False, True], results

        sockets = [await both.connect(hub, f"edge-{nth}") for nth, hub in enumerate(both.hubs)]
        await change_ca(both.hubs[0], lambda authority: pki.rotate(authority, Environment().now()))
        for websocket in sockets:
            assert json.loads(await websocket.recv())["route"]["operation"] == wire.CA_CHANGED

        await both.hubs[0].revoke("edge-1")
        assert "revoked" in (await closed(sockets[1])).rcvd.reason
        assert "revoked" in await forbidden(raw(both.hubs[0].server, tmp_path / "edge-1"))


async def test_renewal_does_not_escape_a_revocation_that_the_hub_has_missed(tmp_path):
    async with site(tmp_path, hubs=1) as one:
        (hub,), directory = one.hubs, tmp_path / "edge-a"
        await hub.join("edge-a", directory)
        await renew(directory, hub.url, Through(identity.load(directory)[1]))
        book = revocations.Revocations().revoke("edge-a", Environment().now())
        one.secrets.write("beehive-revoked", revocations.write(book))
        with pytest.raises(RejectedError, match="revoked"):
            await renew(directory, hub.url, Through(identity.load(directory)[1]))


async def test_new_leader_learns_the_sessions_and_a_missed_revocation_takes_effect(tmp_path):
    async with site(tmp_path) as both:
        sockets = [await both.connect(hub, f"edge-{nth}") for nth, hub in enumerate(both.hubs)]
        revoked = await both.connect(both.hubs[0], "edge-r")
        await both.leader.kill()
        book = revocations.Revocations().revoke("edge-r", Environment().now())
        both.secrets.write("beehive-revoked", revocations.write(book))
        await both.new_leader()
        await both.wait_for(["edge-0", "edge-1"], known=True)
        assert "revoked" in (await closed(revoked)).rcvd.reason
        for nth, websocket in enumerate(sockets):
            await both.peers.send(SendToNode(node=f"edge-{nth}", body=TASK))
            assert await received(websocket) == TASK


async def test_nothing_is_lost_or_repeated_while_nats_is_down_and_presence_is_unknown(tmp_path, monkeypatch):
    monkeypatch.setattr(controller_side, "SUSPECT_AFTER", 1.0)
    async with site(tmp_path, hubs=1) as one:
        websocket = await one.connect(one.hubs[0], "edge-a")
        await one.wait_for(["edge-a"], known=True)
        one.nats.members[0].kill()
        large = report(2, reason="x" * (wire.MAX_BYTES - 1000))  # Three of these exceed NATS's payload limit.
        for body in (report(1), large, large, large, report(3)):
            await send_to_cloud(websocket, "edge-a", body)
        await one.peers.send(SendToNode(node="edge-a", body=TASK))
        await one.wait_for(["edge-a"], known=False)
        assert one.peers.all_of(PresenceChanged)[-1].open_since == 0.0
        one.nats.start()
        assert await received(websocket) == TASK
        assert [(await one.peers.receive(NodeMessage)).body.revision for _ in range(5)] == [1, 2, 2, 2, 3]
        await one.wait_for(["edge-a"], known=True)
        await echo(websocket)
        assert (len(one.peers.all_of(NodeMessage)), one.peers.all_of(NodeOffline)) == (5, [])


async def test_next_leader_waits_for_a_hub_that_only_the_other_hubs_know(tmp_path, monkeypatch):
    async with site(tmp_path) as both:
        await both.connect(both.hubs[0], "edge-a")
        await both.wait_for(["edge-a"], known=True)
        await both.leader.kill()
        await both.processes[1].kill()
        await both.new_leader()
        await both.wait_for(["edge-a"], known=False)
        assert both.leader.bridge.warning.startswith("waiting for hub ")
        monkeypatch.setattr(roster, "FORGET_AFTER", 0.0)
        await both.wait_for(["edge-a"], known=True)


async def test_hub_without_nats_hands_its_nodes_over_and_opens_again(tmp_path, monkeypatch):
    monkeypatch.setattr(hub_side, "ISOLATED_AFTER", 0.5)
    async with site(tmp_path, hubs=1) as one:
        websocket = await one.connect(one.hubs[0], "edge-a")
        one.nats.members[0].kill()
        assert "cannot reach the controller" in (await closed(websocket, LONG)).rcvd.reason
        waits = one.processes[0].endpoints["cloudhub"]
        await until(lambda: "NATS" in waits.waits_for, "the hub is not ready")
        one.nats.start()
        await until(lambda: not waits.waits_for, "the hub opens again", LONG)
        await echo(await one.connect(one.hubs[0], "edge-a"))


async def test_hub_that_shuts_down_serves_the_nodes_that_it_has_not_handed_over_yet(tmp_path, monkeypatch):
    monkeypatch.setattr(node_registry, "_HANDOVER_PER_SECOND", 0.1)
    monkeypatch.setattr(node_registry, "_HANDOVER_STEP", 2.0)
    async with site(tmp_path) as both:
        first, second = [await both.connect(both.hubs[0], node) for node in ("edge-a", "edge-b")]
        await both.wait_for(["edge-a", "edge-b"], known=True)
        draining = asyncio.ensure_future(both.processes[0].cloudhub.drain())
        assert (await closed(first)).rcvd.code == 1012
        await both.peers.send(SendToNode(node="edge-b", body=TASK))
        assert await received(second) == TASK
        await draining
        await both.processes[0].stop()
        await until(lambda: both.leader.bridge._term.hubs_by_state == {("linked",): 1, ("unreachable",): 0}, "it left")
        await both.wait_for([], known=True)


async def test_full_hub_refuses_and_the_agent_tries_another(tmp_path):
    async with site(tmp_path, max_nodes=1) as both:
        full, other = both.hubs
        await both.connect(full, "edge-a")
        with pytest.raises(InvalidStatus, match="503"):
            await both.connect(full, "edge-b")
        await until(lambda: NodesRefused(nodes=("edge-b",)) in both.peers.sent, "the leader learns of it", LONG)
        await echo(await both.connect(full, "edge-a"))  # A node may replace its own session.
        async with edge(tmp_path / "edge-b", full.server, other.server) as (_, host):
            assert (await host.receive(CloudReached)).url == f"wss://{other.server}"


async def test_hubs_share_the_bandwidth_limit(tmp_path):
    async with site(tmp_path, mirror=Mirror(enabled=True, max_bytes_per_second=6000)) as made:

        def rates():
            return [one.cloudhub._running._mirror.pacer._allowance.rate for one in made.processes]

        await until(lambda: rates() == [3000] * 2, "two hubs have half each")
        await made.add_hub()
        await until(lambda: rates() == [2000] * 3, "three hubs have a third each")
        await made.processes.pop().stop()
        await until(lambda: rates() == [3000] * 2, "the share of a hub that has left is free")


async def test_each_hub_gets_the_outcome_of_its_own_post(tmp_path):
    async with site(tmp_path) as both:
        posts = [asyncio.ensure_future(one.cloudhub._running._posts.ask("a", report(1))) for one in both.processes[:1]]
        first = await both.peers.receive(NodeMessage)
        posts.append(asyncio.ensure_future(both.processes[1].cloudhub._running._posts.ask("b", report(1))))
        second = await both.peers.receive(NodeMessage)
        await both.peers.send(PostResult(ticket=second.ticket, outcome="unknown"))
        await both.peers.send(PostResult(ticket=first.ticket, outcome="seen"))
        assert await asyncio.gather(*posts) == ["seen", "unknown"]


async def test_controller_gives_a_hub_only_its_own_objects(tmp_path):
    async with site(tmp_path, hubs=1) as one:
        hub, asked = one.processes[0].endpoints["cloudhub"], len(one.peers.sent)
        foreign = (
            GetSecret(name="beehive-nats-controller"),
            PutSecret(name="beehive-revoked", data={}, resource_version=""),
            PatchObject(path="/api/v1/nodes/edge-a", patch={"data": {}}),
        )
        for request in foreign:
            with pytest.raises(PeerFailedError, match="does not allow"):
                await hub.ask(request)
        assert not [body for body in one.peers.sent[asked:] if body in foreign]


async def test_nats_keeps_each_certificate_to_its_role(tmp_path):
    async with site(tmp_path, hubs=1) as one:
        websocket = await one.connect(one.hubs[0], "edge-a")
        run, errors = one.processes[0].bridge._run, []

        async def keep(error):
            errors.append(str(error).lower())

        config, context = one.nats.config("hub"), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(config.ca_file)
        context.load_cert_chain(config.cert_file)
        client = await nats.connect(f"tls://{config.servers[0]}", tls=context, error_cb=keep)
        header = codec.Header(run._id, run._link.number, run._link.token, run._link.stream.handled + 1)
        command = codec.encode(SendToNode(node="edge-a", body=TASK)) + b"\n"
        await client.publish(codec.hub_subject(run._id), codec.pack(header, command))
        await until(lambda: any("violation for publish" in text for text in errors), "NATS refuses the message")
        await client.close()
        await echo(websocket)

        for role, text in (("hub", "permissions violation"), ("stranger", "authorization violation")):
            impostor = await one.start("cloud", role)
            Hub(None, impostor.peers, one.secrets).grant(600)
            await until(lambda impostor=impostor, text=text: text in impostor.bridge.warning.lower(), text, LONG)


async def test_unusable_certificate_file_is_named(tmp_path):
    with nats_cluster(tmp_path) as cluster:
        link = replace(cluster.config("hub"), key_file=str(tmp_path / "missing"))
        async with bridged.process("hub", tmp_path, link, on_loopback()) as hub:
            await until(lambda: f"bridge.keyFile {tmp_path}/missing cannot be used" in hub.bridge.warning, "it says so")

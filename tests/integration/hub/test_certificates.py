"""The life cycle of certificates: revocation, renewal, expiry, CA rotation, and a clock that is wrong."""

import asyncio
import contextlib
import json
import os
import shutil
import ssl
import subprocess
from pathlib import Path

import pytest
from cryptography import x509
from websockets.exceptions import InvalidHandshake

from beehive.config import Duration
from beehive.environment import Environment
from beehive.journal import write_durably
from beehive.messages import wire
from beehive.messages.fleet import NodeMessage, NodeOffline, NodeOnline, NodesRejected
from beehive.messages.kubernetes import SecretChanged
from beehive.messages.uplink import CloudReached, LinkState
from beehive_demo.children import COMMAND
from modules.cloudhub import metrics
from modules.cloudhub.credentials import pki
from modules.edgehub import identity
from modules.edgehub.join import Through, renew
from tests.support.hub.certificates import certificate, client, csr
from tests.support.hub.channel import always_on_both_topologies, anyio_backend, closed, forbidden, trusting_any_hub
from tests.support.hub.loopback import Hub, edge, hub, raw, report
from tests.support.hub.peers import change_ca
from tests.support.tools.waiting import until, wait_until

__all__ = ["anyio_backend"]
pytestmark = pytest.mark.usefixtures("topology")


async def hubs_certificate(cloud: Hub, trusting: Path) -> bytes:
    """Return the certificate that the hub presents to a new connection, in DER format."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(trusting / identity.CA)
    host, _, port = cloud.url.removeprefix("https://").partition(":")
    _, writer = await asyncio.open_connection(host, int(port), ssl=context)
    shown: bytes = writer.get_extra_info("ssl_object").getpeercert(True)
    writer.close()
    return shown


async def until_another(cloud: Hub, trusting: Path, before: bytes) -> None:
    async def other() -> bool:
        return await hubs_certificate(cloud, trusting) != before

    await until(other, "the hub shows another certificate")


# ---- revocation -----------------------------------------------------------------------------------------------------


@always_on_both_topologies
async def test_revoked_node_is_disconnected_and_can_rejoin(tmp_path: Path) -> None:
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        await cloud.join("edge-a", tmp_path / "a")
        await cloud.join("edge-b", tmp_path / "b")
        old, other = await raw(cloud.server, tmp_path / "a"), await raw(cloud.server, tmp_path / "b")
        for _ in range(2):
            await cloud.peers.receive(NodeOnline)
        await cloud.revoke("edge-a", "stolen")
        end = await closed(old)
        assert end.rcvd is not None
        assert (end.rcvd.code, end.rcvd.reason) == (1008, "its certificate was revoked: stolen")
        assert (await cloud.peers.receive(NodeOffline)).node == "edge-a"
        assert await forbidden(raw(cloud.server, tmp_path / "a")) == "its certificate was revoked: stolen"
        await until(lambda: NodesRejected(nodes=("edge-a",)) in cloud.peers.sent, "the leader learns of it", 60)
        async with client(cloud, tmp_path / "a") as http:  # the revoked certificate cannot be renewed
            answer = await certificate(http, "edge-a", csr())
            assert (answer.status_code, "was revoked" in answer.text) == (401, True)
        shutil.rmtree(tmp_path / "a")
        await cloud.join("edge-a", tmp_path / "a")  # a new token allows the node to rejoin
        await until(lambda: Environment().now() >= identity.read(tmp_path / "a").begins, "the new certificate is good")
        await raw(cloud.server, tmp_path / "a")
        assert (await cloud.peers.receive(NodeOnline)).node == "edge-a"
        await (await other.ping())
        assert cloud.counted("cut_revoked") == 1


async def test_long_unicode_revocation_reason_does_not_affect_other_nodes(tmp_path: Path) -> None:
    reason = "设备于三月三日在上海仓库被盗，请勿再次接入系统，如有疑问请联系运维团队负责人。"
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        for node in ("edge-a", "edge-b"):
            await cloud.join(node, tmp_path / node)
        revoked, other = await raw(cloud.server, tmp_path / "edge-a"), await raw(cloud.server, tmp_path / "edge-b")
        await cloud.revoke("edge-a", reason)
        end = await closed(revoked)
        assert end.rcvd is not None
        assert end.rcvd.code == 1008
        for reason_text in (end.rcvd.reason, await forbidden(raw(cloud.server, tmp_path / "edge-a"))):  # reconnects
            assert reason_text.startswith("its certificate was revoked: 设备于三月三日在上海仓库被盗")
        await (await other.ping())


@always_on_both_topologies
async def test_unreadable_revocation_list_blocks_only_new_connections(tmp_path: Path) -> None:
    async with hub(tmp_path) as cloud:
        cloud.secrets.write("beehive-revoked", {"revoked": b"{"})
        cloud.grant(600)
        await until(lambda: "list of revoked" in cloud.peers.module.waits_for, "it says what it waits for")
        assert (await cloud.online()).open_since == 0.0
        cloud.secrets.write("beehive-revoked", {"revoked": b"[]"})
        await cloud.lead()
        await cloud.join("edge-a", tmp_path / "a")
        websocket = await raw(cloud.server, tmp_path / "a")
        cloud.secrets.write("beehive-revoked", {"revoked": b"{"})
        failed = cloud.counted("keyring_failures")
        cloud.peers.publish(SecretChanged(name="beehive-revoked"))
        await until(lambda: cloud.counted("keyring_failures") > failed, "it could not be read")
        assert cloud.peers.module.waits_for == ""  # the hub stays ready for connected nodes
        await (await websocket.ping())


# ---- renewal --------------------------------------------------------------------------------------------------------


async def test_edge_renews_certificate_before_expiry_and_uses_it(tmp_path: Path) -> None:
    async with hub(tmp_path, certificate_lifetime=Duration(8)) as cloud:
        await cloud.lead()
        await cloud.join("edge-a", tmp_path / "a")
        before = identity.read(tmp_path / "a")
        async with edge(tmp_path / "a", cloud.server) as (uplink, host):
            await host.receive(CloudReached)
            await until(lambda: uplink.counters["renewals"] >= 1, "it renews")
            assert Environment().now() < before.ends
            await host.receive(CloudReached, timeout=5)
            await until(lambda: Environment().now() > before.ends + 0.5, "the first one ends")
            assert (await cloud.online()).sessions[0].node == "edge-a"
        after = identity.read(tmp_path / "a")
        assert after.ends > before.ends
        assert before.begins <= before.joined == after.joined, "it joined once"
        assert cloud.counted("cut_expired") == 0


@pytest.mark.exhaustive
async def test_session_closes_when_certificate_expires(tmp_path: Path) -> None:
    async with hub(tmp_path, certificate_lifetime=Duration(6)) as cloud:
        await cloud.lead()
        await cloud.join("edge-a", tmp_path / "a")
        end = await closed(await raw(cloud.server, tmp_path / "a"), timeout=20)
        assert end.rcvd is not None
        assert (end.rcvd.code, end.rcvd.reason) == (1008, "its certificate has expired")
        assert cloud.counted("cut_expired") == 1
        with pytest.raises(Exception):  # noqa: B017, PT011 - the error depends on TLS 1.3 timing
            await closed(await raw(cloud.server, tmp_path / "a"))
        await until(lambda: cloud.counted("handshake_certificate_has_expired") == 1, "counted by its reason")


async def test_expired_edge_rejoins_with_token_or_explains_how(tmp_path: Path) -> None:
    async with hub(tmp_path, certificate_lifetime=Duration(1)) as cloud:
        await cloud.lead()
        await cloud.join("edge-a", tmp_path / "a")
        await until(lambda: Environment().now() > identity.read(tmp_path / "a").ends, "it expires")
    async with hub(tmp_path, cloud.secrets) as cloud:
        await cloud.lead()
        about = identity.read(tmp_path / "a")
        ca, pair = ((tmp_path / "a" / name).read_bytes() for name in (identity.CA, identity.PAIR))
        moved = identity.About(about.node, cloud.url, about.begins, about.ends, about.ca)  # the hub has another port
        identity.store(tmp_path / "a", moved, ca, pair, b"")
        async with edge(tmp_path / "a", cloud.server) as (uplink, host):
            await until(lambda: uplink.counters["renewal_failures"], "the clock has been compared")
            failures = uplink.counters["dial_failures"]
            await until(lambda: uplink.counters["dial_failures"] > failures, "dials fail")
            trouble = (await host.ask(LinkState())).trouble
            assert "has expired; run `beehive edge join` on this host, or set edgehub.tokenFile" in trouble
        token = tmp_path / "token"
        token.write_text(cloud.secrets.token("edge-a", token_id="again") + "\n")
        async with edge(tmp_path / "a", cloud.server, token_file=str(token)) as (uplink, host):
            await host.receive(CloudReached)
        assert identity.read(tmp_path / "a").ends > Environment().now() + 86400


@pytest.mark.exhaustive
@pytest.mark.parametrize("cut", ["ca.crt", "node.pem", "identity.json"])
@pytest.mark.parametrize("elsewhere", [False, True], ids=["where it joined", "at another address"])
async def test_power_cut_during_renewal_leaves_valid_identity(
    tmp_path: Path, cut: str, elsewhere: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        await cloud.join("edge-a", tmp_path / "a")
        _, context = identity.load(tmp_path / "a")
        write = write_durably

        def cut_before(path: Path, data: bytes, mode: int) -> None:
            if path.name == cut:
                raise OSError("the power is gone")
            write(path, data, mode)

        with monkeypatch.context() as patched:
            patched.setattr(identity, "write_durably", cut_before)
            with pytest.raises(Exception, match="the power is gone"):
                await renew(
                    tmp_path / "a", cloud.url.replace("127.0.0.1", "localhost") if elsewhere else "", Through(context)
                )
        async with edge(tmp_path / "a", cloud.server) as (_, host):
            await host.receive(CloudReached)


# ---- the hub's certificate and CA -----------------------------------------------------------------------------------


@pytest.mark.exhaustive
async def test_hub_certificate_is_replaced_without_dropping_connections(tmp_path: Path) -> None:
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        await cloud.join("edge-a", tmp_path / "a")
        websocket = await raw(cloud.server, tmp_path / "a")
        await cloud.peers.receive(NodeOnline)
        before = await hubs_certificate(cloud, tmp_path / "a")
        cloud.secrets.write("beehive-hub", {})  # as if another replica or an operator had removed it
        cloud.peers.publish(SecretChanged(name="beehive-hub"))
        await until_another(cloud, tmp_path / "a", before)
        await websocket.send(wire.to_cloud(report(1), "edge-a", "m-1", 1.0).decode())
        assert (await cloud.peers.receive(NodeMessage)).node == "edge-a"
        assert cloud.peers.all_of(NodeOffline) == []


@always_on_both_topologies
async def test_ca_is_rotated_with_overlap_and_then_retired(tmp_path: Path) -> None:
    """During the overlap, nodes can connect with the old CA, join and renew. After retirement the old CA is
    rejected.
    """
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        await cloud.join("edge-a", tmp_path / "a")
        shutil.copytree(tmp_path / "a", tmp_path / "left behind")
        standing = await raw(cloud.server, tmp_path / "a")
        await cloud.peers.receive(NodeOnline)
        old = await hubs_certificate(cloud, tmp_path / "a")
        made = await change_ca(cloud, lambda one: pki.rotate(one, Environment().now()))
        await until_another(cloud, tmp_path / "a", old)
        await (await standing.ping())
        assert cloud.peers.all_of(NodeOffline) == []  # no node was disconnected
        await cloud.join("edge-b", tmp_path / "b")  # trusts only the new CA
        async with edge(tmp_path / "b", cloud.server) as (_, host):
            await host.receive(CloudReached)
        async with edge(tmp_path / "a", cloud.server) as (
            uplink,
            host,
        ):  # trusts only the old CA, and relies on the cross-signature
            await host.receive(CloudReached)
            uplink._renewer._draw = 0.0
            uplink._renewer._changed.set()
            await until(lambda: uplink.counters["renewals"] == 1, "it hears of the new CA and renews")
        ours = x509.load_pem_x509_certificate((tmp_path / "a" / identity.PAIR).read_bytes())
        ours.verify_directly_issued_by(x509.load_der_x509_certificate(made.ca.certificate))
        assert (tmp_path / "a" / identity.CA).read_bytes() == pki.to_pem(made.ca.certificate)
        other = await raw(cloud.server, tmp_path / "left behind")  # the old CA is still trusted
        await change_ca(cloud, pki.retire)
        end = await closed(other)  # every node must authenticate again
        assert end.rcvd is not None
        assert end.rcvd.code == 1012
        with pytest.raises((OSError, EOFError, InvalidHandshake)):
            await raw(cloud.server, tmp_path / "left behind", context=trusting_any_hub(tmp_path / "left behind"))
        await until(lambda: metrics.refused(cloud.module.counters, 0)["unknown_ca",] == 1, "it is the hub that refuses")
        async with edge(tmp_path / "a", cloud.server) as (_, host):
            await host.receive(CloudReached)


async def test_connected_node_gets_new_ca_and_survives_retirement(
    tmp_path: Path,
) -> None:
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        for node in ("edge-a", "legacy"):
            await cloud.join(node, tmp_path / node)
        legacy = await raw(cloud.server, tmp_path / "legacy", own=False)
        async with edge(tmp_path / "edge-a", cloud.server) as (uplink, host):
            await host.receive(CloudReached)
            uplink._renewer._draw = 0.0  # renew at the start of the ten-minute window
            await change_ca(cloud, lambda one: pki.rotate(one, Environment().now()))
            await until(lambda: uplink.counters["renewals"] == 1, "it renews")
            await host.receive(CloudReached)
            await legacy.send(json.dumps({"header": {"msg_id": "m"}, "route": {"operation": "ping"}}))
            first = json.loads(await legacy.recv())
            assert first["route"]["operation"] == "response", "a real EdgeCore was told nothing that it does not know"
            await change_ca(cloud, pki.retire)
            await host.receive(CloudReached)  # every node must authenticate again


# ---- the clock ---------------------------------------------------------------------------------------------------


def at_time(clock):
    """Return an environment with libfaketime, so that the TLS library also sees the wrong time."""
    # The `faketime` command would be an extra process between the test and the agent.
    preload = subprocess.run(("faketime", "-f", clock, "printenv", "LD_PRELOAD"), capture_output=True, check=True)
    faked = {"LD_PRELOAD": preload.stdout.decode().strip(), "FAKETIME": clock, "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
    return {**os.environ, **faked}


@contextlib.asynccontextmanager
async def agent_at(tmp_path, clock):
    """Run a joined agent as a process with this clock, and yield its hub."""
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        await cloud.join("edge-a", tmp_path / "a")
        config = tmp_path / "edge.yaml"
        config.write_text(json.dumps({
            "runtime": {"data": str(tmp_path / "data"), "admin": {"port": 0}},
            "edgehub": {"servers": [cloud.server], "identity": str(tmp_path / "a")},
            "upgrader": {"root": str(tmp_path / "root"), "serviceManager": "process"},
        }))  # fmt: skip
        command = (*COMMAND, "--mode", "edge", "--config", str(config))
        with (tmp_path / "log").open("wb") as log:
            agent = subprocess.Popen(command, env=at_time(clock), stdout=log, stderr=log)
        try:
            yield cloud
        finally:
            agent.terminate()
            await asyncio.to_thread(agent.wait, 20)
        assert agent.returncode == 0, (tmp_path / "log").read_text()


@pytest.mark.exhaustive
@pytest.mark.parametrize("clock", ["@1970-01-01 00:00:30", "@2020-01-01 00:00:00"])
async def test_clock_behind_at_boot_does_not_lock_host_out(tmp_path: Path, clock: str) -> None:
    async with agent_at(tmp_path, clock) as cloud:
        online = await cloud.peers.receive(NodeOnline, timeout=20)
        assert online.node == "edge-a"


@pytest.mark.root
async def test_clock_two_years_ahead_is_named_instead_of_the_certificate(tmp_path):
    async with agent_at(tmp_path, "+2y"):
        await asyncio.to_thread(wait_until, lambda: "set the clock" in (tmp_path / "log").read_text(), "the log", 60)
        for verb in ("status", "doctor"):
            command = (*COMMAND, "edge", verb, "--config", str(tmp_path / "edge.yaml"))
            done = await asyncio.to_thread(subprocess.run, command, env=at_time("+2y"), capture_output=True, text=True)
            assert "ahead of the hub's" in done.stdout
            assert "edge join" not in done.stdout

"""The etcd client's endpoints, certificates and addresses. Each fault gets a clear message, and none is fatal."""

import asyncio
import datetime
import socket
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
import trustme

from beehive.config import Duration
from beehive.errors import UnavailableError
from modules.etcdmanager.config import Config
from modules.etcdmanager.probe.client import EtcdClient
from modules.etcdmanager.probe.errors import RefusedError
from modules.etcdmanager.probe.snapshot import ClusterSnapshot
from tests.support.etcd.cycles import config, follower
from tests.support.hub.throttle import Throttle
from tests.support.servers.etcd import EtcdCluster, Identity
from tests.support.servers.store import Etcd


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EtcdCluster]:
    """Three members that these tests do not modify."""
    made = EtcdCluster.started(tmp_path_factory.mktemp("etcd") / "port")
    yield made
    made.remove()


async def probe(made: Config) -> ClusterSnapshot:
    etcd = EtcdClient(made)
    try:
        return (await etcd.probe_cluster({}, frozenset(), frozenset())).observed
    finally:
        await etcd.close()


async def problem(made: Config) -> str:
    with pytest.raises(UnavailableError) as refused:
        await probe(made)
    return refused.value.reason


async def test_every_member_is_probed_at_its_own_address(cluster: EtcdCluster) -> None:
    observed = await probe(config(cluster))
    assert sorted(member.name for member in observed.members) == ["server-1", "server-2", "server-3"]
    assert {number: probe.member_id for number, probe in observed.probes.items()} == {n: n for n in observed.probes}
    assert len({probe.leader for probe in observed.probes.values()}) == 1
    assert observed.fenced
    assert observed.endpoint_problems == {}
    assert observed.cluster_id


@pytest.mark.exhaustive
async def test_one_working_endpoint_suffices_and_failing_ones_are_reported(
    cluster: EtcdCluster, tmp_path: Path
) -> None:  # fmt: skip
    good = cluster.members[0].client_url
    with socket.create_server(("127.0.0.1", 0)) as mute, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        silent, dead = (f"https://127.0.0.1:{one.getsockname()[1]}" for one in (mute, closed))
        bad = {
            "nonsense": "nonsense is not a client URL of etcd; write one like https://10.0.0.1:2379",
            "https://127.0.0.1:99999": "https://127.0.0.1:99999 is not a client URL of etcd; write one like "
            "https://10.0.0.1:2379",
            "https://127.0.0.1/x": "https://127.0.0.1/x is not a client URL of etcd; write one like "
            "https://10.0.0.1:2379",
            dead: "connection refused",
            silent: "did not respond in 1 s",
            good.replace(
                "https", "http"
            ): "the connection was closed immediately; write https:// if the member uses TLS",
        }
        observed = await probe(config(cluster, endpoints=(*bad, good)))
    assert dict(observed.endpoint_problems) == bad
    assert len(observed.members) == 3


@pytest.mark.exhaustive
async def test_endpoint_that_is_not_a_client_url_gets_short_error(cluster: EtcdCluster) -> None:
    """The endpoint is a peer port, which speaks TLS and HTTP but not the client API."""
    peer = cluster.members[0].peer_url
    observed = await probe(config(cluster, endpoints=(peer, cluster.members[1].client_url)))
    assert list(observed.endpoint_problems) == [peer]
    assert len(observed.endpoint_problems[peer]) < 300


@pytest.mark.exhaustive
async def test_known_members_are_used_when_all_endpoints_fail(etcd_cluster: EtcdCluster) -> None:
    only = follower(etcd_cluster)
    etcd = EtcdClient(config(etcd_cluster, endpoints=(only.client_url,)))
    try:
        await etcd.probe_cluster({}, frozenset(), frozenset())
        only.process.kill()
        observed = (await etcd.probe_cluster({}, frozenset(), frozenset())).observed
        assert observed.fenced
        assert dict(observed.endpoint_problems) == {only.client_url: "connection refused"}
        etcd_cluster.start(only)
        async with asyncio.timeout(5):
            while (await etcd.probe_cluster({}, frozenset(), frozenset())).observed.endpoint_problems:  # noqa: ASYNC110
                await asyncio.sleep(0.05)
    finally:
        await etcd.close()


@pytest.mark.exhaustive
async def test_over_ipv6(cluster: EtcdCluster) -> None:
    """The members listen on IPv4, so the test puts a relay on ::1."""
    port = int(cluster.members[0].client_url.rpartition(":")[2])
    relay = Throttle(1e9, "::1")
    try:
        url = f"https://[::1]:{relay.through(port)}"
        observed = await probe(config(cluster, endpoints=(url,)))
        assert (len(observed.members), dict(observed.endpoint_problems)) == (3, {})
    finally:
        relay.close()


def other_ca(cluster: EtcdCluster, directory: Path) -> Identity:
    """Return an identity that trusts a CA which did not issue the members' certificates."""
    file = directory / "other-ca.pem"
    trustme.CA().cert_pem.write_to_path(str(file))
    return replace(cluster.client, ca=file)


def expired(cluster: EtcdCluster, directory: Path) -> Identity:
    """Return an identity from the correct CA that has expired."""
    yesterday = datetime.datetime.now(datetime.UTC) - datetime.timedelta(days=1)
    leaf = cluster.authority.issue_cert("127.0.0.1", not_after=yesterday)
    leaf.cert_chain_pems[0].write_to_path(str(directory / "old.pem"))
    leaf.private_key_pem.write_to_path(str(directory / "old-key.pem"))
    return Identity(cluster.client.ca, directory / "old.pem", directory / "old-key.pem")


async def test_certificate_faults_have_distinct_messages(cluster: EtcdCluster, tmp_path: Path) -> None:
    only = {"endpoints": (cluster.members[0].client_url,)}
    cases = {
        "it does not know the CA of our client certificate": config(cluster, cluster.stranger, **only),
        "our client certificate has expired": config(cluster, expired(cluster, tmp_path), **only),
        "its certificate is from a CA that is not in etcdmanager.caFile": config(
            cluster, other_ca(cluster, tmp_path), **only
        ),
        "it requires a client certificate; set etcdmanager.certFile and keyFile": Config(
            endpoints=only["endpoints"], ca_file=str(cluster.client.ca), probe_timeout=Duration(1)
        ),
    }
    for sentence, made in cases.items():
        assert await problem(made) == f"{only['endpoints'][0]}: {sentence}"


@pytest.mark.exhaustive
async def test_missing_or_invalid_certificate_file_is_reported(cluster: EtcdCluster, tmp_path: Path) -> None:
    only = {"endpoints": (cluster.members[0].client_url,)}
    missing = await problem(config(cluster, replace(cluster.client, key=tmp_path / "none.pem"), **only))
    assert f"{tmp_path}/none.pem: No such file or directory; etcdmanager needs it for TLS" in missing
    (tmp_path / "garbage.pem").write_text("garbage")
    garbage = await problem(config(cluster, replace(cluster.client, certificate=tmp_path / "garbage.pem"), **only))
    assert "garbage.pem" in garbage
    assert "are not a valid CA, certificate and matching key" in garbage


@pytest.mark.exhaustive
async def test_replaced_certificates_are_used_in_next_cycle(cluster: EtcdCluster, tmp_path: Path) -> None:
    files = [tmp_path / name for name in ("ca.pem", "cert.pem", "key.pem")]

    def put(identity: Identity) -> None:
        for file, source in zip(files, (identity.ca, identity.certificate, identity.key), strict=True):
            fresh = file.with_suffix(".new")
            fresh.write_bytes(source.read_bytes())
            fresh.replace(file)

    put(cluster.stranger)
    etcd = EtcdClient(config(cluster, Identity(*files)))
    try:
        with pytest.raises(UnavailableError):
            await etcd.probe_cluster({}, frozenset(), frozenset())
        put(cluster.client)
        assert len((await etcd.probe_cluster({}, frozenset(), frozenset())).observed.probes) == 3
        put(cluster.issue("client-2"))
        assert len((await etcd.probe_cluster({}, frozenset(), frozenset())).observed.probes) == 3
        assert etcd.channels.reloads == 2
        put(cluster.stranger)
        with pytest.raises(UnavailableError):
            await etcd.probe_cluster({}, frozenset(), frozenset())
    finally:
        await etcd.close()


async def test_refusal_to_list_the_members_is_quoted(tmp_path):
    plain = Etcd.started(tmp_path)
    try:
        plain.ctl("user", "add", "root:secret")
        plain.ctl("auth", "enable")
        with pytest.raises(RefusedError, match=r"etcd refuses Beehive's requests: .*etcdserver: user name is empty"):
            await probe(Config(endpoints=(plain.url,)))
    finally:
        plain.remove()

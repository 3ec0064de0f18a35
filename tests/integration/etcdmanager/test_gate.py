"""What the quorum gate says about faults that leave every member responding."""

import asyncio
import time

import pytest
from aetcd import rpc

from beehive_cli.etcd import status as console
from modules.etcdmanager.metrics import gauge_values
from tests.support.etcd.faults import FORCE, FaultyCluster
from tests.support.etcd.gate import open_gate
from tests.support.tools.waiting import wait_until


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    with FaultyCluster(tmp_path_factory.mktemp("etcd"), 3) as made:
        yield made


@pytest.fixture
def cluster(shared):
    yield shared
    shared.heal()


async def test_node_waits_until_the_other_follower_has_caught_up(cluster):
    async with open_gate(cluster) as gate:
        leader, slow, other = cluster.settle()
        cluster.slow_link(slow)
        closed = await gate.closed()
        assert closed.keys() == {leader, slow, other}
        assert f"{slow}: it does not catch up with the leader" in closed[other]
        assert (gate.row(slow).status, gate.report.healthy) == ("True", False)
        cluster.heal()
        await gate.opens()


async def test_followers_that_reach_only_the_leader_could_not_replace_it(cluster):
    async with open_gate(cluster) as gate:
        leader, one, other = cluster.settle()
        cluster.links.cut.add(frozenset((one, other)))
        async with asyncio.timeout(30):
            while f"{one}: it is not connected to {other}" not in (await gate.closed()).get(leader, ""):  # noqa: ASYNC110
                await asyncio.sleep(0.3)


@pytest.mark.parametrize(
    ("fault", "why"),
    [
        ("expire", "server-2: its server certificate expired at 20"),
        ("expire_peer", "server-2: its peer certificate expired at 20"),
        ("foreign_peer", "server-2: its peer certificate is from another CA"),
        ("firewall", "server-2: Beehive cannot open a new connection to https://127.0.0.1:"),
    ],
)
async def test_gate_closes_when_only_the_open_connections_work(cluster, fault, why):
    async with open_gate(cluster) as gate:
        getattr(cluster, fault)("server-2")
        closed = await gate.closed()
        assert all(why in closed[name] for name in cluster.voters)
        assert gate.report.may_go_down.startswith("Unknown" if fault == "firewall" else "No")
        assert (gate.report.responding, gate.report.healthy) == (3, False)


async def test_expiry_is_announced_weeks_before_and_closes_the_gate_minutes_before(cluster):
    async with open_gate(cluster) as gate:
        assert not gate.report.warnings
        cluster.expire("server-3-peer", in_days=21)
        await gate.opens()
        assert "Warning: the peer certificate of server-3 expires at" in "".join(
            console.lines(gate.report, time.time())
        )
        result = gate.result
        ends = gauge_values(result.observed, result.evaluation, 0)["etcd_certificate_expiry_timestamp_seconds"]
        assert round((ends - time.time()) / 86400) == 21
        cluster.expire("server-3-peer", in_days=5 / 1440)
        assert "its peer certificate expires at" in (await gate.closed())["server-3"]


async def test_peer_certificates_of_their_own_ca_are_read_without_a_rejection(tmp_path):
    """K3s has such a CA. The members keep their open connections here, so they need not trust it."""
    with FaultyCluster(tmp_path, 3) as cluster:
        async with open_gate(cluster, distribution="k3s") as gate:
            for name in cluster.voters:
                cluster.foreign_peer(name)
            await gate.opens()
            result = gate.result
            assert [bool(one.peer.validity) for one in result.observed.inspections.values()] == [True] * 3
            assert "rejected connection" not in cluster["server-1"].process.tail(100_000)


async def test_member_from_an_older_snapshot_is_named_and_not_removed(cluster):
    async with open_gate(cluster) as gate:
        cluster.restore_older("server-3")
        cluster.settle()
        await asyncio.sleep(1.5)  # The observer's channels reconnect within a second.
        old, new = (cluster.status(name).header.revision for name in ("server-3", "server-1"))
        for _ in range(2):
            closed = await gate.closed()
            assert all("server-3: its data differs" in closed[name] for name in cluster.voters)
            assert gate.row("server-3").why.endswith(f"(revision {old} against {new})")
            assert [one.member for one in gate.report.members if one.is_doubtful] == ["server-3"]
        assert gate.row("server-3").may_be_removed == "yes" != gate.row("server-1").may_be_removed


@pytest.mark.exhaustive
async def test_other_data_at_the_same_revision_is_found(tmp_path):
    with FaultyCluster(tmp_path, 3) as cluster:
        async with open_gate(cluster) as gate:
            base, snapshots = cluster.save(), []
            for value in ("one", "other"):
                cluster.restore(dict.fromkeys(cluster.voters, base))
                cluster.ctl("put", "key", value)
                snapshots.append(cluster.save())
            cluster.restore({**dict.fromkeys(cluster.voters, snapshots[0]), "server-2": snapshots[1]})
            await asyncio.sleep(1.5)
            assert "server-2: its data differs" in (await gate.closed())["server-1"]
            assert len({cluster.status(name).header.revision for name in cluster.voters}) == 1


@pytest.mark.exhaustive
@pytest.mark.parametrize("fault", ["restore_apart", "force_new_cluster"])
async def test_split_cluster_is_named_and_fulfils_no_removal(cluster, fault):
    async with open_gate(cluster, endpoints=(cluster["server-1"].client_url,)) as gate:
        getattr(cluster, fault)("server-1")
        await asyncio.sleep(1.5)
        gate.watch.removals = frozenset({"node-of-server-2", "node-of-server-3"})
        for _ in range(3):
            closed = await gate.closed()
            assert all("is not in the same cluster as" in closed[name] for name in cluster.voters)
            assert not gate.result.evaluation.removals.fulfilled


@pytest.mark.exhaustive
async def test_flag_that_was_left_after_a_recovery_closes_the_gate(cluster):
    async with open_gate(cluster) as gate:
        cluster.save()
        cluster.remove()
        for name in cluster.voters:  # The flag has no effect on a member without data.
            cluster.run(name, *([FORCE] if name == "server-1" else []))
        cluster.settle()
        await asyncio.sleep(1.5)
        assert "server-1: it still runs with --force-new-cluster" in (await gate.closed())["server-1"]
        cluster.run("server-1", FORCE)
        cluster.wait_healthy(cluster["server-1"])
        assert len(cluster.ctl("member", "list").splitlines()) == 1


async def test_refusal_after_auth_enable_is_unknown(cluster):
    async with open_gate(cluster) as gate:
        victim = cluster.settle()[1]
        cluster.ctl("user", "add", "root:secret")
        cluster.ctl("auth", "enable")
        cluster.kill(victim)
        try:
            assert "etcdserver: permission denied" in (await gate.closed())["server-1"]
            for line in console.lines(gate.report, time.time())[-2:]:
                assert "  Unknown: etcd refuses Beehive's requests: " in line
        finally:
            cluster[victim].process.start()
            wait_until(lambda: cluster.has_leader(victim), "it has a leader", 60)
            cluster.ctl("--user=root:secret", "auth", "disable")


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("cycles", [5, pytest.param(150, marks=pytest.mark.exhaustive)])
@pytest.mark.exhaustive
async def test_heavy_writes_and_compactions_do_not_close_the_gate(cluster, cycles, monkeypatch):
    monkeypatch.setattr("modules.etcdmanager.probe.hashes._HASHED_PER_SECOND", 1e12)
    async with open_gate(cluster) as gate:
        with cluster.writing(writers=8, pause=0):
            for _ in range(cycles):
                assert cluster.put("server-1")
                request = rpc.CompactionRequest(revision=cluster.status("server-1").header.revision)
                compaction = rpc.KVStub(cluster.channel("server-1")).Compact.future(request)
                assert await gate.closed() == {}
                compaction.result(30)

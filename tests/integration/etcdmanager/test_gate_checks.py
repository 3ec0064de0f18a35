"""The gate's hashes, heartbeats and handshakes on each version of etcd, and what it says when one of them fails."""

import asyncio
import re
import time
import warnings
from dataclasses import replace

import httpx
import pytest

from modules.etcdmanager import direct
from modules.etcdmanager.probe import debugvars
from modules.etcdmanager.probe.heartbeats import heartbeat_size
from tests.support.etcd.cycles import config
from tests.support.etcd.faults import FaultyCluster
from tests.support.etcd.gate import observing, open_gate
from tests.support.etcd.k3s_layout import K3sCluster
from tests.support.servers.build import ETCD, NEW_ETCD, OLD_ETCD, PACKAGED_ETCD, build

pytestmark = [pytest.mark.timeout(900)]


def slow(*values):
    return pytest.param(*values, marks=pytest.mark.exhaustive)


def version(value):
    return getattr(value, "version", None)


def diverge(cluster, name):
    """Give the member other data at the same revision, after the last compaction."""
    compact(cluster)
    base, snapshots = cluster.save(), []
    for value in ("one", "other"):
        cluster.restore(dict.fromkeys(cluster.voters, base))
        cluster.ctl("put", "key", value)
        snapshots.append(cluster.save())
    cluster.restore({**dict.fromkeys(cluster.voters, snapshots[0]), name: snapshots[1]})


def compact(cluster):
    cluster.settle()
    cluster.ctl("get", "nothing")
    # A large database can take longer than etcdctl's default of five seconds.
    cluster.ctl("compact", "--physical", "--command-timeout=50s", str(cluster.status("server-1").header.revision))


def scans(cluster):
    client = httpx.Client(verify=cluster.client.context(), trust_env=False, timeout=60)
    with client:
        pages = [client.get(f"{one.client_url}/metrics").text for one in cluster.members]
    return [re.search(r"\netcd_mvcc_hash_rev_duration_seconds_count (\d+)", one)[1] for one in pages]


async def test_difference_stands_while_hashes_fail_and_for_the_next_observer(tmp_path):
    with FaultyCluster(tmp_path, 3) as cluster:
        diverge(cluster, "server-2")
        async with observing(cluster) as first:
            await first.wait_for_reason("server-2: its data differs")
            for fault in (cluster.slow_hash, cluster.failing_hash):
                fault("server-3")
                assert "server-2: its data differs" in (await first.closed())["server-1"]
        async with observing(cluster) as unaware:
            await unaware.wait_for_reason("the members' data could not be compared (no hash from https://")
        async with observing(cluster) as second:
            second.stored = first.stored
            assert "server-2: its data differs" in (await second.closed())["server-1"]
            cluster.heal()
            await second.opens()
            assert not second.report.findings


@pytest.mark.parametrize("program", [ETCD, slow(OLD_ETCD)], ids=version)
async def test_hashes_of_compactions_need_no_scan(tmp_path, program):
    with FaultyCluster(tmp_path, 3, build(program)) as cluster:
        async with open_gate(cluster) as gate:
            compact(cluster)
            await asyncio.sleep(2)  # Only the member that was asked has certainly finished.
            await gate.opens()
            before = scans(cluster)
            for _ in range(3):
                compact(cluster)
                await gate.opens()
                assert all(one.hash for one in gate.result.observed.inspections.values())
            assert scans(cluster) == before


@pytest.mark.exhaustive
async def test_difference_is_found_in_a_large_database_with_and_without_a_scan(tmp_path):
    with FaultyCluster(tmp_path, 3) as cluster:
        leader = cluster.settle()[0]
        assert all(cluster.put(leader, b"x" * 1_000_000, seconds=60) for _ in range(270))
        diverge(cluster, "server-2")
        for is_scanned in (True, False):
            before = scans(cluster)
            async with observing(cluster) as gate:
                await gate.wait_for_reason("server-2: its data differs")
            assert min(one.db_in_use for one in gate.result.observed.probes.values()) > 256e6
            assert (scans(cluster) != before) == is_scanned
            compact(cluster)
            await asyncio.sleep(5)


@pytest.mark.parametrize(("layout", "program"), [(K3sCluster, ETCD), slow(FaultyCluster, ETCD)], ids=version)
@pytest.mark.exhaustive
async def test_frozen_link_is_found_and_stands_while_the_metrics_fail(tmp_path, layout, program):
    with layout(tmp_path, 3, build(program)) as cluster:
        async with open_gate(cluster) as gate:
            leader, one, other = cluster.settle()
            cluster.links.frozen.add(frozenset((one, other)))
            await gate.wait_for_reason(f"{one}: the heartbeats of another member do not reach it")
            for fault in (cluster.slow_metrics, cluster.failing_metrics):
                for name in cluster.voters:
                    fault(name)
                assert f"{one}: " in (await gate.closed())[leader]
            for name in cluster.voters[:2]:  # The observer of the first writes the report.
                cluster.heal()
                await gate.opens()
                cluster.failing_metrics(name)
                await gate.wait_for_reason("could not be checked")


@pytest.mark.parametrize(
    ("layout", "program"),
    [(FaultyCluster, PACKAGED_ETCD), *(slow(a, b) for a in (FaultyCluster, K3sCluster) for b in (OLD_ETCD, ETCD))],
    ids=version,
)
async def test_observing_is_quiet_and_opens_on_an_idle_compacted_cluster(tmp_path, layout, program):
    def complaints():
        lines = (line for one in cluster.members for line in one.process.log.read_text().splitlines())
        return [line for line in lines if re.search("rejected conn|handshake|grpc|http2?: |transport", line)]

    with layout(tmp_path, 3, build(program)) as cluster, warnings.catch_warnings(action="error", category=UserWarning):
        compact(cluster)
        before = complaints()
        async with observing(cluster) as gate:
            for _ in range(5):
                await gate.opens()
            assert complaints() == before
        assert not gate.report.unobserved
        assert len(gate.result.observed.own_certificates) == 2
        distribution = "k3s" if layout is K3sCluster else ""
        report = await direct.probe_once(config(cluster, distribution=distribution), time.time())
        assert (report.healthy, bool(report.unobserved)) == (True, layout is K3sCluster)


@pytest.mark.exhaustive
@pytest.mark.parametrize(("old", "new"), [(PACKAGED_ETCD, OLD_ETCD), (OLD_ETCD, ETCD), (ETCD, NEW_ETCD)], ids=version)
async def test_sizes_of_heartbeats_are_those_of_etcd_during_an_upgrade(tmp_path, old, new):
    async def received(name):
        return (await debugvars.metrics(cluster[name].client_url, config(cluster), 30)).heartbeats

    with FaultyCluster(tmp_path, 3, build(old)) as cluster:
        async with open_gate(cluster) as gate:
            for index, name in enumerate(cluster.voters[:2]):
                cluster.members[index] = replace(cluster[name], argv=(str(build(new)), *cluster[name].argv[1:]))
                cluster.run(name)
                cluster.settle()
                await gate.opens()
                first = {one: await received(one) for one in cluster.voters}
                await asyncio.sleep(30)
                for one in cluster.voters:
                    last, others = await received(one), set(cluster.voters) - {one}
                    size = sum(heartbeat_size(gate.row(other).version, gate.row(one).version) for other in others)
                    beats = (last.received - first[one].received) / size
                    assert beats == pytest.approx((last.asked - first[one].asked) * 3 / 5, abs=1.1)


async def test_metrics_that_were_never_there_are_reported_unless_they_are_configured(tmp_path):
    with FaultyCluster(tmp_path, 3) as cluster:
        cluster.failing_metrics("server-2")
        async with open_gate(cluster) as gate:
            assert "the links of server-2 are not checked" in gate.report.unobserved[0]
        for name, why in (("server-2", "responds with HTTP 404"), ("server-1", "belongs to another member")):
            async with observing(cluster, metrics_url=cluster[name].client_url.replace("127.0.0.1", "{host}")) as gate:
                await gate.wait_for_reason(why)

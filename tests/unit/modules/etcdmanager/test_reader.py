"""A process without endpoints publishes the verdict of the report that another process stored."""

import asyncio

import msgspec
import pytest

from beehive.environment import rfc3339
from beehive.messages.etcd import QuorumEvaluated
from beehive.messages.kubernetes import GetConfigMap, LeadershipChanged, Unreachable
from modules.etcdmanager.config import Config
from modules.etcdmanager.publish.gate_input import verdict
from modules.etcdmanager.publish.report import KEY
from modules.etcdmanager.reader import ReportReader
from tests.support.console.etcd import report_of
from tests.support.etcd.members import DEAD, NODES, NOW, THREE, WELL
from tests.support.fakes.peers import alone
from tests.support.fakes.virtual_time import START

ONE_DEAD = {**WELL, 3: DEAD}


def stored(report):
    return {KEY: msgspec.json.encode(report).decode()}


async def verdict_after(peers, answer, seconds=16):
    peers.answer(GetConfigMap, lambda _: answer)
    await asyncio.sleep(seconds)
    return peers.all_of(QuorumEvaluated)[-1]


@pytest.mark.virtual_time
async def test_verdict_follows_the_stored_report(environment):
    async with alone(ReportReader(Config(distribution="kubeadm"), environment), environment=environment) as peers:
        nothing = await verdict_after(peers, {})
        assert (nothing.known, nothing.nodes) == (False, ())
        assert nothing.node_selector == {"node-role.kubernetes.io/control-plane": ""}
        assert "etcd.distribution" in nothing.reason
        assert peers.all_of(QuorumEvaluated)[0].nodes is None

        degraded = await verdict_after(peers, stored(report_of(THREE, ONE_DEAD, now=START + 10)))
        assert (degraded.known, degraded.critical_nodes) == (True, ("server-1", "server-2"))
        assert (degraded.observed_at, degraded.valid_until) == (START + 10, START + 65)

        for answer in (Unreachable("the API server is down"), {KEY: "{}"}, {}):
            lost = await verdict_after(peers, answer)
            assert (lost.known, lost.nodes) == (False, tuple(NODES))


@pytest.mark.virtual_time
async def test_new_leader_reads_at_once_and_more_often(environment):
    async with alone(ReportReader(Config(), environment), environment=environment) as peers:
        await verdict_after(peers, stored(report_of(now=START)), 1)
        peers.publish(LeadershipChanged(until=1e12))
        await asyncio.sleep(11)
        assert len(peers.all_of(GetConfigMap)) == 4


@pytest.mark.virtual_time
async def test_writers_clock_cannot_make_a_report_newer_than_its_first_reading(environment):
    async with alone(ReportReader(Config(), environment), environment=environment) as peers:
        assert (await verdict_after(peers, stored(report_of(now=START + 25)), 100)).observed_at == START
        ahead = await verdict_after(peers, stored(report_of(now=START + 3600)))
        assert not ahead.known
        assert "check the clocks" in ahead.reason


def test_released_report_has_a_verdict():
    released = msgspec.structs.replace(report_of(THREE, ONE_DEAD), nodes=None, critical_nodes=(), heartbeat=300)
    found = verdict(released, {})
    assert (found.nodes, found.critical_nodes) == (tuple(NODES), ("server-1", "server-2"))
    assert found.valid_until == NOW + 55


def test_member_without_a_node_is_attributed_to_the_node_of_its_name():
    found = verdict(report_of(THREE, ONE_DEAD, {}), {})
    assert (found.nodes, found.critical_nodes) == (("m-1", "m-2", "m-3"), ("m-1", "m-2"))


@pytest.mark.parametrize("as_of", ["yesterday", rfc3339(0)])
def test_report_with_an_invalid_time_has_expired(as_of):
    assert verdict(msgspec.structs.replace(report_of(), as_of=as_of), {}).valid_until < NOW

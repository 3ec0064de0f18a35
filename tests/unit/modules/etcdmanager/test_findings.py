"""Findings stand until their check has been made again, and a check without a result keeps the gate closed."""

import asyncio
import math
import random
import warnings

import pytest
import trustme
from msgspec.structs import replace

from beehive.messages.etcd import QuorumEvaluated
from beehive.messages.kubernetes import GetConfigMap, LeadershipChanged, Unreachable
from modules.etcdmanager.config import Config
from modules.etcdmanager.decide.voter_checks import Standing, link_warnings
from modules.etcdmanager.module import EtcdManager
from modules.etcdmanager.probe.handshakes import own_certificates
from modules.etcdmanager.probe.heartbeats import HeartbeatCounter, Link, Sample
from modules.etcdmanager.probe.snapshot import Handshake, Inspection, Links
from modules.etcdmanager.publish.sharing import own_links, with_shared_links
from tests.support.console.etcd import report_of
from tests.support.etcd.k3s_layout import with_serial_zero
from tests.support.etcd.members import DEAD, NODES, NOW, answer, evaluated, member, observed
from tests.support.etcd.nodes import FakeInformer, node
from tests.support.etcd.scripted_cluster import cluster
from tests.support.fakes.peers import alone

__all__ = ["cluster"]
GOOD = Inspection(
    Handshake(""), Handshake(""), revisions=(1, 1), hash=1, forces_new_cluster=False, links=Links(complete=True)
)


def five(last, **more):
    """Return five voters, of which the last has this inspection, or is dead without one."""
    numbers = range(1, 6)
    probes = {one: answer(one) if one < 5 or last else DEAD for one in numbers}
    inspections = dict.fromkeys(range(1, 5), GOOD) | ({5: last} if last else {})
    nodes = {f"server-{one}": f"m-{one}" for one in numbers}
    return observed(tuple(map(member, numbers)), probes, nodes, inspections=inspections, **more)


@pytest.mark.parametrize(
    "fault",
    [{"hash": 2}, {"forces_new_cluster": True}, {"links": Links(complete=False)}]
    + [{port: Handshake("", invalid="bad")} for port in ("client", "peer")],
)
def test_finding_stands_until_it_is_disproved_and_allows_a_repair(fault):
    found = evaluated(five(replace(GOOD, **fault)))
    unanswered = evaluated(five(Inspection()), found.memory)
    assert unanswered.quorum.critical == found.quorum.critical != ()
    down = evaluated(five(None), unanswered.memory)
    assert down.findings[5].text == found.findings[5].text
    assert down.quorum.critical == found.quorum.critical[:-1]
    assert evaluated(five(GOOD), down.memory).quorum.spare
    assert not evaluated(observed(), down.memory).memory.findings, "the member has been removed"


def test_agreement_of_a_minority_disproves_nothing():
    found = evaluated(five(replace(GOOD, hash=2)))
    assert 5 in evaluated(replace(five(GOOD), inspections={4: GOOD, 5: GOOD}), found.memory).findings


def test_check_without_a_result_holds_every_running_member():
    assert "could not be compared (late)" in evaluated(five(GOOD, why_not_compared="late")).quorum.unknown
    for links in (Links(), Links(problem="late")):
        assert len(evaluated(five(replace(GOOD, links=links))).quorum.critical) == 5
    quorum = evaluated(five(None, why_not_compared="late")).quorum
    assert (quorum.critical, quorum.unknown) == (tuple(f"server-{one}" for one in range(1, 5)), "")


def test_heartbeats_overrule_gauges_that_stay_at_zero():
    observations = {
        one: replace(GOOD, connected=frozenset(), links=Links(frozenset({1, 2, 3} - {one}), True)) for one in (1, 2, 3)
    }
    assert evaluated(observed(inspections=observations)).quorum.spare


@pytest.mark.parametrize("peers", [2, 4, 6])
@pytest.mark.parametrize("period", [0.3, 1, 15, 60])
@pytest.mark.parametrize("lost", [0, 1])
def test_counting_is_never_wrong_and_comes_to_a_result(peers, period, lost):
    chance, links = random.Random(1), dict.fromkeys(range(peers), Link(60, 5 / 3))
    for _ in range(10):
        counter, phases, results = HeartbeatCounter(), [chance.random() for _ in range(2 * (peers - lost))], []
        for step in range(2 + int(25 / period)):
            at = step * period + chance.uniform(0, 0.2)
            sample = Sample(at - 0.02, at + 0.02, sum(30 * math.floor(at * 3 / 5 + one) for one in phases))
            results.append(counter.count(sample, links, frozenset(links)).complete)
        assert (results[0], results[-1]) == (None, not lost)
        assert bool(lost) not in results
        assert None not in results[results.index(not lost) :]


def seen_from(own, complete=True):
    local = replace(GOOD, is_local=True, links=Links(frozenset({1, 2, 3} - {own}), complete))
    return observed(inspections=dict.fromkeys((1, 2, 3), replace(GOOD, links=Links(is_served=False))) | {own: local})


def test_observers_share_their_own_members_links():
    def joined(data, now=NOW):
        return with_shared_links(seen_from(1), data, now)

    second, broken = own_links(seen_from(2), {}, NOW, 15), own_links(seen_from(3, False), {}, NOW, 15)
    assert evaluated(joined(second)).quorum.spare
    assert "the links of m-3 are not checked" in link_warnings(joined(second))[0]
    assert list(evaluated(joined(second | broken)).findings) == [3]
    for blind in (joined({}), joined(second, NOW + 60), joined(second, NOW - 60), joined(dict.fromkeys(second, "[]"))):
        assert "the observer on its server has not reported" in evaluated(blind).quorum.unknown
    assert own_links(seen_from(2), {"links-9.json": "", "other": ""}, NOW, 15) == second | {"links-9.json": None}


@pytest.mark.virtual_time
async def test_new_observer_keeps_the_stored_findings(environment, cluster):
    standing = (Standing("3", "data", "its data differs"),)
    module = EtcdManager(Config(endpoints=("https://127.0.0.1:1",)), environment)
    async with alone(module, environment=environment) as peers:
        side = FakeInformer(*(node(*pair) for pair in NODES.items()))
        side.report = replace(report_of(), findings=standing)
        side.behind(peers)
        peers.answer(GetConfigMap, lambda _: Unreachable("it is down"))
        peers.publish(LeadershipChanged(until=1e12))
        await asyncio.sleep(20)
        assert (side.reports, peers.all_of(QuorumEvaluated)[-1].known) == (0, False)
        side.behind(peers)
        for cluster.problem in ("no endpoint responds", ""):
            await asyncio.sleep(30)
            assert (side.report.findings, side.report.critical_nodes) == (standing, tuple(NODES))


def test_ca_with_the_serial_number_zero_is_read_without_a_warning(tmp_path):
    authority, ca, chain = trustme.CA(), tmp_path / "ca", tmp_path / "chain"
    ca.write_bytes(with_serial_zero(authority))
    chain.write_bytes(authority.issue_cert("client").cert_chain_pems[0].bytes() + ca.read_bytes())
    with warnings.catch_warnings(action="error"):
        assert len(own_certificates(Config(ca_file=str(ca), cert_file=str(chain)))) == 2

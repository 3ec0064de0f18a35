"""What the verdict says about each Node's member, and about a spare one."""

import pytest

from modules.etcdmanager.publish.gate_input import verdict
from modules.etcdmanager.publish.report import ReportContext, report
from tests.support.etcd.members import NODES, NOW, answer, evaluated, member, observed


def verdict_of(look):
    return verdict(report(look, evaluated(look), ReportContext(NOW, "me")), {})


@pytest.mark.parametrize(
    ("nodes", "silent"),
    [
        pytest.param({**NODES, "server-4": "m-4"}, ("server-4",), id="left the cluster"),
        pytest.param({**NODES, "server-4": ""}, (), id="removed on request"),
        pytest.param({**NODES, "server-3": "renamed"}, (), id="runs an orphan"),
        pytest.param({"cp-1": "cp-1"}, (), id="external etcd"),
    ],
)
def test_node_without_a_member(nodes, silent):
    assert verdict_of(observed(nodes=nodes)).silent_nodes == silent


@pytest.mark.parametrize(("voters", "is_lost"), [(3, True), (4, True), (5, False)])
def test_one_doubtful_voter_costs_the_spare_only_below_five(voters, is_lost):
    numbers = range(1, voters + 1)
    probes = {number: answer(number) for number in numbers} | {3: answer(3, leads=0)}
    nodes = {f"server-{number}": f"m-{number}" for number in numbers}
    result = verdict_of(observed(tuple(map(member, numbers)), probes, nodes))
    assert result.spares_healthy_voter != is_lost
    assert result.doubtful_nodes == ("server-3",)

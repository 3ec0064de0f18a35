"""`beehive job plan` says beforehand which etcd Nodes the quorum gate holds back."""

import pytest

from beehive_cli.job.plan.etcd import with_verdict
from beehive_cli.job.plan.preview import preview
from modules.etcdmanager.publish.gate_input import no_verdict, verdict
from tests.support.console.etcd import report_of
from tests.support.etcd.members import DEAD, THREE, WELL
from tests.support.fakes.jobs import START, a_job, nodes


def of(*arguments):
    return verdict(report_of(*arguments, now=START), {})


@pytest.mark.parametrize(
    ("quorum", "spec", "phase", "why"),
    [
        (of(), {}, "InProgress", "one at a time, when etcd can spare it"),
        (of(THREE, {**WELL, 3: DEAD}), {}, "Pending", "etcd needs this node for its quorum"),
        (of(THREE[:1]), {}, "Pending", "etcd has only one voter, so it loses its quorum while this node restarts; use"),
        (
            of(THREE[:2]),
            {},
            "Pending",
            "etcd has only two voters, so it loses its quorum while this node restarts; add",
        ),
        (of(THREE[:1]), {"allow_quorum_loss": True}, "InProgress", "one at a time, even if etcd loses its quorum"),
        (no_verdict("nobody probes", {}, ("server-1",)), {}, "Pending", "it is not known whether etcd needs it"),
    ],
)
def test_outcome_of_an_etcd_node(quorum, spec, phase, why):
    fleet = nodes("server-1", "worker")
    expected = with_verdict(preview(a_job(*fleet, **spec), [], fleet, START), fleet, quorum, START)
    groups = {group.nodes: group for group in expected.groups}
    assert (groups["worker",].phase, groups["worker",].why) == ("InProgress", "")
    assert groups["server-1",].phase == phase
    assert groups["server-1",].why.startswith(why)
    assert expected.upgraded == 1 + (phase == "InProgress")


def test_plan_says_that_nobody_observes_the_control_planes():
    fleet = nodes("a", "b", "c")
    for node in fleet.values():
        node.metadata.labels["node-role.kubernetes.io/control-plane"] = ""

    expected = with_verdict(preview(a_job(*fleet), [], fleet, START), fleet, no_verdict("", {}, ()), START)

    assert [(group.why, group.nodes) for group in expected.groups] == [
        ("control planes go one at a time", tuple("abc"))
    ]
    assert "etcd.distribution" in expected.remarks[-1]

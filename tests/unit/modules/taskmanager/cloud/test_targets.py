"""Jobs that name a target: which nodes they select, skip and cordon, and which version counts."""

import pytest
from msgspec.structs import replace

from beehive.api.nodes.inventory import AGENT_CONNECTED, INVENTORY, Inventory, TargetInfo, encoded
from beehive.api.nodes.node import EDGE_LABEL, ETCD_LABEL, NodeCondition
from beehive.api.objects.noderollout import RELEASE_ANNOTATION
from beehive.api.objects.nodeupgradejob import Drain, LabelSelector
from beehive.messages.drain import CheckDrainAccess
from beehive.messages.etcd import QuorumEvaluated
from beehive_cli.job.plan.etcd import with_verdict
from beehive_cli.job.plan.preview import lines, preview
from tests.support.fakes.jobs import AGENT, NEW, OLD, START, a_job, a_node, fleet, phases, success
from tests.support.taskmanager.controller import ControllerHarness
from tests.support.taskmanager.planning import begun

BEEHIVE = TargetInfo(name="beehive", version="v0.1.0", agent=True)
EDGECORE = TargetInfo(name="edgecore", version=OLD, shown_by_node=True)


def annotations(*targets):
    return {INVENTORY: encoded(Inventory(agent_version=AGENT, targets=targets, default_target=targets[0].name))}


def host(name, *targets, connected=True, **more):
    node = a_node(name, annotations=annotations(*targets) if targets else {}, **more)
    condition = NodeCondition(type=AGENT_CONNECTED, status=str(connected), last_transition_time="2025-12-01T00:00:00Z")
    return replace(node, status=replace(node.status, conditions=(*node.status.conditions, condition)))


def by_name(*nodes):
    return {node.metadata.name: node for node in nodes}


MIXED = by_name(
    host("unlabelled", BEEHIVE, edge=False),
    host("current", EDGECORE, replace(BEEHIVE, version="v0.2.0")),
    host("newer", EDGECORE, replace(BEEHIVE, version="v0.3.0")),
    host("other", EDGECORE),
    host("released"),
    a_node("no-agent", edge=False),
)


def test_host_whose_packages_may_have_a_newer_revision_is_asked_but_not_by_a_rollout():
    nodes = by_name(host("current", EDGECORE, replace(BEEHIVE, version="v0.2.0", revisions=True)))
    job = a_job(label_selector=LabelSelector(), target="beehive", version="v0.2.0")
    status = begun(job, nodes, online=fleet(*nodes)).status
    assert phases(status) == {"current": "InProgress"}
    job = replace(job, metadata=replace(job.metadata, annotations={RELEASE_ANNOTATION: '{"id": "a"}'}))
    status = begun(job, nodes, online=fleet(*nodes)).status
    assert phases(status) == {"current": "Skipped/AlreadyAtVersion"}


def test_selector_covers_edge_nodes_and_those_that_report_the_target():
    job = a_job(label_selector=LabelSelector(), target="beehive", version="v0.2.0", concurrency=9)
    versions = dict.fromkeys(MIXED, AGENT) | {"released": None}
    status = begun(job, MIXED, online=fleet(*MIXED, agent_versions=versions)).status
    assert phases(status) == {
        "current": "Skipped/AlreadyAtVersion",
        "newer": "Skipped/Newer",
        "other": "Skipped/NoSuchTarget",
        "released": "Skipped/AgentTooOld",
        "unlabelled": "InProgress",
    }
    assert status.node_status[-1].historic_version == "v0.1.0"
    assert "unlabelled" not in phases(begun(a_job(label_selector=LabelSelector()), MIXED).status)


def test_versions_with_two_numbers_are_compared():
    versions = {"behind": "v2.9", "ahead": "v2.100"}
    nodes = by_name(*(host(name, TargetInfo(name="broker", version=one)) for name, one in versions.items()))

    status = begun(a_job(*nodes, target="broker", version="2.90", concurrency=9), nodes).status

    assert phases(status) == {"behind": "InProgress", "ahead": "Skipped/Newer"}


def test_preview_uses_the_inventory():
    nodes = MIXED | by_name(host("away", BEEHIVE, connected=False))
    job = a_job(*nodes, target="beehive", version="v0.2.0", on_offline="Wait")
    assert lines(preview(job, (), nodes, START))[:-1] == [
        "Would upgrade 1 of 7 nodes selected to beehive v0.2.0, 1 at a time.",
        "Tolerates no failure, stops at the first.",
        "      1  will be upgraded   unlabelled",
        "      1  will wait          no-agent: no agent has reported an inventory for it",
        "      1  will wait          away: not connected (onOffline: Wait)",
        "      1  skipped            current: already at v0.2.0",
        "      1  skipped            newer: runs v0.3.0, which is newer, and allowDowngrade is false",
        "      1  skipped            other: has no target beehive; it has edgecore",
        "      1  skipped            released: its agent is too old; "
        "beehive status prints the command that upgrades it",
    ]


@pytest.mark.parametrize(("target", "phase"), [("beehive", "InProgress"), ("edgecore", "Pending/QuorumAtRisk")])
def test_quorum_does_not_hold_back_the_agents_own_upgrade(target, phase):
    nodes = by_name(host("a", EDGECORE, BEEHIVE, labels={ETCD_LABEL: "true"}))
    online, quorum = fleet("a"), QuorumEvaluated(critical_nodes=("a",))
    assert phases(begun(a_job("a", target=target), nodes, online=online, quorum=quorum).status) == {"a": phase}
    expected = with_verdict(preview(a_job("a", target=target), (), nodes, START), nodes, quorum, START)
    assert [group.phase for group in expected.groups] == [phase.partition("/")[0]]


@pytest.mark.virtual_time
@pytest.mark.parametrize("role", [{}, {ETCD_LABEL: "true"}], ids=["edge", "unobserved etcd"])
async def test_agent_is_upgraded_without_a_cordon_and_has_its_own_history(environment, role):
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    async with cluster.run_controller():
        cluster.peers.answer(CheckDrainAccess, lambda _: None)
        cluster.report_node("a", OLD)
        job = cluster.apply("a", target="beehive", drain=Drain())
        await cluster.advance()
        assert cluster.started() == [], "the inventory is not on the Node yet"
        cluster.change_node("a", annotations=annotations(EDGECORE, BEEHIVE), labels={EDGE_LABEL: "", **role})
        cluster.report_agent("a")
        await cluster.until(cluster.started, "the node starts")
        assert (cluster.sent_to_nodes[0][1].spec.target, cluster.is_cordoned("a")) == ("beehive", False)
        await cluster.deliver("a", success(uid=job.metadata.uid, from_version=OLD))
        await cluster.until(lambda: not cluster.holds_annotation("a"), "the node is released")
    assert (cluster.entry("a").phase, cluster.history("a")) == ("Successful", "")
    assert cluster.store.nodes["a"].metadata.annotations["history.beehive/beehive"] == f"{OLD}->{NEW}"

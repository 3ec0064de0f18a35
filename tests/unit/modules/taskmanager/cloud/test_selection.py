"""A selector never upgrades, fails or counts more nodes than its author meant."""

import pytest

from beehive.api.nodes.node import EDGE_LABEL
from beehive.api.objects.nodeupgradejob import LabelSelector, NodeUpgradeJobSpec, SelectorRequirement
from beehive_cli.job.explain import reasons
from modules.rules.node_warnings import selector_warnings
from tests.support.fakes.jobs import phases
from tests.support.taskmanager.controller import ControllerHarness

pytestmark = pytest.mark.virtual_time
NO_TIER = LabelSelector(match_expressions=(SelectorRequirement(key="tier", operator="DoesNotExist"),))


async def test_other_nodes_are_not_part_of_the_job(environment):
    cluster = ControllerHarness(environment, "control-plane", "edge-a", "edge-b")
    cluster.connect("edge-a", "edge-b")
    async with cluster.run_controller():
        cluster.change_node("control-plane", labels={})
        job = cluster.apply(label_selector=NO_TIER, failure_tolerate="0")
        await cluster.advance()
    assert phases(cluster.status()) == {"edge-a": "InProgress", "edge-b": "Pending"}
    every, left_out = selector_warnings(job.spec, cluster.store.nodes)
    assert "every edge node (2 now)" in every
    assert "control-plane matched but left out" in left_out


@pytest.mark.parametrize("labels", [{EDGE_LABEL: "", "tier": "critical"}, {}], ids=["other-label", "no-edge-label"])
async def test_waiting_node_opts_out_by_label_and_returns_with_a_retry(environment, labels):
    cluster = ControllerHarness(environment, "edge-a")
    async with cluster.run_controller():
        cluster.apply(label_selector=NO_TIER, on_offline="Wait", failure_tolerate="0")
        await cluster.advance(60)
        cluster.change_node("edge-a", labels=labels)
        await cluster.advance()
        assert (cluster.status().phase, cluster.entry("edge-a").reason_code) == ("Completed", "NoLongerSelected")
        assert "No node was upgraded." in reasons(cluster.store.jobs["north"], environment.now())

        cluster.change_node("edge-a", labels={EDGE_LABEL: ""})
        cluster.connect("edge-a")
        cluster.edit("north", retry=1)
        await cluster.advance()
        assert cluster.entry("edge-a").phase == "InProgress"


def test_empty_selector_gets_a_warning_without_a_cluster():
    spec = NodeUpgradeJobSpec(version="v1.23.0", label_selector=LabelSelector())
    assert list(selector_warnings(spec, None)) == ["spec.labelSelector: it is empty, so it selects every edge node"]

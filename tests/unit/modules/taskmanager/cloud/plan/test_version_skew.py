"""Kubernetes' version skew policy, in the planner and in `beehive job plan`."""

import pytest

from beehive.api.nodes.inventory import INVENTORY, Inventory, TargetInfo, encoded
from beehive.api.objects.nodeupgradejob import Rollback, Verification
from beehive_cli.job.plan.preview import lines, preview
from tests.support.fakes.jobs import AGENT, START, a_job, a_node, fleet, phases, success
from tests.support.taskmanager.planning import planned, settled

SERVER = {"node-role.kubernetes.io/control-plane": "true"}
K30, K31, K32 = (f"v1.{minor}.4+k3s1" for minor in (30, 31, 32))


def cluster(kubernetes=True, **versions):
    """Build Nodes whose default target carries their version. The names of control-plane nodes start with s."""
    target = TargetInfo(name="it", shown_by_node=True, kubernetes=kubernetes)
    annotations = {INVENTORY: encoded(Inventory(agent_version=AGENT, targets=(target,), default_target="it"))}
    return {
        name: a_node(name, version, annotations=annotations, labels=SERVER if name[0] == "s" else {})
        for name, version in versions.items()
    }


def job_for(*names, **spec):
    return a_job(*names, concurrency=9, verify=Verification(node="None"), **spec)


def test_control_plane_goes_first_and_agents_follow():
    nodes = cluster(a=K30, s1=K30, s2=K30)
    job = settled(job_for("a", "s1", "s2", version=K31), nodes=nodes)
    assert phases(job.status) == {"a": "Pending", "s1": "InProgress", "s2": "Pending"}
    assert "a: the control-plane nodes go first: s1, s2" in job.status.waiting
    done = {name: success(to_version=K31) for name in ("s1", "s2")}
    assert phases(settled(job, nodes=cluster(a=K30, s1=K31, s2=K31), node_reports=done).status)["a"] == "InProgress"


def test_control_plane_goes_last_on_the_way_down():
    nodes = cluster(s=K31, a=K31)
    job = settled(job_for("s", "a", version=K30, allow_downgrade=True), nodes=nodes)
    assert phases(job.status) == {"s": "Pending", "a": "InProgress"}


@pytest.mark.parametrize(
    ("versions", "wanted", "api_server", "reason"),
    [
        ({"a": K30, "s1": K31, "s2": K30}, K31, "v1.31.0", "v1.31 is ahead of control-plane node s2, which runs v1.30"),
        ({"a": K30, "s1": K32}, K32, None, "it runs v1.30, and a minor version cannot be skipped; go to v1.31 first"),
        ({"s": K31, "s2": K30}, K32, None, "v1.32 is ahead of control-plane node s2"),
        ({"a": "v1.30.4"}, "v1.31.0", "v1.30.9-eks-1", "v1.31 is ahead of the API server, which runs v1.30"),
        ({"s": "v1.30.4"}, "v1.31.0", "v1.30.4", "v1.31 is ahead of the API server"),
        ({"a": "v1.30.4", "s1": "v1.30.4"}, "v1.31.0", "v1.31.0", "v1.31 is ahead of control-plane node s1"),
        ({"s": "v1.30.4", "s2": "v1.30.4"}, "v1.31.0", "v1.31.0", ""),
        ({"a": K30, "s1": K31}, K31, K30, ""),  # a version that was read before the server's restart does not count
        ({"a": "v1.30.4"}, "v1.30.9", None, ""),
    ],
)
def test_node_is_skipped_if_it_would_break_the_policy(versions, wanted, api_server, reason):
    nodes, name = cluster(**versions), next(iter(versions))
    job = job_for(name, version=wanted)
    (entry,) = settled(job, nodes=nodes, api_server_version=api_server).status.node_status
    assert (entry.phase, entry.reason_code) == (("Skipped", "VersionSkew") if reason else ("InProgress", ""))
    assert entry.reason.startswith(reason)
    (group,) = preview(job, (), nodes, START, api_server).groups
    assert (group.phase, group.why) == (entry.phase, entry.reason)


@pytest.mark.parametrize(
    ("spec", "kubernetes"), [({"allow_version_skew": True}, True), ({"rollback": Rollback()}, True), ({}, False)]
)
def test_policy_does_not_apply(spec, kubernetes):
    nodes = cluster(kubernetes, a="v1.22.0", s="v1.22.0")
    job = settled(job_for("a", version="v1.25.0", **spec), nodes=nodes, online=everyone(nodes))
    assert phases(job.status) == {"a": "InProgress"}


def everyone(nodes):
    return fleet(*nodes)


def test_node_waits_while_the_api_servers_version_is_unknown():
    nodes = cluster(a="v1.30.4")
    job = settled(job_for("a", version="v1.31.0"), nodes=nodes)
    assert job.status.waiting == "a: the API server's version is not known yet"
    assert planned(job, nodes=nodes).needs_api_server_version


def test_node_waits_for_another_job_that_upgrades_the_control_plane():
    nodes = cluster(a=K30, s=K30)
    servers = settled(job_for("s", name="servers", version=K31), nodes=nodes)
    job = settled(job_for("a", version=K31), servers, nodes=nodes)
    assert job.status.waiting == "a: another job is upgrading the control plane: s"


def test_preview_counts_on_the_jobs_own_control_plane_nodes():
    expected = preview(job_for("a", "s", version="v1.31.4-k3s1"), (), cluster(a=K30, s=K30), START)
    assert expected.upgraded == 2
    assert "The control-plane nodes go first." in lines(expected)

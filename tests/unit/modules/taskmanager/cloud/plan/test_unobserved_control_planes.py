"""Without a report on etcd, a control plane waits while another is not Ready."""

import pytest
from msgspec.structs import replace

from beehive.api.nodes.inventory import INVENTORY, Inventory, TargetInfo, encoded
from beehive.api.nodes.node import CONTROL_PLANE_LABEL
from beehive.api.objects.kinds import REBOOTS, decode_spec
from beehive.messages.etcd import QuorumEvaluated
from beehive_cli.job.plan.etcd import with_verdict
from beehive_cli.job.plan.preview import lines, preview
from modules.rules.attention import find_problems
from modules.taskmanager.cloud.features.etcd.rules import endangers_quorum, wait_for_peers
from modules.taskmanager.cloud.plan import plan
from tests.support.fakes.jobs import AGENT, OLD, START, a_job, a_node, fleet, phases
from tests.support.samples.attention import HOUR, objects_of
from tests.support.taskmanager.planning import updates_of

NO_REPORT = QuorumEvaluated(critical_nodes=(), known=False, reason="nothing observes etcd")


def cluster(*down):
    inventory = Inventory(agent_version=AGENT, targets=(TargetInfo(name="app", version=OLD),), allows_reboot=True)
    return {
        name: a_node(
            name,
            ready=name not in down,
            labels={CONTROL_PLANE_LABEL: ""} if name != "worker" else {},
            annotations={INVENTORY: encoded(inventory)},
        )
        for name in ("cp-1", "cp-2", "cp-3", "worker")
    }


def upgrade(name, **spec):
    return a_job(name, target="app", allow_not_ready=True, **spec)


def reboot(name):
    return replace(a_job(name), kind=REBOOTS.name, spec=decode_spec(REBOOTS, {"nodeNames": [name]}))


def planned(job, nodes):
    updates = updates_of(quorum=NO_REPORT)
    while status := plan({"uid-north": job}, nodes, fleet(*nodes), updates, START).statuses.get("uid-north"):
        job = replace(job, status=status)
    return job


def phase(job, nodes):
    (only,) = phases(planned(job, nodes).status).values()
    return only


@pytest.mark.parametrize("make", [upgrade, reboot])
def test_second_control_plane_waits_until_the_first_is_ready_or_deleted(make):
    job = planned(make("cp-1"), cluster("cp-3"))
    assert (job.status.pending, "cp-3 is not Ready" in job.status.waiting) == (1, True)
    (problem,) = (one for one in find_problems(objects_of(job), START + HOUR) if one.name == "north")
    assert "kubectl delete node cp-3" in problem.remedy
    without = {name: node for name, node in cluster().items() if name != "cp-3"}
    assert phase(job, cluster()) == phase(job, without) == "InProgress"


@pytest.mark.parametrize(
    ("job", "down"),
    [
        (upgrade("cp-3"), ["cp-3"]),
        (upgrade("cp-3"), ["cp-2", "cp-3"]),
        (reboot("worker"), ["cp-3"]),
        (reboot("cp-1"), ["worker"]),
        (upgrade("cp-1", allow_quorum_loss=True), ["cp-3"]),
    ],
)
def test_repairs_and_other_nodes_go_on(job, down):
    assert phase(job, cluster(*down)) == "InProgress"


def test_broken_server_is_rebooted_only_if_it_is_the_only_one():
    spec = reboot("cp-3").spec
    assert not wait_for_peers(spec, "cp-3", cluster("cp-3"), NO_REPORT)
    assert wait_for_peers(spec, "cp-3", cluster("cp-2", "cp-3"), NO_REPORT)


def test_assigned_node_is_withdrawn_unless_a_report_decides():
    report = QuorumEvaluated(critical_nodes=(), observed_at=START)
    assert endangers_quorum(reboot("cp-1"), "cp-1", cluster("cp-3"), NO_REPORT)
    assert not endangers_quorum(reboot("cp-1"), "cp-1", cluster("cp-3"), report)


def test_plan_shows_the_wait():
    nodes = cluster("cp-3")
    expected = with_verdict(preview(upgrade("cp-1"), [], nodes, START), nodes, NO_REPORT, START)
    assert "cp-3 is not Ready" in "\n".join(lines(expected))

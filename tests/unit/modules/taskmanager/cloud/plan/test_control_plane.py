"""The order, the halts and the drains of a job whose target runs `kubeadm upgrade`."""

import pytest
from msgspec.structs import replace

from beehive.api.nodes.inventory import AGENT_CONNECTED, INVENTORY, Inventory, TargetInfo, encoded
from beehive.api.nodes.node import CONTROL_PLANE_LABEL, NodeCondition
from beehive.api.objects.nodeupgradejob import Drain, Rollback, Verification
from beehive_cli.job import rollback
from beehive_cli.job.plan.preview import lines, preview
from modules.rules.kubeadm import drain_of, drains_kubelets
from modules.rules.node_warnings import host_warnings
from modules.taskmanager.cloud.features.drain.rules import check_access
from modules.taskmanager.cloud.plan import plan
from modules.taskmanager.cloud.rules.result import OK, Failed
from tests.support.fakes.jobs import AGENT, START, a_job, a_node, a_report, fleet, phases, success, with_spec
from tests.support.taskmanager.planning import updates_of

OLD, PATCH, MINOR = "v1.33.4", "v1.33.5", "v1.34.3"


def host(name, version=OLD, *, ready=True, **target):
    is_server = name.startswith("cp")
    common = {"version": version, "shown_by_node": True, "kubernetes": True}
    targets = (
        TargetInfo(name="kubernetes", runs_kubeadm=True, control_plane=is_server, **common, **target),
        TargetInfo(name="kubelet", under_kubeadm=True, **common),
    )
    annotations = {INVENTORY: encoded(Inventory(agent_version=AGENT, targets=targets))}
    labels = {CONTROL_PLANE_LABEL: ""} if is_server else {}
    node = a_node(name, version, edge=False, ready=ready, labels=labels, annotations=annotations)
    conditions = (*node.status.conditions, NodeCondition(type=AGENT_CONNECTED, status="True"))
    return replace(node, status=replace(node.status, conditions=conditions))


class Run:
    """A job over two control-plane nodes and a worker, which is listed first."""

    def __init__(self, *names, **spec):
        self.nodes = {name: host(name) for name in ("worker", "cp-1", "cp-2")}
        defaults = {"version": MINOR, "concurrency": 5, "failure_tolerate": "1", "allow_quorum_loss": True}
        self.job = a_job(*(names or self.nodes), **{"target": "kubernetes"} | defaults | spec)
        self.api_server, self.now, self.drain_access = OLD, START, OK

    def plan(self, **reports):
        updates = updates_of(
            reports={"uid-north": {name.replace("_", "-"): (one,) for name, one in reports.items()}},
            api_server_version=self.api_server,
            prechecks={"uid-north": [check_access(self.job, self.nodes, lambda: self.drain_access)]},
        )
        online = fleet(*self.nodes)
        while status := plan({"uid-north": self.job}, self.nodes, online, updates, self.now).statuses.get("uid-north"):
            self.job = replace(self.job, status=status)
        return list(phases(self.job.status).values())

    def succeed(self, name, attempt=1):
        self.nodes[name], self.api_server = host(name, MINOR), MINOR
        return self.plan(**{name: success(from_version=OLD, to_version=MINOR, attempt=attempt)})


def test_control_plane_goes_one_at_a_time_and_the_workers_follow():
    run = Run()
    assert run.plan() == ["Pending", "InProgress", "Pending"]
    assert run.succeed("cp-1") == ["Pending", "Successful", "InProgress"]
    assert run.succeed("cp-2") == ["InProgress", "Successful", "Successful"]


def test_nodes_that_look_down_while_the_api_server_restarts_are_not_skipped():
    run = Run()
    run.plan()
    run.nodes |= {name: host(name, ready=False) for name in ("worker", "cp-2")}
    assert run.plan() == ["Pending", "InProgress", "Pending"]


def test_failure_halts_whatever_the_tolerance_and_a_retry_begins_with_the_same_node():
    run = Run("cp-1", "cp-2", "worker")
    run.nodes["cp-2"] = host("cp-2", unfinished=MINOR)
    assert run.plan() == ["Pending", "InProgress", "Pending"]
    halted = run.plan(cp_2=a_report(4, final=True, code="ControlPlaneHalted"))
    assert halted == ["Skipped/BudgetExceeded", "Failure/ControlPlaneHalted", "Skipped/BudgetExceeded"]
    assert run.job.status.phase == "Failure"
    run.job = with_spec(run.job, retry=1)
    assert run.plan() == ["Pending", "InProgress", "Pending"]


def test_another_job_does_not_pass_an_unfinished_node():
    run = Run("cp-1", "worker")
    run.nodes["cp-2"] = host("cp-2", unfinished=MINOR)
    assert run.plan() == ["Skipped/VersionSkew"] * 2
    assert "cp-2 has not finished its upgrade to v1.34.3" in run.job.status.node_status[0].reason


def test_unfinished_node_is_started_although_its_kubelet_has_the_version():
    run = Run("cp-1")
    run.nodes["cp-1"] = host("cp-1", MINOR, unfinished=MINOR)
    assert run.plan() == ["InProgress"]


@pytest.mark.parametrize(("kubelet", "phase"), [("v1.30.7", "Skipped/VersionSkew"), ("v1.31.0", "InProgress")])
def test_kubelet_that_edgecore_embeds_counts_for_the_skew(kubelet, phase):
    run = Run("cp-1")
    run.nodes["edge"] = a_node("edge", f"{kubelet}-kubeedge-v1.23.1")
    assert run.plan() == [phase]


def test_control_plane_is_never_rolled_back():
    run = Run("cp-1", verify=Verification(node="Required", timeout_seconds=5))
    run.plan()
    run.plan(cp_1=success(from_version=OLD, to_version=MINOR))
    run.now += 10
    assert run.plan() == ["Failure/NodeUnhealthy"]
    undo = Run(version="v1.33.0", rollback=Rollback())
    assert undo.plan() == ["InProgress", "Skipped/ControlPlaneKept", "Skipped/ControlPlaneKept"]
    run = Run()
    run.plan()
    for name in ("cp-1", "cp-2", "worker"):
        run.succeed(name)
    selection = rollback.select(run.job, run.nodes)
    assert (list(selection.versions), list(selection.omitted)) == (["worker"], ["cp-1", "cp-2"])


def test_minor_upgrade_drains_by_default_and_needs_the_permission():
    specs = ({}, {"version": PATCH}, {"skip_drain": True})
    assert [drain_of(Run(**spec).job.spec, host("worker"), with_kubelets=False) for spec in specs] == [
        Drain(),
        None,
        None,
    ]
    run = Run()
    run.drain_access = Failed("set the chart value allowDrain")
    run.plan()
    assert "set the chart value allowDrain, or set skipDrain" in run.job.status.conditions[0].message


def drain_in(run):
    return drain_of(run.job.spec, run.nodes["worker"], with_kubelets=run.job.status.drains_kubelets)


def test_kubelet_drains_for_a_minor_version_or_is_refused_with_both_ways():
    run = Run("worker", target="kubelet")
    run.api_server = MINOR
    text = "\n".join(lines(preview(run.job, [], {"worker": host("worker"), "other": host("other")}, START, MINOR)))
    assert ("These are drained first" in text, "without a drain" in text) == (True, False)
    run.plan()
    assert drain_in(run) == Drain()
    run = Run("worker", target="kubelet")
    run.drain_access = Failed("set the chart value allowDrain")
    run.plan()
    assert "set the chart value allowDrain, or set skipDrain" in run.job.status.conditions[0].message


@pytest.mark.parametrize(
    "spec", [{"version": PATCH}, {"skip_drain": True}, {"rollback": Rollback()}, {"version": f"{MINOR}+k3s1"}]
)
def test_kubelet_needs_no_drain_otherwise(spec):
    run = Run("worker", target="kubelet", **spec)
    run.drain_access = Failed("set the chart value allowDrain")
    run.plan()
    assert (drain_in(run), run.job.status.conditions[0].status) == (None, "True")


def test_kubelet_is_not_drained_in_a_repair_or_by_a_job_that_began_without_that():
    run = Run("worker", target="kubelet", allow_not_ready=True)
    run.plan()
    assert drain_in(run) == Drain()
    run.nodes["worker"] = host("worker", ready=False)
    assert drain_in(run) is None
    run.nodes["worker"] = host("worker")
    run.job = replace(run.job, status=replace(run.job.status, drains_kubelets=None))
    run.plan()
    assert drain_in(run) is None


def test_kubelet_of_the_only_node_is_not_drained_and_warns():
    spec, nodes = a_job("worker", target="kubelet", version=MINOR).spec, {"worker": host("worker")}
    assert not drains_kubelets(spec, nodes)
    skips, undrained = host_warnings(spec, nodes)
    assert ("use the target kubernetes" in skips, "without a drain" in undrained) == (True, True)


def test_plan_shows_the_order_and_what_cannot_be_undone():
    run = Run()
    text = "\n".join(lines(preview(run.job, [], run.nodes, START, OLD)))
    assert "Would upgrade 3 of 3 nodes" in text
    assert "cp-1 goes first, and runs `kubeadm upgrade apply` unless another has. Then cp-2" in text
    assert "The step on cp-1, cp-2 cannot be undone" in text

"""The gates for a job that names its target: the node's agent must understand the task, and its host must have it."""

from beehive.api.nodes.inventory import TargetInfo, inventory_of, parsed, target_of
from beehive.api.nodes.node import Node
from beehive.api.objects.kind_specs import work_of
from beehive.api.objects.nodeupgradejob import SKIPPED, NodeEntry, NodeUpgradeJob
from beehive.api.objects.waits import WaitCode
from beehive.api.values.version import is_version
from beehive.messages.tasks import TARGETS_FEATURE, required_features
from modules.taskmanager import codes
from modules.taskmanager.cloud.rules.model import ALLOW, Decision, End, PlanContext, Wait
from modules.taskmanager.cloud.rules.task_spec import task_spec


def lacks_target(job: NodeUpgradeJob, node: Node) -> End | None:
    """Return the decision to skip a node whose inventory shows that it does not have the job's target."""
    inventory = inventory_of(node) if job.spec.target else None
    if inventory is None or inventory.target(job.spec.target):
        return None
    others = ", ".join(target.name for target in inventory.targets) or "none"
    return End(SKIPPED, codes.NO_SUCH_TARGET, codes.one_line(f"has no target {job.spec.target}; it has {others}"))


def outdated_agent(job: NodeUpgradeJob, name: str, context: PlanContext) -> End | None:
    """Return the decision to skip a connected node whose agent would ignore a part of the task."""
    features = context.fleet.features.get(name, ())
    if name not in context.fleet.online:
        return None
    return context.once((outdated_agent, job.metadata.uid, features), lambda: _lacks_features(job, name, features))


def misreads_version(job: NodeUpgradeJob, node: Node, context: PlanContext) -> End | None:
    """Skip a node whose agent is too old to read the job's version, if that does not have three numbers.

    Such an agent looks only for three numbers, and so may have reported the version of a library.
    """
    is_usual = not job.spec.target or work_of(job.spec) or is_version(job.spec.version)
    return None if is_usual or job.spec.is_rollback else outdated_agent(job, node.metadata.name, context)


def _lacks_features(job: NodeUpgradeJob, name: str, features: tuple[str, ...]) -> End | None:
    missing = ", ".join(
        feature for feature in required_features(task_spec(job.spec, None, name)) if feature not in features
    )
    reason = f"its agent is too old for this job; it lacks: {missing}"
    return End(SKIPPED, codes.AGENT_TOO_OLD, reason) if missing else None


def agent_understands(job: NodeUpgradeJob, entry: NodeEntry, context: PlanContext) -> Decision:
    """Skip a node whose agent is too old for the task, and wait for a new agent's first inventory."""
    if skip := outdated_agent(job, entry.node_name, context):
        return skip
    node = context.nodes[entry.node_name]
    if (job.spec.target and inventory_of(node) is None) or _hides_kubernetes(job, node, context):
        return Wait(WaitCode.NOT_KNOWN_YET, "waiting for its agent's report of what the host runs")
    return ALLOW


def _hides_kubernetes(job: NodeUpgradeJob, node: Node, context: PlanContext) -> bool:
    """Return whether the inventory on the Node may be too old to show that the target is part of Kubernetes.

    The rules for kubeadm and for version skew read that inventory, so the node must wait until it is current.

    If the session has sent an inventory, the two must agree on the target's role. If it has not, only a control-plane
    Node without any inventory waits, provided that its agent will send one.
    """
    name = node.metadata.name
    if work_of(job.spec) or job.spec.is_rollback or name not in context.fleet.sessions:
        return False
    if reported := parsed(context.fleet.reported(name)):
        return _role(reported.target(job.spec.target)) != _role(target_of(node, job.spec.target))
    is_expected = name in context.index.servers and TARGETS_FEATURE in context.fleet.features.get(name, ())
    return is_expected and inventory_of(node) is None


def _role(target: TargetInfo | None) -> tuple[bool, bool] | None:
    """Return what the rules for kubeadm depend on, or None if the target carries no Kubernetes version."""
    return (target.runs_kubeadm, target.control_plane) if target and target.kubernetes else None

"""The gates by which a node's agent must understand the task, and its host must have the job's target."""

from beehive.api.nodes.inventory import DOWN, Health, Inventory, TargetInfo, inventory_of, parsed, target_of
from beehive.api.nodes.node import Node
from beehive.api.objects.kind_specs import work_of
from beehive.api.objects.kinds import kind_of
from beehive.api.objects.nodeupgradejob import FAILURE, SKIPPED, NodeEntry, NodeUpgradeJob
from beehive.api.objects.waits import WaitCode
from beehive.api.values.version import same
from modules.rules.agent_versions import KEEPS_DATA_BY_DEFAULT, is_too_old
from modules.rules.health import health_of, latest_inventory
from modules.taskmanager import codes
from modules.taskmanager.cloud.rules.model import ALLOW, Decision, End, PlanContext, Wait


def lacks_target(job: NodeUpgradeJob, node: Node) -> End | None:
    """Return the decision to skip a node whose inventory shows that it does not have the job's target."""
    inventory = inventory_of(node) if job.spec.target else None
    if inventory is None or inventory.target(job.spec.target):
        return None
    others = ", ".join(target.name for target in inventory.targets) or "none"
    return End(SKIPPED, codes.NO_SUCH_TARGET, codes.one_line(f"has no target {job.spec.target}; it has {others}"))


def list_health(job: NodeUpgradeJob, node: Node, context: PlanContext) -> dict[str, Health]:
    """Return the reported health of the targets that the job stops, by name. A reboot stops all of them."""
    reported = context.fleet.reported(node.metadata.name)
    inventory = latest_inventory(node, reported) or Inventory()
    names = [job.spec.target or inventory.default_target]
    if not kind_of(job).needs_target:
        names = [target.name for target in inventory.targets if not target.agent]
    return {name: health for name in names if (health := health_of(node, name, reported))}


def unfit_agent(job: NodeUpgradeJob, name: str, context: PlanContext) -> End | None:
    """Return the decision to end a connected node whose agent is known to be unfit for the job."""
    fleet = context.fleet
    if name not in fleet.online or fleet.awaits_version(name) or fleet.can_run(name, job.spec):
        return None
    if not fleet.is_upstream(name):
        return End(SKIPPED, codes.AGENT_TOO_OLD, codes.explain(SKIPPED, codes.AGENT_TOO_OLD, ""))
    if job.spec.is_rollback:
        return End(FAILURE, codes.ROLLBACK_UNSUPPORTED, codes.explain(FAILURE, codes.ROLLBACK_UNSUPPORTED, ""))
    return End(SKIPPED, codes.AGENT_TOO_OLD, "KubeEdge's EdgeCore only upgrades itself; install Beehive's agent")


def agent_understands(job: NodeUpgradeJob, entry: NodeEntry, context: PlanContext) -> Decision:
    """Skip a node whose agent is too old for the task, and wait for a new agent's first inventory."""
    if end := unfit_agent(job, entry.node_name, context):
        return end
    node = context.nodes[entry.node_name]
    if _cannot_restore_later(job, node, context):
        reason = f"it has gone back already, and only an agent of {KEEPS_DATA_BY_DEFAULT} restores the data afterwards"
        return End(SKIPPED, codes.AGENT_TOO_OLD, reason)
    lacks_inventory = bool(job.spec.target) and inventory_of(node) is None
    if context.fleet.awaits_version(entry.node_name) or lacks_inventory or _hides_kubernetes(job, node, context):
        return Wait(WaitCode.NOT_KNOWN_YET, "waiting for its agent's report of what the host runs")
    return ALLOW


def _cannot_restore_later(job: NodeUpgradeJob, node: Node, context: PlanContext) -> bool:
    """Return whether the agent would answer a request for the backup's data by saying that it has the version."""
    name = node.metadata.name
    inventory = latest_inventory(node, context.fleet.reported(name)) if job.spec.restores_data else None
    if inventory is None or not is_too_old(inventory.agent_version, KEEPS_DATA_BY_DEFAULT):
        return False
    target = inventory.target(job.spec.target)
    is_down = target is not None and target.health is not None and target.health.state == DOWN
    return target is not None and same(target.version, job.spec.version_for(name)) and not is_down


def _hides_kubernetes(job: NodeUpgradeJob, node: Node, context: PlanContext) -> bool:
    """Return whether the inventory on the Node may be too old to show that the target is part of Kubernetes.

    The rules for kubeadm and for version skew read that inventory, so the node must wait until it is current.

    It must agree with the session's inventory on the target's role.
    """
    reported = parsed(context.fleet.reported(node.metadata.name))
    if work_of(job.spec) or job.spec.is_rollback or reported is None:
        return False
    return _role(reported.target(job.spec.target)) != _role(target_of(node, job.spec.target))


def _role(target: TargetInfo | None) -> tuple[bool, bool] | None:
    """Return what the rules for kubeadm depend on, or None if the target carries no Kubernetes version."""
    return (target.runs_kubeadm, target.control_plane) if target and target.kubernetes else None

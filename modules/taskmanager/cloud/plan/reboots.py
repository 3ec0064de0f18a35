"""The gate of a NodeRebootJob, which keeps a node from being cordoned and drained for nothing. The host checks too."""

from beehive.api.inventory import inventory_of
from beehive.api.nodeupgradejob import SKIPPED, NodeEntry, NodeUpgradeJob
from beehive.api.work import Reboot, work_of
from modules.taskmanager import codes
from modules.taskmanager.cloud.plan.model import ALLOW, Decision, End, PlanContext, Wait


def may_reboot(job: NodeUpgradeJob, entry: NodeEntry, context: PlanContext) -> Decision:
    """Skip a node whose host does not allow reboots or, if the job says so, does not need one."""
    work = work_of(job.spec)
    if not isinstance(work, Reboot):
        return ALLOW
    inventory = inventory_of(context.nodes[entry.node_name])
    if inventory is None:
        return Wait("its agent's inventory is not on the Node yet")
    if not inventory.allows_reboot:
        return End(SKIPPED, codes.REBOOT_NOT_ALLOWED, codes.explain(SKIPPED, codes.REBOOT_NOT_ALLOWED, ""))
    if work.if_required and not inventory.reboot_pending:
        return End(SKIPPED, codes.REBOOT_NOT_REQUIRED, codes.explain(SKIPPED, codes.REBOOT_NOT_REQUIRED, ""))
    return ALLOW

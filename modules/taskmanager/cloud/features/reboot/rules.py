"""The rules that keep a node of a NodeRebootJob from being cordoned and drained for nothing. The host checks too."""

from beehive.api.inventory import inventory_of
from beehive.api.nodeupgradejob import SKIPPED, NodeEntry, NodeUpgradeJob
from beehive.api.work import Reboot, work_of
from beehive.messages.tasks import REBOOT_QUERY_FEATURE
from modules.taskmanager import codes
from modules.taskmanager.cloud.rules.entries import moved
from modules.taskmanager.cloud.rules.model import ALLOW, Decision, End, PlanContext, Wait


def may_reboot(job: NodeUpgradeJob, entry: NodeEntry, context: PlanContext) -> Decision:
    """Skip a node whose host does not allow reboots.

    Whether it needs one is asked at its turn, as the inventory may be out of date. An agent of release 0.3.0 cannot be
    asked before its drain, so its inventory decides in a job that drains.
    """
    work = work_of(job.spec)
    if not isinstance(work, Reboot):
        return ALLOW
    inventory = inventory_of(context.nodes[entry.node_name])
    if inventory is None:
        return Wait("its agent's inventory is not on the Node yet")
    if not inventory.allows_reboot:
        return End(SKIPPED, codes.REBOOT_NOT_ALLOWED, codes.explain(SKIPPED, codes.REBOOT_NOT_ALLOWED, ""))
    host_decides = job.spec.drain is None or REBOOT_QUERY_FEATURE in inventory.capabilities
    if work.if_required and not (host_decides or inventory.reboot_pending):
        return End(SKIPPED, codes.REBOOT_NOT_REQUIRED, codes.explain(SKIPPED, codes.REBOOT_NOT_REQUIRED, ""))
    return ALLOW


def skip_if_unneeded(job: NodeUpgradeJob, entry: NodeEntry, context: PlanContext) -> NodeEntry | None:
    """Return the skipped entry of an assigned node whose host has answered that it needs no reboot."""
    if entry.action_flow or (job.metadata.uid, entry.node_name, entry.attempt) not in context.updates.unneeded_reboots:
        return None
    code = codes.REBOOT_NOT_REQUIRED
    return moved(entry, context.now, SKIPPED, code, codes.explain(SKIPPED, code, ""))

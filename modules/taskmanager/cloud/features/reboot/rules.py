"""The rules that keep a node of a NodeRebootJob from being cordoned and drained for nothing. The host checks too."""

from collections.abc import Sequence

from beehive.api.nodes.inventory import inventory_of
from beehive.api.objects.kind_specs import Reboot, work_of
from beehive.api.objects.noderebootpolicy import CLEARED, HALTED, was_rebooted
from beehive.api.objects.nodeupgradejob import SKIPPED, NodeEntry, NodeUpgradeJob
from beehive.api.objects.waits import WaitCode
from modules.taskmanager import codes
from modules.taskmanager.cloud.rules.model import ALLOW, Decision, End, PlanContext, Wait

NOT_REQUIRED = End(SKIPPED, codes.REBOOT_NOT_REQUIRED, codes.explain(SKIPPED, codes.REBOOT_NOT_REQUIRED, ""))


def may_reboot(job: NodeUpgradeJob, entry: NodeEntry, context: PlanContext) -> Decision:
    """Skip a node whose host does not allow reboots.

    With `ifRequired`, the host is asked at its turn whether it needs a reboot, because its inventory may be out of
    date.
    """
    work = work_of(job.spec)
    if not isinstance(work, Reboot):
        return ALLOW
    inventory = inventory_of(context.nodes[entry.node_name])
    if inventory is None:
        return Wait(WaitCode.NOT_KNOWN_YET, "waiting for its agent's report of what the host runs")
    if not inventory.allows_reboot:
        return End(SKIPPED, codes.REBOOT_NOT_ALLOWED, codes.explain(SKIPPED, codes.REBOOT_NOT_ALLOWED, ""))
    if work.renew_certificates and not (work.if_required or any(each.is_renewable for each in inventory.certificates)):
        return End(SKIPPED, codes.REBOOT_NOT_REQUIRED, "its agent reports no certificate that a reboot renews")
    return (
        Wait(WaitCode.OBSERVING, "its policy observes the hosts that it has rebooted")
        if job.metadata.uid in context.uncleared
        else ALLOW
    )


def is_halted(job: NodeUpgradeJob) -> bool:
    """Return whether the job's policy has taken back the turns of the hosts that have yet to begin."""
    return (job.metadata.annotations or {}).get(CLEARED) == HALTED


def note_clearance(job: NodeUpgradeJob, entries: Sequence[NodeEntry], context: PlanContext) -> None:
    """Note a job whose policy has yet to judge one of its rebooted hosts. `entries` are the newest."""
    cleared = (job.metadata.annotations or {}).get(CLEARED)
    if cleared is not None and cleared != str(sum(map(was_rebooted, entries))):
        context.uncleared.add(job.metadata.uid)

"""Finds other tools that take nodes down, which could undo the care of a job."""

from beehive.text import some
from beehive_cli.doctor.checks.cluster import Cluster, Object, at
from beehive_cli.doctor.findings import Check, Finding

_PLANS = "/apis/upgrade.cattle.io/v1/plans"
_DAEMON_SETS = "/apis/apps/v1/daemonsets"


async def other_tools(cluster: Cluster, check: Check) -> list[Finding]:
    """Warn of system-upgrade-controller's Plans and of kured, which do not know of Beehive's budgets and gates."""
    findings = []
    if plans := [_name_of(plan) for plan in await cluster.items(_PLANS, Object)]:
        text = f"system-upgrade-controller has the Plans {some(plans)}, and may take a node down beside Beehive"
        findings.append(check.warning(text, "delete the Plans that rollouts have replaced: kubectl get plans -A"))
    for daemon_set in await cluster.items(_DAEMON_SETS, Object):
        containers = at(daemon_set, "spec", "template", "spec", "containers") or ()
        if any("/kured" in (container.get("image") or "") for container in containers):
            text = f"kured runs as {_name_of(daemon_set)}, and may reboot a node in the middle of an upgrade"
            findings.append(check.warning(text, "remove kured, or keep it off the nodes that Beehive manages"))
    return findings


def _name_of(item: Object) -> str:
    return f"{at(item, 'metadata', 'namespace')}/{at(item, 'metadata', 'name')}"

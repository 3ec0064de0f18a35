"""The metrics of reboot policies, and the pure functions that compute them. Only the leader counts policies."""

from collections import Counter
from collections.abc import Sequence

from beehive.api.objects.noderebootpolicy import PHASES, NodeRebootPolicy
from beehive.module_metrics import COUNTER, GAUGE, Labels, Metric

POLICIES = Metric("beehive_reboot_policies", GAUGE, "Reboot policies by phase. Only the leader counts them", ("phase",))
HOSTS = Metric(
    "beehive_reboot_policy_hosts",
    GAUGE,
    "Hosts of all reboot policies on which a reboot is `pending`, has `failed`, or is `stuck`",
    ("state",),
)
ERRORS = Metric("beehive_reboot_policy_errors", COUNTER, "Reconciliations of policies that failed and were repeated")

ALL = (POLICIES, HOSTS, ERRORS)


def by_phase(policies: Sequence[NodeRebootPolicy]) -> dict[Labels, float]:
    """Count policies by phase, including phases that have none."""
    counted = Counter(policy.status.phase for policy in policies)
    return {(phase,): counted[phase] for phase in PHASES}


def hosts(policies: Sequence[NodeRebootPolicy]) -> dict[Labels, float]:
    """Add up the policies' counts of hosts."""
    return {
        ("pending",): sum(policy.status.pending for policy in policies),
        ("failed",): sum(policy.status.failed for policy in policies),
        ("stuck",): sum(policy.status.stuck for policy in policies),
    }

"""Count the nodes whose last upgrade has failed and that have not been repaired since, whichever jobs still exist."""

from collections import Counter
from collections.abc import Iterable, Mapping

from beehive.api.nodes.node import Node
from beehive.api.objects.nodeupgradejob import NodeUpgradeJob
from beehive.api.objects.reasons import ReasonCode, bounded
from beehive.module_metrics import Labels
from modules.rules.attention.results import find_failures


def count_failed_nodes(jobs: Iterable[NodeUpgradeJob], nodes: Mapping[str, Node]) -> dict[Labels, float]:
    """Count the nodes whose last job failed and that are not repaired, by reason code and once for each target."""
    counts: Counter[Labels] = Counter({(ReasonCode.ROLLBACK_FAILED.value,): 0})
    counts.update((bounded(failure.entry.reason_code),) for failure in find_failures(list(jobs), nodes))
    return {labels: float(count) for labels, count in counts.items()}

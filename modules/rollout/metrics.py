"""The metrics of rollouts, and the pure functions that compute them. Only the leader counts rollouts."""

from collections import Counter
from collections.abc import Sequence

from beehive.api.objects.meta import condition
from beehive.api.objects.noderollout import OBSTACLE_REASONS, PHASES, SOURCE_AVAILABLE, SOURCE_UNAVAILABLE, NodeRollout
from beehive.api.objects.rollout_reasons import RolloutReason
from beehive.module_metrics import COUNTER, GAUGE, Labels, Metric
from modules.rollout.plan.nodes.claims import age

ROLLOUTS = Metric("beehive_rollouts", GAUGE, "Rollouts by phase. Only the leader counts them", ("phase",))
OBSTRUCTED = Metric(
    "beehive_rollouts_held",
    GAUGE,
    "Rollouts that have not failed but meet an obstacle now, by reason. Also those with a `Conflict`, and those "
    "that cannot follow their releases as `SourceUnavailable`",
    ("reason",),
)
NODES = Metric(
    "beehive_rollout_nodes",
    GAUGE,
    "Nodes of each of the 20 oldest rollouts that are `updated`, `in_progress`, `pending`, `failed` or `skipped`",
    ("noderollout", "state"),
)
NODES_BEHIND = Metric(
    "beehive_rollout_nodes_behind",
    GAUGE,
    "Connected nodes that lack the version of a rollout whose stages have all passed, and are not about to get it. "
    "Only for the 20 rollouts that have the most",
    ("noderollout",),
)
CHECKS = Metric(
    "beehive_rollout_checks",
    COUNTER,
    "Queries of the stages' checks that were `passed`, `failed` or `unavailable`",
    ("result",),
)
ERRORS = Metric("beehive_rollout_errors", COUNTER, "Reconciliations of rollouts that failed and were repeated")

ALL = (ROLLOUTS, OBSTRUCTED, NODES, NODES_BEHIND, CHECKS, ERRORS)
CHECK_RESULTS = ("passed", "failed", "unavailable")
_STATES = ("updated", "in_progress", "pending", "failed", "skipped")
_MAX_ROLLOUTS = 20


def by_phase(rollouts: Sequence[NodeRollout]) -> dict[Labels, float]:
    """Count rollouts by phase, including phases that have none."""
    counted = Counter(rollout.status.phase for rollout in rollouts)
    return {(phase,): counted[phase] for phase in PHASES}


def obstructed(rollouts: Sequence[NodeRollout]) -> dict[Labels, float]:
    """Count the rollouts that meet an obstacle, by reason."""
    counted = Counter(rollout.status.reason for rollout in rollouts)
    conflicts = sum(rollout.status.conflicts > 0 for rollout in rollouts)
    sources = (condition(rollout.status.conditions or (), SOURCE_AVAILABLE) for rollout in rollouts)
    counted[SOURCE_UNAVAILABLE] = sum(source is not None and source.status == "False" for source in sources)
    reasons = sorted((*OBSTACLE_REASONS, RolloutReason.NODES_AWAY, SOURCE_UNAVAILABLE))
    return {**{(reason,): counted[reason] for reason in reasons}, ("Conflict",): conflicts}


def behind(rollouts: Sequence[NodeRollout]) -> dict[Labels, float]:
    """Return how many nodes stay behind, for the rollouts that have the most."""
    affected = sorted(rollouts, key=lambda rollout: (-rollout.status.behind, age(rollout)))[:_MAX_ROLLOUTS]
    return {(rollout.metadata.name,): rollout.status.behind for rollout in affected}


def nodes(rollouts: Sequence[NodeRollout]) -> dict[Labels, float]:
    """Return the node counts of the oldest rollouts."""
    oldest = sorted(rollouts, key=age)[:_MAX_ROLLOUTS]
    return {(rollout.metadata.name, state): getattr(rollout.status, state) for rollout in oldest for state in _STATES}

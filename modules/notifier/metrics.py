"""The notifier's metrics."""

from collections import Counter
from collections.abc import Sequence

from beehive.module_metrics import COUNTER, GAUGE, Labels, Metric
from modules.rules.attention import Problem

NOTIFICATIONS = Metric(
    "beehive_notifications",
    COUNTER,
    "Attempts to send a message: `sent`, `dropped` if it failed, or `ignored` if the service takes only alerts",
    ("result",),
)
FAILING = Metric(
    "beehive_notifier_receiver_failing",
    GAUGE,
    "1 if the last message to the URL with this number has failed. The receiver `file` is 1 while no URL can be read",
    ("receiver",),
)
ATTENTION = Metric(
    "beehive_needs_attention",
    GAUGE,
    "1 for each problem that needs a person, by `KIND/NAME`. Beyond 20 of one kind and reason, the name `(others)` "
    "counts the rest. Only the leader has it, and `none` is always 0",
    ("object", "reason"),
)

ALL = (NOTIFICATIONS, FAILING, ATTENTION)
MAX_NAMED = 20


def by_object(problems: Sequence[Problem]) -> dict[Labels, float]:
    """Return a bounded number of series, in which no kind of problem can hide another."""
    alike: Counter[Labels] = Counter()
    series: Counter[Labels] = Counter({("none", "none"): 0})
    for problem in problems:
        alike[problem.kind, problem.topic] += 1
        name = problem.name if alike[problem.kind, problem.topic] <= MAX_NAMED else "(others)"
        series[f"{problem.kind}/{name}", problem.topic.value] += 1
    return dict(series)

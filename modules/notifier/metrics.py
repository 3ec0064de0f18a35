"""The notifier's metrics."""

from beehive.module_metrics import COUNTER, Metric

NOTIFICATIONS = Metric(
    "beehive_notifications", COUNTER, "Messages that were `sent` or `dropped`, counted for each receiver", ("result",)
)

ALL = (NOTIFICATIONS,)

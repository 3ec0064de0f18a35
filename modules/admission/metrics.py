"""The webhook's metrics."""

from beehive.module_metrics import CERTIFICATE_EXPIRY

ALL = (CERTIFICATE_EXPIRY,)

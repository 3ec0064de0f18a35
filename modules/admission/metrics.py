"""What an operator watches of the webhook."""

from beehive.module_metrics import CERTIFICATE_EXPIRY

ALL = (CERTIFICATE_EXPIRY,)

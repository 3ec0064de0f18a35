"""Decide which results of a node's attempt say nothing about the release, and when such a node is tried again."""

from beehive.api.nodes import installed_release
from beehive.api.nodes.installed_release import Installation
from beehive.api.nodes.inventory import connection_of
from beehive.api.nodes.node import Node
from beehive.api.objects.nodeupgradejob import SKIPPED, NodeEntry
from beehive.api.objects.reasons import ReasonCode
from beehive.environment import parse_time

RETRIES_IN_PLACE = 5
"""For so many retries a node keeps its place in its stage. Then another takes it, as for an offline node."""
HOST_FAULTS = (
    ReasonCode.BACK_UP_FAILED,
    ReasonCode.CONFIRMATION_EXPIRED,
    ReasonCode.DUPLICATE_IDENTITY,
    ReasonCode.HOOK_FAILED,
    ReasonCode.NOT_CONNECTED,
    ReasonCode.NOT_READY,
    ReasonCode.ROLLBACK_UNSUPPORTED,
    ReasonCode.WAITING_CONFIRMATION_FAILED,
)
"""The failures that need a person, but before which the release has not run. They never cause a rollback."""
_TEMPORARY = (
    ReasonCode.TEMPORARY_FAILURE,
    ReasonCode.CORDON_FAILED,
    ReasonCode.DRAIN_FAILED,
    ReasonCode.NEWER,
    ReasonCode.NO_SUCH_TARGET,
)
"""The results after which the host is as it was, and whose cause may end without a word to the rollout."""
_UNDECIDED = (ReasonCode.TIMED_OUT, ReasonCode.NODE_UNHEALTHY)
"""The failures that a job also records for a host that has only lost its power or its link."""
_FIRST_DELAY = 60.0
_MAX_DELAY = 3600.0
_SKIP_DELAYS: dict[str, float] = {
    ReasonCode.VERSION_SKEW: 600.0,
    ReasonCode.AGENT_TOO_OLD: 60.0,
    ReasonCode.TEMPORARY_FAILURE: 60.0,
}
_REPORT_DELAY = 600.0
"""Seconds in which a host that has returned reports how its attempt has ended."""


def is_temporary(record: Installation) -> bool:
    """Return whether the attempt has changed nothing, and may succeed if it is repeated."""
    return not record.rollback and record.result != installed_release.SUCCEEDED and record.reason_code in _TEMPORARY


def find_retry_time(record: Installation | None) -> float | None:
    """Return when to repeat an attempt that has met a temporary fault. The delay doubles with each retry."""
    if record is None or not is_temporary(record):
        return None
    return parse_time(record.ended) + min(_MAX_DELAY, _FIRST_DELAY * 2.0 ** min(record.retries, 16))


def find_recheck_time(entry: NodeEntry) -> float | None:
    """Return when another job may ask again for a node that was skipped for a cause which the Nodes may not show."""
    delay = _SKIP_DELAYS.get(entry.reason_code) if entry.phase == SKIPPED else None
    return None if delay is None else parse_time(entry.since) + delay


def find_report_deadline(record: Installation | None, node: Node, *, is_absent: bool) -> float | None:
    """Return until when to wait for the report of a host that was out of touch when its attempt failed.

    Return None if the attempt has not failed, or if the host's absence cannot have been the cause.

    The deadline is infinite while the host is absent or its Node is still being verified. Once the host has connected
    again after the failure, it has `_REPORT_DELAY` seconds.
    """
    if record is None or record.result != installed_release.FAILED:
        return None
    if record.reason_code == ReasonCode.VERIFYING or (is_absent and record.reason_code in _UNDECIDED):
        return float("inf")
    connection = connection_of(node)
    if connection is None or record.reason_code not in _UNDECIDED:
        return None
    if connection.status != "True":  # The Node does not show the new session yet.
        return float("inf")
    returned = connection.last_transition_time or ""
    return parse_time(returned) + _REPORT_DELAY if returned >= record.ended else None

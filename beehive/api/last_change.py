"""A Node's record of the last job that may have changed its host. It outlives that job.

A rollout has a record of its own, so its jobs write this one only if other jobs' gates and pauses may need it.
"""

import contextlib
from collections.abc import Iterator

import msgspec
from msgspec import Struct

from beehive.api.inventory import is_connected, is_disruptive
from beehive.api.node import Node
from beehive.api.presence import find_departure
from beehive.api.reasons import ReasonCode
from beehive.api.rollout_records import INSTALLATION, TARGET_INSTALLATION, installation_on
from beehive.environment import parse_time

LAST_CHANGE = "beehive/last-change"
_MAX_SECONDS_AHEAD = 2 * 86400
_MAX_LENGTH = 1024
"""A node can edit its own annotations."""


class LastChange(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """How the node has ended in that job."""

    job: str
    """The job's name, after the short name of its kind unless it is an upgrade."""
    uid: str
    ended: str
    """When its turn ended, or its deadline if the job was deleted before that."""
    target: str | None = None
    is_of_host: bool = False
    """Whether it affects all targets, as a reboot does."""
    failure_code: str | None = None
    pause_seconds: int = 0
    has_gate: bool = False

    def disrupts(self, node: Node) -> bool:
        """Return whether that job could stop the Node's services."""
        return self.is_of_host or is_disruptive(node, self.target)


def last_change_on(node: Node) -> LastChange | None:
    """Return the record, or None if it is missing or damaged."""
    text = (node.metadata.annotations or {}).get(LAST_CHANGE, "")
    with contextlib.suppress(msgspec.MsgspecError, ValueError, RecursionError):
        return msgspec.json.decode(text, type=LastChange) if 0 < len(text) <= _MAX_LENGTH else None
    return None


def disrupted_until(node: Node, now: float) -> float:
    """Return until when the Node's last job could stop its services, or 0.0 if no plausible record says so.

    That is in the future if the job was deleted while the host was at work, although the cordon is gone then.
    """
    last = last_change_on(node)
    if last is None or not last.disrupts(node):
        return 0.0
    ended = parse_time(last.ended)
    return ended if ended <= now + _MAX_SECONDS_AHEAD else 0.0


def find_unanswered_timeout(node: Node) -> str | None:
    """Return the annotation that records a timeout since which the host is not known to have been connected.

    Such a host may go on with its task. Unlike the job's entry, the record outlasts a retry and the job's deletion.
    """
    if is_connected(node):
        return None
    last_seen = find_departure(node) or 0.0
    return next((key for key, ended in _list_timeouts(node) if last_seen <= parse_time(ended)), None)


def _list_timeouts(node: Node) -> Iterator[tuple[str, str]]:
    """Yield the annotation and the time of each recorded timeout of a task that may stop the Node's services."""
    last = last_change_on(node)
    if last and last.failure_code == ReasonCode.TIMED_OUT and last.disrupts(node):
        yield LAST_CHANGE, last.ended
    for key in node.metadata.annotations or ():
        if key == INSTALLATION or key.startswith(TARGET_INSTALLATION):
            record = installation_on(node, key)
            target = None if key == INSTALLATION else key.removeprefix(TARGET_INSTALLATION)
            if record and record.reason_code == ReasonCode.TIMED_OUT and is_disruptive(node, target):
                yield key, record.ended

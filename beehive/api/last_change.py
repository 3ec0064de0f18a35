"""A Node's record of the last job that may have changed its host. It outlives that job.

A rollout has a record of its own, so its jobs write this one only if other jobs' gates and pauses may need it.
"""

import contextlib

import msgspec
from msgspec import Struct

from beehive.api.node import Node

LAST_CHANGE = "beehive/last-change"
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


def last_change_on(node: Node) -> LastChange | None:
    """Return the record, or None if it is missing or damaged."""
    text = (node.metadata.annotations or {}).get(LAST_CHANGE, "")
    with contextlib.suppress(msgspec.MsgspecError, ValueError, RecursionError):
        return msgspec.json.decode(text, type=LastChange) if 0 < len(text) <= _MAX_LENGTH else None
    return None

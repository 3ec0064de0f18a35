"""Fit the number of nodes to the process's limit on open files.

A hub without a free file cannot even refuse a node, which would then wait for its timeout before it tries another hub.
"""

import contextlib
import logging
import resource

log = logging.getLogger(__name__)

_ENOUGH = 2**20
_RESERVED = 2000
"""The files for handshakes, the mirror and API calls. A small limit reserves a quarter instead."""
_USUAL_NODES = 10_000
"""The fleet that a hub without `cloudhub.maxNodes` is expected to hold."""


def make_room(max_nodes: int) -> int:
    """Raise the soft limit on open files, which is often 1,024, and return how many nodes to accept.

    The result is at most `max_nodes`, unless that is 0, which means no limit.
    """
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    file_limit = _at_most_enough(soft)
    highest_limit = _at_most_enough(hard)
    if file_limit < highest_limit:
        with contextlib.suppress(ValueError, OSError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (highest_limit, hard))
            file_limit = highest_limit
    room = file_limit - min(_RESERVED, file_limit // 4)
    if room < (max_nodes or _USUAL_NODES):
        log.warning("the limit of %d open files allows only %d nodes; for more, raise LimitNOFILE", file_limit, room)
    return min(room, max_nodes or room)


def _at_most_enough(limit: int) -> int:
    return _ENOUGH if limit == resource.RLIM_INFINITY else min(limit, _ENOUGH)

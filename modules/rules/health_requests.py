"""Decide when a `WatchHealth` must be sent again. The planners of jobs and rollouts only say what they need."""

import math
from collections.abc import Iterable, Iterator

from beehive.messages.fleet import SendToNode
from beehive.messages.tasks import WatchHealth
from modules.rules import health

ANSWER_INTERVAL = health.ANSWER_INTERVAL
RENEWAL_INTERVAL = 120.0
"""Seconds after which a request that needs no answer is repeated."""
WATCH_MARGIN = 2.5 * RENEWAL_INTERVAL
"""Seconds for which a host goes on watching after the end of a soak, so that one renewal may be lost."""


def _is_redundant(request: WatchHealth, last: WatchHealth) -> bool:
    """Return whether the last request was sent recently, and asked for at least as much as this one."""
    if request.needs_answer and not last.needs_answer:
        return False
    interval = ANSWER_INTERVAL if request.needs_answer else RENEWAL_INTERVAL
    # A negative difference means that the clock was set back. The request is then sent again.
    return 0 <= request.sent_at - last.sent_at < interval


class HealthRequests:
    """The requests that were sent recently."""

    def __init__(self) -> None:
        self._sent: dict[str, dict[tuple[str, str], WatchHealth]] = {}
        """By node, and by the sender's UID and the target, the last request."""
        self._swept_at = -math.inf

    def due(self, wanted: Iterable[tuple[str, WatchHealth]]) -> Iterator[SendToNode]:
        """Yield a command for each health request that was not sent to its node recently, and record it as sent."""
        for node, request in wanted:
            self._sweep(request.sent_at)
            last = self._sent.setdefault(node, {}).get((request.uid, request.target))
            if last is not None and _is_redundant(request, last):
                continue
            self._sent[node][request.uid, request.target] = request
            yield SendToNode(node=node, body=request)

    def forget(self, node: str) -> None:
        """Repeat the node's requests at once, because its agent may have restarted."""
        self._sent.pop(node, None)

    def _sweep(self, now: float) -> None:
        """Forget all requests every `WATCH_MARGIN` seconds, so that those of finished jobs do not pile up."""
        if abs(now - self._swept_at) > WATCH_MARGIN:
            self._sent = {}
            self._swept_at = now

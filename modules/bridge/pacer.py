"""Lets the leader's links send together, so that the number of its writes to NATS does not grow with the hubs."""

import asyncio
import math

INTERVAL = 0.05
"""The least number of seconds between two rounds of sending. Messages that follow a quiet period are sent at once."""


class Pacer:
    """Wakes the links that have something to send, all at the same moment.

    The NATS client then writes their messages with one system call. A hub sends its next batch only after an
    acknowledgement, so the hubs' batches get larger and fewer too.
    """

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._waiting: set[asyncio.Event] = set()
        self._next_round = -math.inf

    def wake(self, event: asyncio.Event) -> None:
        """Set the event in the next round."""
        if not self._waiting:
            self._loop.call_at(max(self._loop.time(), self._next_round), self._run_round)
        self._waiting.add(event)

    def _run_round(self) -> None:
        self._next_round = self._loop.time() + INTERVAL
        while self._waiting:
            self._waiting.pop().set()

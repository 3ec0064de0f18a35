"""Delivers lines in order and exactly once over a transport that may lose or repeat a message. It does no I/O.

Each side has at most one batch in flight, and repeats it until the other side has handled it. That bounds what NATS
holds for a busy receiver, so it never counts as a slow consumer. Lines are cut into batches at any byte, so their
length is not limited by NATS's payload size.
"""

from collections import deque

MAX_BATCH = 256 * 1024
MAX_LINE = 16 * 1024**2
HEARTBEAT = 0.5
RESEND = 1.0
"""The first backoff before a batch is repeated, in seconds."""
MAX_RESEND = 8.0
"""The longest backoff, in seconds."""


class Stream:
    """One side's state. Times are in seconds on any monotonic clock."""

    def __init__(self, *, aligns_heartbeats: bool = False) -> None:
        """With `aligns_heartbeats`, heartbeats are due at multiples of their interval, so that streams share them."""
        self._aligns_heartbeats = aligns_heartbeats
        self.backlog = 0
        """The number of bytes that the other side has not acknowledged."""
        self.handled = 0
        """The number of the last batch that this side has handled."""
        self.retransmitted = False
        """Whether the last result of `outgoing` repeated a batch."""
        self._lines: deque[bytes] = deque()
        # The end of a line that did not fit into the last batch.
        self._rest = b""
        # The number of the last batch that was sent.
        self._batch = 0
        # The data of that batch, until it is acknowledged.
        self._data = b""
        self._resend_at = 0.0
        self._backoff = RESEND
        self._heartbeat_at = float("-inf")
        # The number of the last batch that was received.
        self._received = 0
        # The start of a received line whose end is in a later batch.
        self._partial = b""

    def push(self, line: bytes, *, urgent: bool = False) -> None:
        """Queue a line, which must not contain a line break. An urgent one overtakes those that are waiting."""
        if urgent:
            self._lines.appendleft(line)
        else:
            self._lines.append(line)
        self.backlog += len(line) + 1

    def outgoing(self, now: float) -> tuple[int, bytes] | None:
        """Return what to send now as a batch number and its data, or None if nothing is due.

        That is a new batch if the last one has been acknowledged, or the last one again if its backoff has passed.
        `(0, b"")` means that only a header is due, as a heartbeat or an acknowledgement.
        """
        self.retransmitted = bool(self._data) and now >= self._resend_at
        if self.retransmitted:
            self._backoff = min(2 * self._backoff, MAX_RESEND)
        elif not self._data and (self._rest or self._lines):
            self._data = self._cut()
            self._batch += 1
            self._backoff = RESEND
        elif now >= self._heartbeat_at:
            self._heartbeat_at = self._next_heartbeat(now)
            return 0, b""
        else:
            return None
        self._resend_at = now + self._backoff
        self._heartbeat_at = self._next_heartbeat(now)
        return self._batch, self._data

    def _next_heartbeat(self, now: float) -> float:
        if self._aligns_heartbeats:
            return (now // HEARTBEAT + 1) * HEARTBEAT
        return now + HEARTBEAT

    def reset_backoff(self) -> None:
        """Repeat the batch soon, because the other side is back after a silence in which it may have been lost."""
        sent_at = self._resend_at - self._backoff
        self._resend_at = sent_at + RESEND
        self._backoff = RESEND

    @property
    def due(self) -> float:
        """When `outgoing` next has a result if nothing else happens."""
        return min(self._heartbeat_at, self._resend_at) if self._data else self._heartbeat_at

    def _cut(self) -> bytes:
        """Take the next batch of at most `MAX_BATCH` bytes from the queue. It may end in the middle of a line."""
        parts = [self._rest]
        size = len(self._rest)
        while self._lines and size < MAX_BATCH:
            line = self._lines.popleft()
            parts += line, b"\n"
            size += len(line) + 1
        data = b"".join(parts)
        self._rest = data[MAX_BATCH:]
        return data[:MAX_BATCH]

    def acknowledge(self, batch: int) -> None:
        """Record that the other side has handled this batch."""
        if batch == self._batch:
            self.backlog -= len(self._data)
            self._data = b""

    def receive(self, batch: int, data: bytes) -> list[bytes] | None:
        """Return the lines that a new batch completes, or None if it is not new. Call `done` after handling them.

        Raise ValueError if a line is longer than `MAX_LINE`.
        """
        # Only the batch after the last handled one is new, and not if it has arrived before and is still being handled.
        if batch != self.handled + 1 or batch == self._received:
            return None
        self._received = batch
        *lines, self._partial = (self._partial + data).split(b"\n")
        if len(self._partial) > MAX_LINE:
            raise ValueError(f"a message is longer than {MAX_LINE} bytes")
        return lines

    def done(self) -> None:
        """Record that the last received batch is handled, so that its acknowledgement is due."""
        self.handled = self._received
        self._heartbeat_at = float("-inf")

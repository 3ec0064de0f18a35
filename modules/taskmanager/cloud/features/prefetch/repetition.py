"""Decide when a `PrefetchTask` is sent again, and when its host has been silent for too long."""

from dataclasses import dataclass
from enum import Enum, auto


class Due(Enum):
    NOTHING = auto()
    SENDING = auto()
    GIVING_UP = auto()


@dataclass(slots=True)
class Repetition:
    """The sendings of one task to one host. Its times are on the event loop's clock."""

    interval: float
    max_unanswered: int
    resend_at: float = 0.0
    _unanswered: int = 0
    _epoch: int | None = None

    def note_progress(self, now: float) -> None:
        self.resend_at = now + self.interval
        self._unanswered = 0

    def advance(self, now: float, epoch: int | None) -> Due:
        """Return what is due, and take it as done. In a new session, the agent may have forgotten the task."""
        if epoch not in (None, self._epoch):
            self._epoch = epoch
            self.resend_at = now
            self._unanswered = 0
        if now < self.resend_at:
            return Due.NOTHING
        if self._unanswered >= self.max_unanswered:
            return Due.GIVING_UP
        self.resend_at = now + self.interval
        self._unanswered += 1
        return Due.SENDING

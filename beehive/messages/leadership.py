"""Follow `LeadershipChanged`, for the modules that act only while their process leads."""

import asyncio
from collections.abc import Callable
from enum import Enum, auto


class Transition(Enum):
    """What a `LeadershipChanged` means for a module."""

    ACQUIRED = auto()
    """A term begins. Another process may have led since the last one, even if its end was never announced."""
    RENEWED = auto()
    """The term continues without a gap."""
    NOT_HELD = auto()


class Leadership:
    """This process's leader lease, which expires by itself."""

    def __init__(self) -> None:
        self.until = 0.0
        """The end of the lease on the event loop's clock, or 0.0 without one."""
        self._clock: Callable[[], float] = lambda: 0.0  # A module is created before its event loop runs.

    def is_held(self) -> bool:
        """Return whether this process leads now. Check it before each action."""
        return self._clock() < self.until

    def update(self, until: float) -> Transition:
        """Adopt the lease of a `LeadershipChanged`."""
        self._clock = asyncio.get_running_loop().time
        was_held = self.is_held()
        self.until = until
        if not self.is_held():
            return Transition.NOT_HELD
        return Transition.RENEWED if was_held else Transition.ACQUIRED

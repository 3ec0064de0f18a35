"""Let a rehearsal go on after a refusal, so that the code of the real check finds all of a host's obstacles.

A check marks with `independent` each part on which no later one depends. Outside a rehearsal that does nothing, and the
first refusal ends the check. The list is a context variable, which the worker threads of a step inherit.
"""

import contextlib
from collections.abc import Iterator
from contextvars import ContextVar
from typing import NamedTuple

from beehive.errors import RejectedError, UnavailableError


class Collected(NamedTuple):
    """What the parts of a check have found."""

    errors: list[Exception]
    unchecked: list[str]
    precedes_drain: bool


_collected: ContextVar[Collected | None] = ContextVar("obstacles", default=None)


@contextlib.contextmanager
def rehearsing(*, precedes_drain: bool) -> Iterator[Collected]:
    collected = Collected([], [], precedes_drain)
    token = _collected.set(collected)
    try:
        yield collected
    finally:
        _collected.reset(token)


def is_rehearsal() -> bool:
    return _collected.get() is not None


def precedes_drain() -> bool:
    """Return whether the host's present Pods will have been evicted by the time of the real check."""
    collected = _collected.get()
    return collected is not None and collected.precedes_drain


class _Independent:
    def __enter__(self) -> None:
        """A part begins."""

    def __exit__(self, _type: object, error: BaseException | None, _trace: object) -> bool:
        collected = _collected.get()
        if collected is None or not isinstance(error, RejectedError | UnavailableError | OSError):
            return False
        collected.errors.append(error)
        return True


independent = _Independent


def note_unchecked(why: str) -> None:
    """Tell a rehearsal that a part has been left out."""
    if collected := _collected.get():
        collected.unchecked.append(why)

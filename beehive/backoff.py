"""Retry delays as iterators. Take the next value after each failure, and create a new iterator after a success."""

from collections.abc import Callable, Iterator


def doubling(first: float, cap: float) -> Iterator[float]:
    """Yield `first` seconds, then double the delay each time, up to `cap`."""
    delay = first
    while True:
        yield delay
        delay = min(cap, delay * 2)


def full_jitter(first: float, cap: float, random: Callable[[], float]) -> Iterator[float]:
    """Yield a uniform value between 0 and the doubling delay, so that a fleet does not reconnect all at once."""
    for ceiling in doubling(first, cap):
        yield ceiling * random()

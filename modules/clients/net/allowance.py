"""Computes when bytes may be transferred within a bandwidth limit."""


class Allowance:
    """A bandwidth limit of `rate` bytes per second.

    Bandwidth that was not used during a pause may be used afterwards, but at most `credit` seconds' worth of it.
    """

    def __init__(self, rate: int, credit: float) -> None:
        self.rate = rate
        self._credit = credit
        self._free_at = float("-inf")
        """The time by which all bytes that were reserved so far have been transferred at `rate`."""

    def reserve(self, size: int, now: float) -> float:
        """Count `size` more bytes, and return the earliest time at which transferring them keeps to the limit."""
        self._free_at = max(self._free_at, now - self._credit) + size / self.rate
        return self._free_at

"""Computes when bytes may be transferred within a bandwidth limit."""


class Allowance:
    """`rate` bytes per second. After a pause, at most `credit` seconds of unused allowance may be caught up on."""

    def __init__(self, rate: int, credit: float) -> None:
        self.rate = rate
        self._credit = credit
        self._free_at = float("-inf")

    def reserve(self, size: int, now: float) -> float:
        """Count `size` more bytes, and return the time at which they are within the rate."""
        self._free_at = max(self._free_at, now - self._credit) + size / self.rate
        return self._free_at

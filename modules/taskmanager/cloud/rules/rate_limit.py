"""The rate limit on a job's status writes, which allows a short burst and then one write per period.

The period is ten times the duration of the last write, but at most 10 s or that duration itself. Without the cap, one
write of 20 s would stop a job for three minutes. `maxBackoff` is 10 s for the same reason, which triples the retries
during an outage. Time lost to 429 responses and timeouts does not count as the server's work.

The write that ends a job takes its token in advance, because no further report could share it.
"""

_LATENCY_FACTOR = 10
"""The period is this multiple of the write latency, up to `_MAX_PERIOD`, to limit one job's load on the API server."""
_MAX_PERIOD = 10.0
"""The longest period in seconds, unless a write itself takes longer. Only another write can show that the API server
has recovered.
"""
_ROUNDING_MARGIN = 1e-6


class Bucket:
    """One job's token bucket. All times are seconds on the same monotonic clock."""

    def __init__(self, burst: int, period: float, now: float) -> None:
        self._burst = float(max(1, burst))
        self._min_period = max(period, 0.001)
        self._period = self._min_period
        self._tokens = self._burst
        self._at = now

    def take(self, now: float, *, in_advance: bool = False) -> bool:
        """Take a token, and return whether one was available. With `in_advance`, the next token counts as well."""
        self._refill(now)
        credit = 1.0 if in_advance else 0.0
        if self._tokens + credit < 1.0 - _ROUNDING_MARGIN:
            return False
        self._tokens = max(-credit, self._tokens - 1.0)
        return True

    def next_at(self, now: float, *, in_advance: bool = False) -> float:
        """Return the time at which a token is next available."""
        self._refill(now)
        needed = 0.0 if in_advance else 1.0
        return now + max(0.0, needed - self._tokens) * self._period

    def wrote(self, took: float) -> None:
        """Adapt the period to the latency of the last write, so that a slow API server gets fewer writes."""
        self._period = max(self._min_period, took, min(_MAX_PERIOD, _LATENCY_FACTOR * took))

    def _refill(self, now: float) -> None:
        earned = max(0.0, now - self._at) / self._period
        self._tokens = min(self._burst, self._tokens + earned)
        self._at = now

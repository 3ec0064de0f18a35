"""Decides whether a failed module is restarted, and after what backoff. It does no I/O."""

from collections.abc import Sequence

from msgspec import Struct


class Policy(Struct, frozen=True):
    """The restart policy of a module. All times are in seconds."""

    most: int = 5
    """The number of failures that is tolerated within `period`. One more ends the process."""
    period: float = 60.0
    first_pause: float = 0.5
    longest_pause: float = 30.0


class Restart(Struct, frozen=True):
    """The decision to restart the module after this many seconds."""

    after: float


class GiveUp(Struct, frozen=True):
    """The decision to end the process, with the reason."""

    reason: str


def decide(policy: Policy, failures: Sequence[float], now: float) -> Restart | GiveUp:
    """Decide what follows a failure. `failures` holds the times of all failures, including this one.

    The result is `GiveUp` if more than `policy.most` of them fall within the last `policy.period` seconds. Otherwise
    the backoff doubles with each failure in that period, up to `policy.longest_pause`.
    """
    recent = sum(1 for when in failures if now - when < policy.period)
    if recent > policy.most:
        return GiveUp(f"it failed {recent} times within {policy.period:g} s")
    return Restart(min(policy.longest_pause, policy.first_pause * 2.0 ** max(0, recent - 1)))

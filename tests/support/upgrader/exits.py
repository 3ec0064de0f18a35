"""Reads the lifetime of a process from the reason that reports its exit."""

import re


def lifetime_in(reason: str, ending: str) -> float:
    """Return the seconds in a reason that begins with `ending`, such as "v1 exited with code 1".

    A busy machine extends a lifetime without limit, so compare it with the time that the test itself has taken.
    """
    found = re.match(rf"{re.escape(ending)} after (\d+\.\d+) s", reason)
    assert found, reason
    return float(found[1])

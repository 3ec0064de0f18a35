"""A fixed amount of work, to compare other work with in the same run."""

import time

import msgspec


def yardstick() -> float:
    """Return the CPU seconds of the reference workload: 20,000 small JSON round trips."""
    begun = time.process_time()
    for number in range(20_000):
        msgspec.json.decode(msgspec.json.encode({"a": number, "b": "as long as a name"}))
    return time.process_time() - begun

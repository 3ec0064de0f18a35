"""A fixed amount of work, to compare other work with in the same run."""

import statistics
import time

import msgspec


def yardstick() -> float:
    """Return the CPU seconds of the reference workload: 20,000 small JSON round trips."""
    begun = time.process_time()
    for number in range(20_000):
        msgspec.json.decode(msgspec.json.encode({"a": number, "b": "as long as a name"}))
    return time.process_time() - begun


def grows_linearly(function, head: str, part: str, tail: str = "") -> bool:
    """Return whether 80 times as many repetitions of `part` cost about 80 times as much CPU time, and not 6,400 times.

    The speed of a virtual machine changes severalfold from one moment to the next, and some linear patterns cost four
    times as much per character on the long text. The lengths are so far apart that the limit has room on both sides.

    A measurement above the limit is repeated, and the lowest cost of the long text counts. For the short text, the
    median of at least three counts, because a few microseconds are sometimes measured as zero.
    """

    def cost(count: int) -> int:
        text = head + part * count + tail
        begun = time.thread_time_ns()
        function(text)
        return time.thread_time_ns() - begun

    count = max(10, 100 // len(part))
    small = [cost(count), cost(count)]
    large = []
    for _ in range(7):
        small.append(cost(count))
        large.append(cost(80 * count))
        if min(large) < 800 * statistics.median_low(small):
            return True
    return False

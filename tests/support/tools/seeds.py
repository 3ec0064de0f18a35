"""The seeds of generated tests whose cases run real programs, and are too slow for Hypothesis to shrink."""

import contextlib
import os
import random

_RANDOM_SEED = random.Random(os.environ.get("PYTEST_XDIST_TESTRUNUID")).randrange(10**9)
"""It is new for each run, and the same in all workers of that run, which must collect the same tests."""


def seeds(count):
    """Return one seed for each case. `BEEHIVE_SEED` sets the first, and `BEEHIVE_CASES` their number."""
    usual = _RANDOM_SEED if os.environ.get("TESTS_RANDOM_EXAMPLES") == "1" else 1
    first = int(os.environ.get("BEEHIVE_SEED", usual))
    return range(first, first + int(os.environ.get("BEEHIVE_CASES", count)))


@contextlib.contextmanager
def seeded(seed):
    """Yield the random numbers of one case, and say in its failure how to repeat it."""
    try:
        yield random.Random(int(seed))
    except Exception as error:
        error.add_note(f"Repeat this with BEEHIVE_SEED={seed} BEEHIVE_CASES=1.")
        raise

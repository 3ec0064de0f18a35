"""What an inconclusive failure costs."""

import pytest

from beehive.api.nodes.inventory import CRASHES, ChangeCounts, Counts
from modules.rules.soak import failure_history

SOAK = 3600


@pytest.mark.parametrize(
    ("old_crashes", "shared", "soaks"),
    [(1, 0, 2), (10, 0, 2), (200, 0, 1), (0, 1, 2)],
    ids=["one old crash", "a rare habit", "a habit that predicts it", "a shared outage"],
)
def test_crash_costs_a_second_soak_unless_it_was_predicted(old_crashes, shared, soaks):
    past = Counts(seconds=240 * SOAK, detailed_seconds=240 * SOAK, crashes=old_crashes)
    counts = ChangeCounts(since=Counts(seconds=SOAK, crashes=1), past=past, failures=1, clean_seconds=SOAK)

    assert failure_history.missing_seconds(counts, {CRASHES: shared}, SOAK) == (soaks - 1) * SOAK

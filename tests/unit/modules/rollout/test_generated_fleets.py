"""Generated fleets and releases. `tests/support/year/generated.py` draws them, and is their judge."""

import pytest

from tests.support.year.generated import EFFECTS, measure, run_case

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("seed", range(len(EFFECTS)), ids=EFFECTS)
def test_bad_release_passes_no_stage_that_it_has_harmed(seed):
    outcome = run_case(seed, is_bad=True)
    assert (outcome.passed_with_harm, outcome.installed > 0) == ([], True)


@pytest.mark.parametrize("seed", range(3))
def test_good_release_passes(seed):
    outcome = run_case(seed, is_bad=False)
    assert (outcome.failure, outcome.rewound, outcome.soaks_needed <= 3) == (None, [], True)


@pytest.mark.exhaustive
@pytest.mark.timeout(3600)
def test_300_bad_and_300_good_releases():
    figures = measure(range(300))
    assert figures["good failed"] == []
    assert len(figures["bad passed"]) <= 0.01 * figures["cases"], figures["bad passed"]
    assert len(figures["good late"]) <= 0.03 * figures["with a past"], figures["good late"]

"""A year without an operator. `tests/support/year` says what happens in it."""

import pytest

from tests.support.year.good_year import run_good_year
from tests.support.year.year import Year, set_version

SMALL = {"hosts": 10, "days": 12}


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_small_fleet_needs_no_operator(tmp_path):
    score = run_good_year(Year(3, tmp_path, **SMALL))
    assert max(score.stopped_bad.values()) == 3, "no bad release got beyond its canaries"


@pytest.mark.exhaustive
@pytest.mark.parametrize("seed", range(1, 21))
def test_other_small_fleets_need_no_operator(seed, tmp_path):
    run_good_year(Year(seed, tmp_path, hosts=20, days=30))


@pytest.mark.exhaustive
def test_small_fleet_whose_versions_come_from_git_needs_no_other_command(tmp_path):
    score = run_good_year(Year(3, tmp_path, publish=set_version, **SMALL))
    assert list(score.stopped_bad.values()) == [3, 3, 3], "each bad release reached its canaries, and no other host"


@pytest.mark.exhaustive
@pytest.mark.parametrize("seed", [1, 2, 4])
def test_other_short_years_need_no_operator(seed, tmp_path):
    run_good_year(Year(seed, tmp_path, **SMALL))


@pytest.mark.exhaustive
@pytest.mark.timeout(3600)
def test_three_years_with_a_host_in_a_warehouse_need_no_operator(tmp_path):
    year = Year(3, tmp_path, years=3, **SMALL)
    score = run_good_year(year)
    stored = year.cloud.hosts[score.stored]
    assert (score.locked_out, stored.program.version) == ([], year.versions[-1])
    assert 9 * len(year.hosts) < score.renewals < 14 * len(year.hosts), "a host renews about four times a year"
    assert [message for message in score.messages if "certificate" in message] == []

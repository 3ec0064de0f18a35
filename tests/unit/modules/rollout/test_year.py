"""A year without an operator. `tests/support/year` says what happens in it."""

import json

import pytest

from tests.compat.released import RELEASES, Released
from tests.support.year.year import Year, move_channel

SMALL = {"hosts": 10, "days": 12}


def assert_good(score, hosts):
    assert (score.failed_good, score.rewound_good) == ({}, []), "no good release fails or is rewound"
    assert score.passed_bad == [], "no bad release passes a stage in which it has shown its fault"
    assert (score.behind, score.alerts) == ([], []), "the fleet ends at the last release, without an alert"
    assert score.commands == []
    assert len(score.completed) >= 5, "most good releases complete before the next one, in spite of the voyages"
    assert any(score.stopped_bad.values()), "bad releases were installed"
    assert max(score.stopped_bad.values()) < hosts / 2


def test_small_fleet_needs_no_operator(tmp_path):
    score = Year(3, tmp_path, **SMALL).run()
    assert_good(score, SMALL["hosts"])
    assert list(score.stopped_bad.values()) == [3, 3, 3], "each bad release reached its canaries, and no other host"


@pytest.mark.exhaustive
@pytest.mark.parametrize("seed", range(1, 21))
def test_other_small_fleets_need_no_operator(seed, tmp_path):
    assert_good(Year(seed, tmp_path, hosts=20, days=30).run(), 20)


@pytest.mark.parametrize("seed", [3, *(pytest.param(seed, marks=pytest.mark.exhaustive) for seed in (1, 2, 4))])
def test_small_fleet_that_follows_a_channel_needs_no_command(seed, tmp_path):
    assert_good(Year(seed, tmp_path, publish=move_channel, **SMALL).run(), SMALL["hosts"])


@pytest.mark.exhaustive
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("seed", range(1, 4))
def test_200_hosts_need_no_operator(seed, tmp_path):
    assert_good(Year(seed, tmp_path).run(), 200)


@pytest.mark.exhaustive
def test_the_year_finds_the_faults_of_release_0_5_0(tmp_path):
    release = next(release for release in RELEASES if release.version == "0.5.0")
    output = Released(release, tmp_path).run("tests.support.year", "--hosts", 10, "--days", 12, 3)
    score = json.loads(output)
    assert (bool(score["failed_good"]), bool(score["rewound_good"]), bool(score["commands"])) == (True, True, True)

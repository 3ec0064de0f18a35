"""Years at their full size. They fill a shard of `make test-all`, which never splits a file."""

import asyncio

import pytest

from beehive_cli.rollout import actions
from tests.support.year import life
from tests.support.year.good_year import run_good_year
from tests.support.year.host import DAY
from tests.support.year.year import NAME, Year

pytestmark = [pytest.mark.exhaustive, pytest.mark.timeout(5400)]


@pytest.mark.parametrize("seed", [1, 2])
def test_200_hosts_need_no_operator(seed, tmp_path):
    run_good_year(Year(seed, tmp_path))


async def promote_once_as_the_chat_suggests(year, _):
    await asyncio.sleep(3 * DAY)
    assert (year.rollout.status.version, year.rollout.status.stage) == (year.versions[0], "canary")
    questions = [message for message in year.score.messages if "no history to compare with" in message]
    assert any(f"beehive rollout promote {NAME}" in question for question in questions), year.score.messages
    year.cloud.annotate(NAME, actions.promote(year.rollout)["metadata"]["annotations"])


def test_canary_with_a_habit_and_no_history_needs_one_promotion_in_the_year(tmp_path):
    """The first release comes on the agents' first day, and one canary's service has always exited every five hours.

    Only a person can tell that from a fault of the release.
    """
    year = Year(3, tmp_path, habits=(*life.HABITS, promote_once_as_the_chat_suggests))
    assert year.versions[0] in run_good_year(year).completed

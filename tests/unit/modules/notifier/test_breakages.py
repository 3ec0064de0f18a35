"""Whatever makes a generated fleet stand still is told by every consumer, until it is repaired."""

import asyncio
import re
from collections import defaultdict

import pytest

from tests.support.year import life
from tests.support.year.breakages import CAUSES, BrokenFleet, BrokenJob, BrokenPolicy
from tests.support.year.host import DAY
from tests.support.year.year import Year


def test_missing_permission_is_told_until_it_is_granted(tmp_path):
    BrokenFleet(2, tmp_path, "permission").run()


@pytest.mark.exhaustive
@pytest.mark.parametrize("thing", CAUSES)
@pytest.mark.parametrize("seed", [1, 2])
def test_breakage_is_told_until_it_is_repaired(seed, thing, tmp_path):
    BrokenFleet(seed, tmp_path, thing).run()


@pytest.mark.exhaustive
@pytest.mark.parametrize(
    ("fleet", "thing"), [(fleet, thing) for fleet in (BrokenJob, BrokenPolicy) for thing in fleet.things]
)
def test_breakage_of_a_job_or_a_policy_is_told_until_it_is_repaired(fleet, thing, tmp_path):
    fleet(1, tmp_path, thing).run()


@pytest.mark.exhaustive
def test_no_usual_absence_is_reported_in_ordinary_life(tmp_path, record_property):
    """An absence is usual if the host has had three that were at least as long in the week before."""
    left_at, absences = {}, defaultdict(list)
    were_usual, wrong = set(), []

    def is_usual(name, now):
        return sum(now - end < 7 * DAY and length >= now - left_at[name] for end, length in absences[name]) >= 3

    async def watch(year, _random):
        read = 0
        while year.now < year.length:
            await asyncio.sleep(60)
            for host in year.hosts:
                if not host.is_reachable:
                    left_at.setdefault(host.name, year.now)
                elif host.name in left_at:
                    absences[host.name].append((year.now, year.now - left_at.pop(host.name)))
            usual = {name for name in left_at if is_usual(name, year.now)}
            were_usual.update(usual)
            for message in year.score.messages[read:]:
                blamed = re.search(r"longer than usual: [^;\n]*|^Host \S+ has not returned|is held up: .*", message)
                if blamed and (names := set(re.findall(r"edge-\d+", blamed[0]))) and names <= usual:
                    wrong.append(message)
            read = len(year.score.messages)

    score = Year(1, tmp_path, hosts=20, days=30, habits=(*life.HABITS, watch)).run()
    record_property("messages", "\n".join(score.messages))
    assert were_usual
    assert wrong == []

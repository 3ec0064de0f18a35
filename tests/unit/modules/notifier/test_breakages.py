"""Whatever makes a generated fleet stand still is told by every consumer, until it is repaired."""

import pytest

from tests.support.year.breakages import CAUSES, BrokenFleet


def test_missing_permission_is_told_until_it_is_granted(tmp_path):
    BrokenFleet(0, tmp_path, "permission").run()


@pytest.mark.exhaustive
@pytest.mark.parametrize("thing", CAUSES)
@pytest.mark.parametrize("seed", [1, 2])
def test_breakage_is_told_until_it_is_repaired(seed, thing, tmp_path):
    BrokenFleet(seed, tmp_path, thing).run()

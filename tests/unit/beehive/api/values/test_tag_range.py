"""Ranges of tags. `tests/integration/rollout/test_npm_ranges.py` compares generated ones with npm."""

import pytest

from beehive.api.validation.rollout_rules import rollout_problems, rollout_warnings, stored_problems
from beehive.api.values.tag_range import read_range
from tests.support.samples.noderollouts import decoded, manifest

VERSIONS = ("1.9.0", "2.1.0", "2.1.7", "2.2.0-rc.1", "2.2.0", "3.0.0")


@pytest.mark.parametrize(
    ("text", "selected"),
    [
        ("^2.1", "2.1.0 2.1.7 2.2.0"),
        ("~2.1.3", "2.1.7"),
        (">= 2.1, <2.2", "2.1.0 2.1.7"),
        ("1.x || >2", "1.9.0 3.0.0"),
        ("<=2.1", "1.9.0 2.1.0"),
        ("^2.2.0-rc.1", "2.2.0-rc.1 2.2.0"),
        (">=2.0.0-0", "2.1.0 2.1.7 2.2.0-rc.1 2.2.0 3.0.0"),
        ("~2.2.0-0", "2.2.0-rc.1 2.2.0"),
        (">=2.1.7 <3.0.0-0", "2.1.7 2.2.0"),
    ],
)
def test_range_selects(text, selected):
    assert list(filter(read_range(text).has, VERSIONS)) == selected.split()


@pytest.mark.parametrize("text", ["", "latest", "^", "1.x.3", "2 ||", "1..2", "^1.2-rc1", "^" + "9" * 30])
def test_other_text_is_no_range(text):
    assert read_range(text) is None


def test_difference_from_npm_is_a_warning():
    assert "it excludes v2.1.1, unlike in npm" in rollout_warnings(decoded(manifest(follow={"tags": "<=2.1"})).spec)[-1]


def test_empty_range_is_refused_unless_it_is_stored():
    spec = decoded(manifest(follow={"tags": ">=3.0.0 <2.0.0"})).spec
    assert (len(rollout_problems("north", spec)), stored_problems("north", spec)) == (1, [])

"""Tests that the example settings for hosts load, and that the presets are as described."""

import re
from typing import Any

import pytest

from beehive.config import Source, load
from beehive.runtime.process import sections
from modules.registry import MODULES
from modules.upgrader.presets import PRESETS
from modules.upgrader.targets import Targets
from tests import TOP

PAGE = (TOP / "docs/tasks/targets.md").read_text(encoding="utf-8")
BLOCKS = re.findall(r"```yaml\n(.*?)```", PAGE, re.DOTALL)


def loaded(text: str) -> Any:
    return load(sections(MODULES), Source("targets.md", text))["upgrader"]


@pytest.mark.parametrize("block", BLOCKS)
def test_example_loads(block: str) -> None:
    assert loaded(block)


def test_own_target_example_has_the_paths_that_its_comment_names() -> None:
    (shown,) = [Targets(loaded(block)).settings("broker").target for block in BLOCKS if "broker" in block]
    assert (shown.service, shown.image_path, shown.database) == ("broker", "/usr/local/bin/broker", "/var/lib/broker")


@pytest.mark.parametrize("name", PRESETS)
def test_table_of_presets_is_current(name: str) -> None:
    (row,) = [line for line in PAGE.splitlines() if f"`{name}`" in line.partition(" | ")[0] and line[0] == "|"]
    assert all(f"`{value}`" in row for value in (PRESETS[name].target.image_path, *PRESETS[name].allow))


def test_provider_example_uses_an_absolute_path() -> None:
    (shown,) = [loaded(block).providers for block in BLOCKS if "providers" in block]
    assert shown["k3s-installer"].run[0].startswith("/")


def test_example_targets_load_with_at_most_two_lines_by_hand() -> None:
    examples = {path.stem: path.read_text() for path in (TOP / "configs/examples/targets").iterdir()}
    assert len(examples) == 22
    assert all(name in loaded(text).targets and text.count("by hand") <= 2 for name, text in examples.items())

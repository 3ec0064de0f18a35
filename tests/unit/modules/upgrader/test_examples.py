"""Tests that the example settings in docs/host.md and docs/upgrading-beehive.md load and match what other tests use."""

import re
from typing import Any

import pytest

from beehive.config import Source, load
from beehive.runtime import sections
from modules.registry import MODULES
from tests import TOP
from tests.support.upgrader.k3s import TARGET

DOCS = TOP / "docs"
BLOCKS = [
    *re.findall(r"```yaml\n(.*?)```", (DOCS / "host.md").read_text(encoding="utf-8"), re.DOTALL),
    *re.findall(
        r"^    upgrader:\n(?:     .*\n)+", (DOCS / "upgrading-beehive.md").read_text(encoding="utf-8"), re.MULTILINE
    ),
]


def loaded(text: str) -> Any:
    return load(sections(MODULES), Source("host.md", text))["upgrader"]


@pytest.mark.parametrize("block", BLOCKS)
def test_example_loads(block: str) -> None:
    assert loaded(block)


def test_k3s_example_matches_the_tested_target() -> None:
    (shown,) = [loaded(block).target for block in BLOCKS if "k3s-agent" in block]
    for name in ("executable", "runs_from", "config", "database", "service"):
        assert getattr(shown, name) == getattr(TARGET, name), name


def test_self_upgrade_example_sets_the_control_socket() -> None:
    shown = [loaded(block).target for block in BLOCKS if "beehive-edge" in block]
    assert [target.control for target in shown] == ["/var/lib/beehive/control.sock"]


def test_provider_example_uses_an_absolute_path() -> None:
    (shown,) = [loaded(block).providers for block in BLOCKS if "providers" in block]
    assert shown["k3s-installer"].run[0].startswith("/")

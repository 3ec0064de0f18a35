"""Every setting that a message or docstring mentions must exist."""

import ast
import re
from collections.abc import Iterator

from beehive.config import Source, environment_names, former_paths, load
from beehive.runtime.process import sections
from modules.registry import MODULES
from tests.support.tools.source_tree import SOURCE, TOP, relative, tracked

SECTIONS = sections(MODULES)
SETTINGS = {path for name, kind in SECTIONS.items() for path in environment_names(kind, name).values()}
SETTINGS -= {path for name, kind in SECTIONS.items() for path in former_paths(kind, name)}
NAMED = re.compile(rf"(?<![\w./-])(?:{'|'.join(SECTIONS)})(?:\.[a-z]\w*)+")
OTHERS = ("control.sock", "admission.k8s.io")
"""A file name and an API group that look like settings."""


def sentences() -> Iterator[tuple[str, str]]:
    for path in tracked(*SOURCE, ending=".py"):
        for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
            if isinstance(node, ast.Constant) and isinstance(node.value, str) and " " in node.value:
                yield f"{relative(path)}:{node.lineno}", node.value


def test_mentioned_settings_exist() -> None:
    named = [(where, name) for where, text in sentences() for name in NAMED.findall(text) if name not in OTHERS]
    assert len(named) > 20
    wrong = [one for one in named if not any(f"{path}.".startswith(f"{one[1]}.") for path in SETTINGS)]
    assert wrong == []


def test_test_variables_are_not_rejected_as_settings() -> None:
    """Programs that tests start inherit the environment, and they reject unknown variables that resemble settings."""
    papers = (TOP / "docs/development/contributing.md").read_text(encoding="utf-8")
    knobs = dict.fromkeys(re.findall(r"`(BEEHIVE_[A-Z_]+)=", papers), "5")
    assert knobs
    load(SECTIONS, Source(environment=knobs))

"""There are no import cycles, even through imports inside functions."""

import ast
from collections.abc import Iterable, Mapping
from graphlib import CycleError, TopologicalSorter
from pathlib import Path

import pytest

from beehive_cli.root import COMMANDS
from tests.support.tools.source_tree import TOP

ROOTS = {path.name: path for path in (TOP / "beehive", TOP / "modules", *TOP.glob("cmd/beehive_*"))}


def files() -> dict[str, Path]:
    """Return the path of every source file by its dotted module name."""
    found = {}
    for root, directory in ROOTS.items():
        for path in directory.rglob("*.py"):
            parts = [root, *path.relative_to(directory).with_suffix("").parts]
            found[".".join(parts[:-1] if parts[-1] == "__init__" else parts)] = path
    return found


def imported(text: str, known: Iterable[str]) -> set[str]:
    """Return the modules in `known` that the source imports anywhere."""
    names = set(known)
    found: set[str] = set()
    for node in ast.walk(ast.parse(text)):
        if isinstance(node, ast.Import):
            found |= {alias.name for alias in node.names}
        elif isinstance(node, ast.ImportFrom) and node.module:
            inside = {f"{node.module}.{alias.name}" for alias in node.names}
            found |= inside & names if inside <= names else {node.module, *inside}
    return found & names


def circle(graph: Mapping[str, set[str]]) -> list[str]:
    """Return the first cycle in the graph, or an empty list."""
    try:
        TopologicalSorter(graph).prepare()
    except CycleError as error:
        return list(error.args[1])
    return []


def test_no_import_cycles() -> None:
    known = files()
    graph = {name: imported(path.read_text(encoding="utf-8"), known) - {name} for name, path in known.items()}
    named = {module for module, _ in COMMANDS.values() if module.startswith("beehive_cli.")}
    graph["beehive_cli.root"] |= (named & known.keys()) - {"beehive_cli.root"}
    assert len(named) > 5, "files that the front door imports by name"
    assert len(graph) > 300
    assert sum(map(len, graph.values())) > 1000
    assert circle(graph) == []


@pytest.mark.parametrize(
    ("one", "two", "round_"),
    [
        ("import b", "def f():\n    from a import x", True),
        ("def f():\n    from b import y", "def g():\n    import a", True),
        ("import b", "import json", False),
    ],
)
def test_cycle_detection(one: str, two: str, round_: bool) -> None:
    graph = {"a": imported(one, ("a", "b")), "b": imported(two, ("a", "b"))}
    assert bool(circle(graph)) is round_

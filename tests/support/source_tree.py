"""List and measure the project's files for the architecture tests."""

import ast
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from tests import TOP

SOURCE = ("beehive", "modules", "cmd")


class Function(NamedTuple):
    where: str
    lines: int


def tracked(*directories: str, ending: str = "") -> list[Path]:
    """Return the tracked and new, unignored files below these directories."""
    listed = subprocess.run(
        ["git", "ls-files", "--cached", "--others", "--exclude-standard", "--", *directories],
        cwd=TOP, capture_output=True, text=True, check=True,
    ).stdout.split("\n")  # fmt: skip
    return [TOP / name for name in listed if name and name.endswith(ending) and (TOP / name).is_file()]


def relative(path: Path) -> str:
    return str(path.relative_to(TOP))


def functions(path: Path) -> Iterator[Function]:
    """Yield every function with its length in lines, excluding the docstring."""
    for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            first = node.body[0]
            documented = isinstance(first, ast.Expr) and isinstance(first.value, ast.Constant)
            docstring = (first.end_lineno or 0) - first.lineno + 1 if documented else 0
            yield Function(
                f"{relative(path)}:{node.lineno} {node.name}", (node.end_lineno or 0) - node.lineno + 1 - docstring
            )

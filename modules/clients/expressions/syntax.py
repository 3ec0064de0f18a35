"""Compiles a CEL expression without running it."""

import re
import sys
from collections.abc import Iterator
from types import ModuleType
from typing import Any

from beehive.api.nodeupgradejob import NodeUpgradeJobSpec

# The variables of an expression.
OBJECT = "object"
NODE = "node"
_MACRO_VARIABLE = re.compile(r"\.(?:all|exists|exists_one|existsOne|map|filter)\(\s*+(\w++)")
_TYPE_NAMES = ("bool", "bytes", "double", "int", "list", "map", "null_type", "string", "type", "uint")


def compiled(expression: str) -> Any:
    """Return the library's program for an expression. Raises ValueError if it is not valid CEL."""
    # The package imports its own command line, which would add typer and prompt-toolkit to the process.
    sys.modules.setdefault("cel.cli", ModuleType("cel.cli"))
    import cel  # noqa: PLC0415 - most processes never need it

    return cel.compile(expression)


def uses_node(expression: str) -> bool:
    """Return whether an expression may refer to the node whose turn it is."""
    return re.search(rf"(?<![\w.]){NODE}\b", expression) is not None


def expression_problems(spec: NodeUpgradeJobSpec, path: str = "spec") -> Iterator[str]:
    """Yield what is wrong with each expression in `waitFor`. The spec must be valid, which limits their size."""
    for index, condition in enumerate(spec.wait_for or ()):
        if condition.expr and (problem := _problem(condition.expr)):
            yield f"{path}.waitFor[{index}].expr: {problem}"


def _problem(expression: str) -> str | None:
    try:
        program = compiled(expression)
    except ValueError as error:
        position = re.search(r"<input>:(?P<line>\d+):(?P<column>\d+)", str(error))
        where = f" at line {position['line']}, column {position['column']}" if position else ""
        return f'not valid CEL{where}; write one like object.status.phase == "Ready"'
    known = {OBJECT, NODE, *_TYPE_NAMES, *_MACRO_VARIABLE.findall(expression)}
    unknown = sorted(name for name in program.variables() if name not in known and name[0].isalpha())
    return f"there is no variable {unknown[0]}; use {OBJECT} and {NODE}, as in object.status" if unknown else None

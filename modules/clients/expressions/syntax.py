"""Compiles a CEL expression without running it."""

import re
import sys
from collections.abc import Iterator
from types import ModuleType
from typing import Any

from beehive.api.objects.nodeupgradejob import NodeUpgradeJobSpec
from beehive.api.validation.field_errors import FieldError
from beehive.settings import did_you_mean
from modules.clients.expressions.tokens import Group, groups_in, split

# The variables of an expression.
OBJECT = "object"
NODE = "node"
NOW = "now"
VARIABLES = (OBJECT, NODE, NOW)
MACROS = {".all": (2,), ".exists": (2,), ".exists_one": (2,), ".existsOne": (2,), ".filter": (2,), ".map": (2, 3)}
_TIME_PARTS = ("FullYear", "Month", "DayOfYear", "DayOfMonth", "Date", "DayOfWeek", "Hours", "Minutes", "Seconds")
_FUNCTIONS: dict[str, tuple[int, ...]] = {
    **MACROS,
    **dict.fromkeys(("bool", "bytes", "double", "duration", "dyn", "int", "string", "timestamp", "uint"), (1,)),
    **dict.fromkeys(("has", "size", "type", ".contains", ".endsWith", ".matches", ".startsWith"), (1,)),
    **dict.fromkeys((".size", ".lowerAscii", ".upperAscii", ".trim"), (0,)),
    **dict.fromkeys((".indexOf", ".split", ".substring"), (1, 2)),
    **{f".get{part}": (0,) for part in (*_TIME_PARTS, "Milliseconds")},
    ".join": (0, 1),
    ".replace": (2, 3),
}
"""The numbers of arguments that each function takes. One with a dot is called on a value."""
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


def expression_problems(spec: NodeUpgradeJobSpec, path: str = "spec") -> Iterator[FieldError]:
    """Yield what is wrong with each expression in `waitFor`. The spec must be valid, which limits their size."""
    if spec.is_rollback:  # It never waits, and must not fail on an expression that an earlier release accepted.
        return
    for index, condition in enumerate(spec.wait_for or ()):
        if condition.expr and (problem := _problem(condition.expr)):
            yield FieldError(f"{path}.waitFor[{index}].expr", problem)


def _problem(expression: str) -> str | None:
    try:
        program = compiled(expression)
    except ValueError as error:
        position = re.search(r"<input>:(?P<line>\d+):(?P<column>\d+)", str(error))
        where = f" at line {position['line']}, column {position['column']}" if position else ""
        return f'not valid CEL{where}; write one like object.status.phase == "Ready"'
    calls = [group for group in groups_in(split(expression)) if group.function]
    if problem := next(filter(None, map(_call_problem, calls)), None):
        return problem
    known = {*VARIABLES, *_TYPE_NAMES, *(str(call.parts[0][0]) for call in calls if call.function in MACROS)}
    unknown = sorted(name for name in program.variables() if name not in known and name[0].isalpha())
    return (
        f"there is no variable {unknown[0]}; use {OBJECT}, {NODE} and {NOW}, as in object.status" if unknown else None
    )


def _call_problem(call: Group) -> str | None:
    counts = _FUNCTIONS.get(call.function)
    if counts is None:
        return f"there is no function {call.function}{did_you_mean(call.function, _FUNCTIONS)}"
    given = sum(map(bool, call.parts))
    wanted = " or ".join(map(str, counts))
    return None if given in counts else f"the number of arguments of {call.function} is {given}; give {wanted}"

"""Runs an expression with the results that kube-apiserver gives, where those of the library differ.

The library fails on `has()` of a null's field, counts a string's bytes, and ends `exists` and `all` at the first
element without a result, although a later one may decide. Such calls are rewritten before it compiles them.
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

from modules.clients.expressions.syntax import MACROS, VARIABLES, compiled
from modules.clients.expressions.tokens import Group, Tokens, paths_of, written

NO_RESULT = (ArithmeticError, LookupError, RuntimeError, TypeError, ValueError)
"""The errors by which the library says that an expression has no result."""
_DECIDED_BY = {".exists": True, ".all": False}


class Program:
    """A compiled expression, in which the variables of `scope` exist."""

    def __init__(self, tokens: Tokens, scope: tuple[str, ...] = VARIABLES, *, is_exact: bool = False) -> None:
        self._is_exact = is_exact
        self._functions: dict[str, Callable[..., Any]] = {}
        self._program = compiled(self._text(tokens, scope))
        from cel.stdlib import STDLIB_FUNCTIONS  # noqa: PLC0415 - `compiled` must import the package first

        offered = {**STDLIB_FUNCTIONS, "size_": len}
        del offered["contains"]  # The built-in one is that of Kubernetes.
        self._functions |= {name: offered[name] for name in self._program.functions() if name in offered}
        self._exact = None if is_exact else Program(tokens, scope, is_exact=True)
        """The slower form, which visits the elements of `exists` and `all` in Python."""

    def run(self, variables: Mapping[str, Any]) -> Any:
        """Return the result. Raise one of `NO_RESULT` if there is none."""
        try:
            return self._program.execute({**variables, **self._functions})
        except NO_RESULT as error:
            if self._exact is None:
                raise
            try:
                return self._exact.run(variables)
            except NO_RESULT:
                raise error from None

    def _text(self, tokens: Tokens, scope: tuple[str, ...]) -> str:
        return " ".join(token if isinstance(token, str) else self._rewritten(token, scope) for token in tokens)

    def _rewritten(self, group: Group, scope: tuple[str, ...]) -> str:
        first = group.parts[0]
        if group.function == "has" and first[-2:-1] == ["."]:
            return f"({self._text(first[:-2], scope)} != null && has({self._text(first, scope)}))"
        if group.function in ("size", ".size"):
            group = group._replace(function=f"{group.function}_")
        if group.function in MACROS:
            element = self._text(first, scope)
            if self._is_exact and group.function in _DECIDED_BY:
                return self._as_function(group, element, scope)
            scope = (*scope, element)
        return written(group, [self._text(part, scope) for part in group.parts])

    def _as_function(self, group: Group, element: str, scope: tuple[str, ...]) -> str:
        """Register a function that does the work of `exists` or `all`, and return its call."""
        test = group.parts[-1]
        program = Program(test, (*scope, element), is_exact=True)
        name = f"search_{len(self._functions)}"
        self._functions[name] = partial(_search, program, element, _DECIDED_BY[group.function])
        used = (variable for variable in dict.fromkeys(scope) if list(paths_of(variable, test)))
        return f".{name}({{{', '.join(f'{variable!r}: {variable}' for variable in used)}}})"


def _search(test: Program, element: str, deciding: bool, items: Any, variables: dict[str, Any]) -> bool:
    """Return `deciding` if the test gives that for any item, and else its opposite if the test gives that for all."""
    if not isinstance(items, list | dict):
        raise TypeError("it is neither a list nor a map")
    is_known = True
    for item in items:
        try:
            result = test.run({**variables, element: item})
        except NO_RESULT:
            result = None
        if isinstance(result, bool) and result == deciding:
            return deciding
        is_known = is_known and isinstance(result, bool)
    if not is_known:
        raise ValueError("an element has no result")
    return not deciding

"""Finds the regular expressions in the source, and generates texts from them."""

import ast
import importlib
import itertools
import re
import string
from re import _compiler, _parser

from tests import TOP

SCANS = {"search", "sub", "subn", "findall", "finditer", "split"}
METHODS = SCANS | {"match", "fullmatch"}
LOCALS = {"setting": "caFile", "node": "edge-1", "names": ("--config",), "end": "( +)[^ ]"}
"""Examples of the local variables from which patterns are built."""


def patterns_of(path):
    """Yield the line, the pattern and the method of each use in a file."""
    text = path.read_text()
    if "\nimport re\n" not in text:
        return
    name = ".".join(path.relative_to(TOP).with_suffix("").parts).removeprefix("cmd.")
    scope, lines = LOCALS | vars(importlib.import_module(name)), text.split("\n")
    for call in ast.walk(ast.parse(text)):
        match call:
            case ast.Call(ast.Attribute(ast.Name("re"), method), [first, *_]) if method in {"compile", *METHODS}:
                try:
                    source = eval(ast.unparse(first), scope)
                except NameError:  # The pattern is an argument, from the settings or from `limits`.
                    continue
                flags = sum(getattr(re, flag) for flag in re.findall(r"\bre\.([A-Z]+)\b", ast.unparse(call)))
                methods = {method}
                if method == "compile":
                    constant = re.match(r"\w*", lines[call.lineno - 1])[0] or "(?!)"
                    methods = METHODS & set(re.findall(rf"\b{constant}\.(\w+)", text)) or {"search"}
                for one in {"findall" if one in SCANS else one for one in methods}:
                    yield call.lineno, re.compile(source, flags), one


def example(parsed, choose):
    """Yield the pieces of a text that the parsed pattern matches, if its assertions are ignored."""
    for is_literal, items in itertools.groupby(parsed, lambda item: item[0].name == "LITERAL"):
        if is_literal:
            yield "".join(chr(value) for _, value in items)
            continue
        for kind, value in items:
            if kind.name in ("IN", "ANY", "NOT_LITERAL"):
                one = _compiler.compile(_parser.SubPattern(_parser.State(), [(kind, value)]))
                yield choose(one.findall('a0-. \n"') or one.findall(string.printable) or ["\0"])
            elif kind.name == "BRANCH":
                yield from example(choose(value[1]), choose)
            elif kind.name.endswith("REPEAT"):
                yield from (
                    example(value[2], choose) if value[0] < 2 else ["".join(example(value[2], choose)) * value[0]]
                )
            elif kind.name in ("SUBPATTERN", "ASSERT", "ASSERT_NOT", "ATOMIC_GROUP"):
                yield from example(value if kind.name == "ATOMIC_GROUP" else value[-1], choose)


def all_uses():
    """Return the place, the pattern and the method of each use in the source."""
    files = (path for top in ("beehive", "modules", "cmd") for path in sorted((TOP / top).rglob("*.py")))
    uses = [(f"{path.relative_to(TOP)}:{line}", *use) for path in files for line, *use in patterns_of(path)]
    for name, value in vars(importlib.import_module("beehive.api.values.limits")).items():
        if name.isupper() and isinstance(value, str):
            uses.append((name, re.compile(value), "fullmatch"))
    return uses

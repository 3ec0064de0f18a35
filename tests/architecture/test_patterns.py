"""Every regular expression in the source takes time in proportion to its input, in the way that the source uses it.

The texts are derived from each pattern: a beginning of a match, a part of that match many times over, and an end that
spoils it. That is the shape of the input on which a backtracking matcher repeats its work.
"""

import ast
import importlib
import itertools
import random
import re
import string
from re import _compiler, _parser

import pytest

from tests import TOP
from tests.support.yardstick import grows_linearly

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


def slow_text(pattern, method):
    """Return the beginning and the repeated part of a text whose cost grows faster than its length, or None."""
    parsed, choose, shapes = _parser.parse(pattern.pattern, pattern.flags), random.Random(0).choice, set()
    for _ in range(8):
        pieces = list(example(parsed, choose))
        for start, end in itertools.combinations(range(len(pieces) + 1), 2):
            if (start == 0 or end - start <= 3) and (part := "".join(pieces[start:end])):
                shapes |= {("".join(pieces[:start]), part), ("", part)}
        for start in range(len(pieces)):  # These have a word boundary at each character.
            shapes |= {("".join(pieces[:start]), part) for part in ("a-", "0.")}
    convert = str.encode if isinstance(pattern.pattern, bytes) else str
    for head, part in sorted(shapes):
        if not grows_linearly(lambda text: getattr(pattern, method)(convert(text)), head, part, "\0\n\0"):
            return head, part
    return None


@pytest.mark.parametrize("pattern", [r"\b[\w-]*token=", r"^\s*,?\s*a", r"BEGIN.*?END", r"[0-9]+s"])
def test_quadratic_pattern_is_found(pattern):
    assert slow_text(re.compile(pattern), "findall")


def test_one_measurement_of_zero_does_not_make_a_pattern_slow(monkeypatch):
    readings = itertools.chain([0], itertools.count(0, 2500))
    monkeypatch.setattr("time.thread_time_ns", lambda: next(readings))
    assert grows_linearly(len, "", "a")


def test_every_pattern_is_linear():
    files = (path for top in ("beehive", "modules", "cmd") for path in sorted((TOP / top).rglob("*.py")))
    uses = [(f"{path.relative_to(TOP)}:{line}", *use) for path in files for line, *use in patterns_of(path)]
    limits = vars(importlib.import_module("beehive.api.limits"))
    uses += [
        (name, re.compile(one), "fullmatch") for name, one in limits.items() if name.isupper() and isinstance(one, str)
    ]
    # A version's pattern is part of the CRDs, and is applied only after the version's length has been checked.
    uses = [use for use in uses if use[1].pattern not in (limits["VERSION"], limits["_SUFFIX"])]
    assert len(uses) > 150
    slow = [f"{place} {method} {text}" for place, pattern, method in uses if (text := slow_text(pattern, method))]
    assert not slow, "\n".join(slow)

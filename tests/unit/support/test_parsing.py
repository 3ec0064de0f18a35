"""Tests that parsing Python source survives what other code does at the same time."""

import ast
import gc


def test_garbage_collection_that_parses_does_not_break_a_parse():
    def parse_too(phase, info):
        ast.parse("1")

    gc.callbacks.append(parse_too)
    try:
        tree = ast.parse("x = [f(y) for y in z]\n" * 5000)
    finally:
        gc.callbacks.remove(parse_too)
    assert len(tree.body) == 5000
    assert gc.isenabled()

"""`make bench` knows every benchmark that the manual names, and prepares it."""

import re

import pytest

from benchmarks.__main__ import NAMES, prepare
from tests import TOP
from tests.support.runner import system
from tests.support.tools.source_tree import tracked


def test_every_documented_benchmark_can_be_named():
    texts = [path.read_text() for path in (*tracked("docs", ending=".md"), *tracked("benchmarks", ending=".py"))]
    assert set(re.findall(r"make bench NAME=(\w+)", "".join(texts))) <= set(NAMES)
    assert [name for name in NAMES if "__main__" not in (TOP / f"benchmarks/{name}.py").read_text()] == []


def test_unknown_benchmark_gets_the_choices():
    with pytest.raises(system.CannotRunError, match="choose from bus, controller"):
        prepare("waves")


def test_missing_packages_are_installed(monkeypatch):
    installed = []
    monkeypatch.setenv("PATH", "/nonexistent")
    monkeypatch.setattr(system, "install", installed.extend)
    prepare("delivery")
    assert installed == ["docker-registry", "skopeo"]

"""The sections of the manual that tests type still exist. Some of those tests run only in `make test-all`."""

import ast
import importlib

from tests import TOP
from tests.support.manual import docs


def constant(node, module):
    """Return the value of a literal, a module's constant or an attribute of one, or None for a local variable."""
    match node:
        case ast.Constant(value=value):
            return value
        case ast.Name(id=name):
            return getattr(module, name, None)
        case ast.Attribute(value=owner, attr=name):
            return getattr(constant(owner, module), name, None)
    return None


def typed_sections():
    for path in (TOP / "tests").rglob("*.py"):
        if " import blocks" in (text := path.read_text()):
            module = importlib.import_module(".".join(path.relative_to(TOP).with_suffix("").parts))
            for node in ast.walk(ast.parse(text)):
                if isinstance(node, ast.Call) and getattr(node.func, "id", "") == "blocks" and len(node.args) == 2:
                    yield tuple(constant(argument, module) for argument in node.args)


def test_each_typed_section_has_commands():
    sections = set(typed_sections())
    assert ("kubeadm.md", "Upgrade") in sections
    assert [section for section in sections if not (all(section) and docs.blocks(*section))] == []

"""Project-wide rules for names and locations. A failing test lists the files that break the rule."""

import ast
import configparser
import pkgutil
import re
from importlib.metadata import distributions
from pathlib import Path

import pytest

from tests.support.tools.source_tree import SOURCE, TOP, relative, tracked

PYTHON = tracked(*SOURCE, ending=".py")


def test_source_files_are_found() -> None:
    assert len(PYTHON) > 50


@pytest.mark.parametrize("term", ["utils", "util", "helpers", "helper", "common", "misc"])
def test_no_generic_module_names(term: str) -> None:
    assert [relative(path) for path in PYTHON if term in path.with_suffix("").parts] == []


def test_long_tests_exist() -> None:
    """pytest ignores a name that matches nothing, so a renamed test would return to `.ci/run` unnoticed."""
    entries = re.findall(r"^(tests/\S+\.py)(?:::(\w+))?", (TOP / "tests/long.txt").read_text(), re.MULTILINE)

    assert entries
    assert [(file, name) for file, name in entries if name not in (TOP / file).read_text()] == []


def test_cmd_does_not_shadow_standard_module() -> None:
    """`pdb` imports the standard module `cmd`, which this directory would shadow if it had an __init__.py."""
    assert not (TOP / "cmd" / "__init__.py").exists()
    ours = {path.name for path in (TOP / "cmd").iterdir()} - {"__pycache__"}
    assert ours == {"beehive_cli", "beehive_demo"}


def test_no_dependency_shadows_our_packages() -> None:
    ours = ("beehive", "modules", "beehive_cli", "beehive_demo")
    clashes = [
        f"{found.metadata['Name']}: {file}"
        for found in distributions()
        if found.metadata["Name"] != "beehive"
        for file in found.files or ()
        if file.parts[0].removesuffix(".py") in ours
    ]
    assert clashes == []


def test_nothing_imports_a_test_file() -> None:
    """Code that several tests need belongs in `tests/support`."""
    imports = re.compile(r"^\s*(from|import) tests\b.*\btest_\w+", re.MULTILINE)
    files = tracked("tests", "benchmarks", ending=".py")
    assert [relative(path) for path in files if imports.search(path.read_text(encoding="utf-8"))] == []


def test_no_shell_commands() -> None:
    shells = re.compile(
        r"shell\s*=\s*True|os\.system|os\.popen|create_subprocess_shell|['\"](ba)?sh['\"],\s*['\"]-c['\"]"
    )
    found = [relative(path) for path in PYTHON if shells.search(path.read_text(encoding="utf-8"))]
    assert found == []


def test_import_contract_covers_all_core_files() -> None:
    contracts = configparser.ConfigParser()
    contracts.read(TOP / ".importlinter")
    listed = contracts["importlinter:contract:core"]["source_modules"].split()
    parts = {f"beehive.{part.name}" for part in pkgutil.iter_modules([TOP / "beehive"])}
    assert set(listed) == parts - {"beehive.api", "beehive.messages"}


ALLOWED_BREADTH = {
    "beehive/runtime/supervisor.py": "the supervisor",
    "modules/upgrader/attempt/executor.py": "keadm",
    "cmd/beehive_cli/errors.py": "the CLI prints a message instead of a traceback",
    "modules/cloudhub": "error boundaries around one request or message",
    "cmd/beehive_demo": "the demo's server has an error boundary per request",
}
"""The paths where `except Exception` is allowed. Other code uses `beehive.error_boundary`."""


def test_broad_except_only_where_allowed() -> None:
    broad = [
        relative(path)
        for path in PYTHON
        for node in ast.walk(ast.parse(path.read_text(encoding="utf-8")))
        if isinstance(node, ast.ExceptHandler) and _catches_everything(node.type)
    ]
    assert [name for name in broad if not name.startswith(tuple(ALLOWED_BREADTH))] == []


def _catches_everything(kind: ast.expr | None) -> bool:
    if isinstance(kind, ast.Tuple):
        return any(_catches_everything(one) for one in kind.elts)
    return kind is None or (isinstance(kind, ast.Name) and kind.id in ("Exception", "BaseException"))


def test_no_registry_addresses_or_local_paths() -> None:
    """A clone must work on any machine, so such addresses belong in the machine's own configuration."""
    words = ("pypi" + ".org", "files.python" + "hosted", "proxy." + "golang", "registry." + "npmjs", "/wo" + "rk/")
    texts = [path for path in tracked() if path.suffix in {".py", ".md", ".toml", ".lock", ".yaml", ".sh", ".mod", ""}]
    found = [
        f"{relative(path)}: {term}"
        for path in texts
        for term in words
        if term in path.read_text(encoding="utf-8", errors="replace")
    ]
    assert found == []
    assert not (TOP / "uv.lock").exists()


def test_every_kubeedge_vector_is_used_by_a_test() -> None:
    names = [path.stem for path in (TOP / "tests/vectors/kubeedge").glob("*.json")]
    assert len(names) > 30
    others = (path for path in tracked("tests", ending=".py") if path != Path(__file__))
    named = _patterns("\n".join(path.read_text(encoding="utf-8") for path in others))
    assert [name for name in names if not any(re.fullmatch(one, name) for one in named)] == []


def _patterns(tests: str) -> set[str]:
    """Return patterns for the vector names in tests: literal, f-string (`ws_{name}`) or glob (`ws_upstream_*.json`)."""
    written = re.findall(r'"((?:ws|admission|file|rule|cr|http|captured)_[^"\s]+)"', tests)
    return {re.sub(r"\\\{.*?\\\}|\\\*", ".+", re.escape(one.removesuffix(".json"))) for one in written}


def test_unused_vector_is_detected() -> None:
    named = _patterns('vector("cr_one")  vector(f"rule_{case}")  glob("ws_up_*.json")')
    for name, is_named in (
        ("cr_one", True),
        ("rule_x", True),
        ("ws_up_1", True),
        ("cr_two", False),
        ("ws_down", False),
    ):
        assert any(re.fullmatch(one, name) for one in named) is is_named


def test_python_children_are_started_in_one_place() -> None:
    """`python -m` alone imports from the current directory. So does `python -c`."""
    start = re.compile(r'sys\.executable,\s+"-[mc]"')
    assert [relative(path) for path in PYTHON if start.search(path.read_text(encoding="utf-8"))] == []

"""A pytest plugin that says which target of make runs each test, from `tests/suite.txt` and the written markers.

Without arguments, pytest runs the suite of `make test`. Tests that are named run whatever their markers are, unless
`--target` limits them.
"""

import enum
import functools
import os
from pathlib import Path

import pytest

from tests import TOP
from tests.support.servers import build

MARKERS = {
    "root": "needs root, or a Debian package that `make test-system` installs",
    "history": "needs git and the released commits",
    "slow": "a large matrix, generated cases or a real timeout, which `make test` leaves out",
    "exhaustive": "only `make test-all` runs it",
    "every_etcd": "a test of `make test` that `make test-rootless` repeats with the current etcd",
}
FIXTURE_NEEDS = {"own_network": "root", "registry": "root", "secure_registry": "root", "released": "history"}
"""The marker that a test gets by using a fixture. Every test in `tests/e2e` needs root too."""


class Target(enum.StrEnum):
    """A target of make."""

    TEST = "test"
    TEST_ROOTLESS = "test-rootless"
    TEST_ROOT = "test-root"
    TEST_SYSTEM = "test-system"
    TEST_ALL = "test-all"


@functools.cache
def suite(top: Path = TOP) -> tuple[str, ...]:
    """Return the directories, files and test functions of `make test`."""
    lines = (top / "tests/suite.txt").read_text().splitlines()
    return tuple(line for line in lines if line and not line.startswith("#"))


def _is_listed(item: pytest.Item) -> bool:
    function = item.nodeid.partition("[")[0]
    file = function.partition("::")[0]
    return not {function, file, *map(str, Path(file).parents)}.isdisjoint(suite(item.config.rootpath))


def targets_of(item: pytest.Item) -> set[Target]:
    """Return the targets that run a test."""
    markers = {marker.name for marker in item.iter_markers()}
    if "exhaustive" in markers:
        return {Target.TEST_ALL}
    if "root" in markers:
        return {Target.TEST_ROOT, Target.TEST_SYSTEM, Target.TEST_ALL}
    rootless = {Target.TEST_ROOTLESS, Target.TEST_SYSTEM, Target.TEST_ALL}
    if markers & {"slow", "history"} or not _is_listed(item):
        return rootless
    return {Target.TEST, *(rootless if "every_etcd" in markers else [Target.TEST_ALL])}


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--target", choices=list(map(str, Target)), help="run only the tests of this target of make")


def pytest_configure(config: pytest.Config) -> None:
    for name, meaning in MARKERS.items():
        config.addinivalue_line("markers", f"{name}: {meaning}")
    is_bare = config.args_source is not pytest.Config.ArgsSource.ARGS
    if is_bare and (failed := _files_that_failed(config)):
        config.args = failed
        return
    if is_bare and not (config.option.target or config.option.keyword or config.option.markexpr):
        config.option.target = str(Target.TEST)
    if config.option.target == Target.TEST:  # Importing the other files would take a good part of the suite's time.
        asked = [Path(argument).resolve() for argument in config.args]
        listed = (config.rootpath / entry for entry in suite(config.rootpath))
        if all(map(Path.is_dir, asked)):
            config.args = [str(entry) for entry in listed if any(map(entry.is_relative_to, asked))] or config.args


def _files_that_failed(config: pytest.Config) -> list[str]:
    """Return the files that `--lf` repeats, which need not be in the suite."""
    failed = config.cache.get("cache/lastfailed", {}) if config.getoption("lf", False) else {}
    files = {config.rootpath / name.partition("::")[0] for name in failed}
    return sorted(str(file) for file in files if file.exists())


def pytest_itemcollected(item: pytest.Function) -> None:
    for fixture in FIXTURE_NEEDS.keys() & item.fixturenames:
        item.add_marker(FIXTURE_NEEDS[fixture])
    if item.nodeid.startswith("tests/e2e/"):
        item.add_marker("root")


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if target := config.option.target:
        others = {item for item in items if target not in targets_of(item)}
        config.hook.pytest_deselected(items=list(others))
        items[:] = [item for item in items if item not in others]


def pytest_collection_finish(session: pytest.Session) -> None:
    """Give the tests of `make test` the etcd that needs no compiler, also when they are repeated by name."""
    may_be_suite = session.config.option.target in (None, Target.TEST)
    if may_be_suite and all(Target.TEST in targets_of(item) for item in session.items):
        os.environ[build.USES_PACKAGED_ETCD] = "1"

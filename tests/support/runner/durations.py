"""The measured time of each test function, which balances shards and workers. It never chooses tests.

`make durations` runs this module, which updates `tests/durations.json` from the logs of the last runs.
"""

import json
import statistics
import sys
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping

import pytest

from tests import TOP
from tests.support.runner import progress

FILE = TOP / "tests/durations.json"
LONG = 0.05
"""The seconds for all cases from which a test is recorded."""
_ALWAYS_RECORDED = "tests/e2e/"
"""An exhaustive test here that has no record is assumed to take minutes, but many only read a fixture's result."""


def function_of(node_id: str) -> str:
    """Return a test's ID without its parameters."""
    return node_id.partition("[")[0]


def load() -> dict[str, float]:
    """Return the mean seconds of one case, by the ID of its function."""
    files = json.loads(FILE.read_text())
    return {f"{file}::{name}": seconds for file, tests in files.items() for name, seconds in tests.items()}


def merge(known: Mapping[str, float], entries: Iterable[progress.Entry]) -> dict[str, float]:
    """Return the durations with those of the tests that passed, and without quick tests and those that are gone."""
    cases = defaultdict(list)
    for name, seconds in {one.name: one.seconds for one in entries if one.outcome == progress.PASSED}.items():
        cases[function_of(name)].append(seconds)
    merged = {name: seconds for name, seconds in known.items() if name not in cases}
    for name, times in cases.items():
        if sum(times) >= LONG or name.startswith(_ALWAYS_RECORDED):
            merged[name] = float(f"{statistics.mean(times):.2g}")
    return {name: seconds for name, seconds in merged.items() if _exists(name)}


def _exists(function: str) -> bool:
    file, name, *_ = function.split("::")
    return (TOP / file).exists() and name in (TOP / file).read_text()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--longest-first", action="store_true", help="begin with the files that take the longest")


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> Iterator[None]:
    yield  # pytest deselects by the markers here.
    if config.getoption("--longest-first"):
        slow = load()
        files = defaultdict(float)
        for item in items:
            files[item.path] += slow.get(function_of(item.nodeid), 0)
        items.sort(key=lambda item: -files[item.path])


def main() -> None:
    logs = sorted(progress.DIRECTORY.glob("test*/*.jsonl"), key=lambda log: log.stat().st_mtime)
    if not logs:
        sys.exit("No test has been timed in this checkout. Run `make test` or `make test-all` first.")
    files = defaultdict(dict)
    for function, seconds in merge(load(), (entry for log in logs for entry in progress.read(log))).items():
        file, _, name = function.partition("::")
        files[file][name] = seconds
    FILE.write_text(json.dumps(files, indent=1, sort_keys=True) + "\n")


if __name__ == "__main__":
    main()

"""A log of finished tests, with which a long run continues where it stopped.

As a pytest plugin, ``--progress FILE`` appends each test's outcome to the file, and leaves out the tests that the file
shows as passed. With ``--whole-files``, it leaves out a file's tests only if all of them have passed.
"""

import hashlib
import json
import os
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

import pytest

from tests import TOP
from tests.support.tools.source_tree import relative, tracked

DIRECTORY = TOP / ".progress"
PASSED, FAILED, STARTED = "passed", "failed", "started"
RESUME = ("same", "any", "no")
"""Which earlier results count: those of the same source, those of any source, or none."""


class Entry(NamedTuple):
    name: str
    outcome: str
    seconds: float = 0.0


def read(file: Path) -> list[Entry]:
    """Return the entries in order, without a last line that a crash has left incomplete."""
    lines = file.read_text().split("\n")[:-1] if file.exists() else []
    return [Entry(*json.loads(line)) for line in lines]


def append(file: Path, entry: Entry) -> None:
    with file.open("a") as log:
        log.write(json.dumps(entry) + "\n")


def passed(entries: Iterable[Entry]) -> set[str]:
    """Return the names whose latest outcome is a pass."""
    return {name for name, outcome in {one.name: one.outcome for one in entries}.items() if outcome == PASSED}


def source_digest() -> str:
    """Return a digest of every file of the project."""
    digest = hashlib.sha256()
    for path in sorted(tracked()):
        digest.update(f"{relative(path)}\0".encode() + hashlib.sha256(path.read_bytes()).digest())
    return digest.hexdigest()


def open_logs(directory: Path, resume: str) -> str:
    """Remove the logs in the directory unless they count. Return a warning if logs of another source are kept."""
    directory.mkdir(parents=True, exist_ok=True)
    marker, digest, logs = directory / "source", source_digest(), list(directory.glob("*.jsonl"))
    changed = not marker.exists() or marker.read_text() != digest
    if resume == "no" or (changed and resume == "same"):
        for log in logs:
            log.unlink()
    elif changed and logs:
        marker.write_text("several")
        return "Some of these results are from another state of the source (RESUME=any)."
    for log in directory.glob("*.jsonl"):
        os.truncate(log, log.read_bytes().rfind(b"\n") + 1)
    marker.write_text(digest)
    return ""


def duration(seconds: float) -> str:
    minutes, rest = divmod(round(seconds), 60)
    return f"{minutes} min {rest} s" if minutes else f"{rest} s"


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--progress", type=Path, help="log outcomes to this file, and leave out what it shows as passed")
    parser.addoption("--whole-files", action="store_true", help="repeat a whole file if one of its tests is left")


def pytest_configure(config: pytest.Config) -> None:
    if (file := config.getoption("--progress")) and not hasattr(config, "workerinput"):
        config.pluginmanager.register(_Recorder(file))


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if file := config.getoption("--progress"):
        done = passed(read(file))
        if config.getoption("--whole-files"):
            unfinished = {item.path for item in items if item.nodeid not in done}
            done -= {item.nodeid for item in items if item.path in unfinished}
        config.hook.pytest_deselected(items=[item for item in items if item.nodeid in done])
        items[:] = [item for item in items if item.nodeid not in done]


class _Recorder:
    """Logs a test as passed once its teardown has passed too."""

    def __init__(self, file: Path) -> None:
        self._file = file
        self._reports: dict[str, list[pytest.TestReport]] = {}

    def pytest_runtest_logstart(self, nodeid: str) -> None:
        append(self._file, Entry(nodeid, STARTED))

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._reports.setdefault(report.nodeid, []).append(report)
        if report.when == "teardown":
            reports = self._reports.pop(report.nodeid)
            outcome = next((one.outcome for one in reversed(reports) if not one.passed), PASSED)
            append(self._file, Entry(report.nodeid, outcome, round(sum(one.duration for one in reports), 3)))

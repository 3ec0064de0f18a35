"""`make mutants [K=words]`: apply one mutation at a time to a copy of the project and check that a test fails.

The mutations are in `mutants.toml`. One that no test detects shows a gap in the tests. `test_mutants.py` finds those
whose line no longer exists.

A test can also fail or time out because the machine is busy. A mutation therefore counts as detected only if one test
fails with it, passes without it, and fails with it again. A run continues where the last one on this source stopped.
"""

# ruff: noqa: T201

import argparse
import concurrent.futures
import contextlib
import importlib.util
import os
import queue
import shutil
import subprocess
import sys
import tempfile
import time
import tomllib
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from tests import tiers
from tests.support.runner import progress, stopping
from tests.support.runner.progress import PASSED, Entry
from tests.support.tools.source_tree import relative, tracked

FILE = Path(__file__).with_name("mutants.toml")
WORKERS = 2
HANG = 20.0
"""After this many seconds, a test is suspected to hang."""
SLOWER = 10
"""A test hangs if it takes this many times longer with the mutation than it has just taken without it."""
LIMIT = 1800.0
"""The timeout in seconds of one pytest process. Reaching it decides nothing."""
DETECTED, SURVIVED = "detected", "survived"


class Mutant(NamedTuple):
    """A mutation of one line."""

    why: str
    """The purpose of the original line."""
    file: str
    old: str
    """The original line without its indentation. It must occur exactly once in the file."""
    new: str
    tests: tuple[str, ...]
    """The pytest paths or node IDs, of which at least one test must fail."""

    @property
    def name(self) -> str:
        return f"{self.file}: {self.why}"


def load(file: Path = FILE) -> list[Mutant]:
    """Load all mutants. Raise KeyError if one lacks a field."""
    read = tomllib.loads(file.read_text(encoding="utf-8"))
    return [Mutant(one["why"], one["file"], one["old"], one["new"], tuple(one["tests"])) for one in read["mutant"]]


def lines_of(mutant: Mutant, text: str) -> list[int]:
    """Return the indices of the lines that match the mutant. A valid mutant matches exactly one."""
    return [index for index, line in enumerate(text.splitlines()) if line.strip() == mutant.old]


def mutated(mutant: Mutant, text: str) -> str:
    """Return the text with the mutation applied. Raise ValueError unless its line occurs exactly once."""
    lines = text.splitlines()
    found = lines_of(mutant, text)
    if len(found) != 1:
        raise ValueError(f"the line of {mutant.name!r} occurs {len(found)} times in the file")
    line = lines[found[0]]
    lines[found[0]] = line[: len(line) - len(line.lstrip())] + mutant.new
    return "\n".join(lines) + "\n"


def copy_to(directory: Path) -> None:
    """Copy the project's tracked and new files to the directory, and let git find the released commits there."""
    for path in tracked():
        target = directory / relative(path)
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy2(path, target)
    repository = subprocess.check_output(["git", "rev-parse", "--absolute-git-dir"], cwd=FILE.parent, text=True)
    (directory / ".git").write_text(f"gitdir: {repository}")


class UndecidedError(Exception):
    """The tests show neither that a mutation is detected nor that it survives."""


def first_failure(directory: Path, tests: Sequence[str], log: Path, timeout: float) -> str:
    """Run the tests that the log does not show as passed. Return the first that fails or times out, if any."""
    options = ("-q", "-x", "-p", "no:cacheprovider", "-p", progress.__name__, f"--progress={log}")
    limit = (f"--timeout={timeout}", "--timeout-method=thread")  # It ends the process, which no library can catch.
    temporary = f"--basetemp={log.with_name('tmp')}"  # or pytest would delete the directories of earlier test runs
    command = [sys.executable, "-m", "pytest", *options, *limit, temporary, *tests]
    environment = os.environ | {"PYTHONDONTWRITEBYTECODE": ""}  # or each process would compile the project again
    environment["PYTHONPATH"] = f"{directory}:{directory / 'cmd'}"  # or child processes would run the installed source
    known = len(progress.read(log))
    with tempfile.TemporaryFile("w+", errors="replace") as output:
        code = stopping.run(command, LIMIT, cwd=directory, env=environment, stdout=output, stderr=output)
        logged = progress.read(log)[known:]
        if code == 0 or (code == 5 and known):
            return ""
        if code == 1 and logged and logged[-1].outcome != PASSED:
            return logged[-1].name
        output.seek(0)
        raise UndecidedError(f"pytest ended with {code}: {' '.join(output.read().split())[-300:]}")


@contextlib.contextmanager
def applied(mutant: Mutant, directory: Path) -> Iterator[None]:
    path = directory / mutant.file
    whole = path.read_text(encoding="utf-8")
    _write(path, mutated(mutant, whole))
    try:
        yield
    finally:
        _write(path, whole)


def _write(path: Path, text: str) -> None:
    """Write a file and remove its bytecode, which Python would still use for the same size and second."""
    path.write_text(text, encoding="utf-8")
    Path(importlib.util.cache_from_source(str(path))).unlink(missing_ok=True)


def run_mutant(mutant: Mutant, directory: Path) -> str:
    """Return `detected`, `survived`, or the reason why the tests decide neither. The file is restored."""
    with tempfile.TemporaryDirectory() as logs:
        try:
            return _judge(mutant, directory, Path(logs, "mutated"), Path(logs, "original"))
        except (UndecidedError, ValueError) as problem:
            return f"undecided: {problem}"


def _judge(mutant: Mutant, directory: Path, log: Path, original_log: Path) -> str:
    while True:  # Each round logs at least one more test as passed.
        with applied(mutant, directory):
            test = first_failure(directory, mutant.tests, log, HANG)
        if not test:
            return SURVIVED
        if first_failure(directory, [test], original_log, LIMIT):
            raise UndecidedError(f"{test} fails even without the mutation")
        timeout = max(HANG, SLOWER * progress.read(original_log)[-1].seconds)
        with applied(mutant, directory):
            if first_failure(directory, [test], log, timeout):
                return DETECTED
        progress.append(log, Entry(test, PASSED))


def run_all(chosen: Sequence[Mutant], log: Path) -> None:
    """Run the mutants in copies of the project, and log each result."""
    copies: queue.SimpleQueue[Path] = queue.SimpleQueue()

    def work(mutant: Mutant) -> None:
        if stopping.STOPPED.is_set():
            return
        copy, began = copies.get(), time.monotonic()
        try:
            result = run_mutant(mutant, copy)
        finally:
            copies.put(copy)
        if not stopping.STOPPED.is_set():
            progress.append(log, Entry(mutant.name, result, round(time.monotonic() - began, 2)))
            print(f"{result:<10} {mutant.name}", flush=True)

    with tempfile.TemporaryDirectory(prefix="beehive-mutants-") as directory:
        for number in range(WORKERS):
            copy_to(Path(directory, str(number)))
            copies.put(Path(directory, str(number)))
        with concurrent.futures.ThreadPoolExecutor(WORKERS) as pool:
            list(pool.map(work, chosen))


def results(log: Path) -> dict[str, str]:
    """Return the latest result of each mutant."""
    return {entry.name: entry.outcome for entry in progress.read(log)}


def main(arguments: Sequence[str]) -> int:
    """Run the selected mutants. Return 0 if the tests detected all of them."""
    parser = argparse.ArgumentParser(prog="make mutants")
    parser.add_argument("words", nargs="*")
    parser.add_argument("--resume", choices=progress.RESUME, default="same")
    asked, began = parser.parse_args(arguments), time.monotonic()
    chosen = [mutant for mutant in load() if all(term in mutant.name for term in asked.words)]
    log = progress.DIRECTORY / "mutants/results.jsonl"
    warning = progress.open_logs(log.parent, asked.resume)
    earlier = results(log)
    left = [mutant for mutant in chosen if earlier.get(mutant.name) != DETECTED]
    try:
        needed = tiers.limit_to([test for mutant in left for test in mutant.tests], tiers.TIERS)
        tiers.prepare(needed, tiers.Target.TEST_SYSTEM if needed.keys() - {"unit"} else tiers.Target.TEST)
    except tiers.CannotRunError as problem:
        print(problem)
        return 1
    with stopping.stoppable():
        run_all(left, log)
    latest = results(log)
    found = {mutant.name: latest.get(mutant.name, "not run") for mutant in chosen}
    missed = {name: result for name, result in found.items() if result != DETECTED}
    if warning:
        print(warning)
    for name, result in sorted(missed.items(), key=lambda one: one[1]):
        print(f"{name}: {result}")
    print(
        f"mutants: {len(found) - len(missed)} of {len(found)} detected ({len(chosen) - len(left)} of them earlier), "
        f"{list(missed.values()).count('not run')} not run, in {progress.duration(time.monotonic() - began)}"
    )
    return 1 if missed or not chosen else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))

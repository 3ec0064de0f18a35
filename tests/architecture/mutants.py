"""`make mutants [K=words]`: apply one mutation at a time to a copy of the project and check that a test fails.

The mutations are in `mutants.toml`. One that no test detects shows a gap in the tests. `test_mutants.py` finds those
whose line no longer exists.
"""

# ruff: noqa: T201

import concurrent.futures
import queue
import shutil
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from tests.support.source_tree import relative, tracked

FILE = Path(__file__).with_name("mutants.toml")
WORKERS = 2
LIMIT = 300.0
"""The timeout in seconds for one mutant's tests. A mutation that makes them hang counts as detected."""
PARTS = ("beehive", "modules", "cmd", "tests", "configs", "shipping", "benchmarks", "pyproject.toml")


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
    """Copy the project's tracked and new files to `place`."""
    for path in tracked(*PARTS):
        target = directory / relative(path)
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy2(path, target)


def tested(directory: Path, tests: Sequence[str], *options: str) -> str:
    """Run the tests and return `green`, `red`, or the reason why they could not run."""
    command = [sys.executable, "-B", "-m", "pytest", "-q", "-x", "-p", "no:cacheprovider", *options, *tests]
    try:
        done = subprocess.run(command, cwd=directory, capture_output=True, text=True, timeout=LIMIT, check=False)
    except subprocess.TimeoutExpired:
        return "red"
    if done.returncode in (0, 1):
        return "green" if done.returncode == 0 else "red"
    return f"pytest ended with {done.returncode}: {(done.stdout + done.stderr)[-300:]}"


def run_mutant(mutant: Mutant, directory: Path) -> str:
    """Apply the mutation, run its tests and restore the file."""
    path = directory / mutant.file
    whole = path.read_text(encoding="utf-8")
    path.write_text(mutated(mutant, whole), encoding="utf-8")
    try:
        return tested(directory, mutant.tests)
    finally:
        path.write_text(whole, encoding="utf-8")


def main(keywords: Sequence[str]) -> int:
    """Run the selected mutants. Return 0 if the tests detected all of them."""
    chosen = [mutant for mutant in load() if all(word in mutant.name for word in keywords)]
    with tempfile.TemporaryDirectory(prefix="beehive-mutants-") as directory:
        directories: queue.SimpleQueue[Path] = queue.SimpleQueue()
        for number in range(WORKERS):
            copy = Path(directory, str(number))
            copy_to(copy)
            directories.put(copy)
        tests = sorted({test for mutant in chosen for test in mutant.tests})
        before = tested(Path(directory, "0"), tests)
        if before != "green":
            print(f"the tests fail even without a mutation: {before}")
            return 1
        return _report(chosen, directories)


def _report(chosen: Sequence[Mutant], directories: "queue.SimpleQueue[Path]") -> int:
    def work(mutant: Mutant) -> str:
        directory = directories.get()
        try:
            return run_mutant(mutant, directory)
        finally:
            directories.put(directory)

    unnoticed = 0
    with concurrent.futures.ThreadPoolExecutor(WORKERS) as pool:
        for mutant, result in zip(chosen, pool.map(work, chosen), strict=True):
            unnoticed += result != "red"
            print(f"{'noticed' if result == 'red' else result:<10} {mutant.name}", flush=True)
    print(f"{len(chosen) - unnoticed} of {len(chosen)} mutations were detected")
    return 1 if unnoticed or not chosen else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))

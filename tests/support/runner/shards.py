"""Splits the test files into shards of about the same duration, and remembers which shards have passed.

The split follows from the source alone, so separate machines agree on it. A pass is an empty file in
`.progress/shards/` whose name identifies the source and the split. Copy those files to one machine to see them all.
"""

import argparse
import hashlib
import json
import os
import re
import subprocess
import sys
import tempfile
from collections import defaultdict
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.support.runner import durations, progress

LIMIT = 40 * 60
"""The seconds that a shard should take at most."""
_UNMEASURED = {
    "tests/e2e/kubeadm/test_three": 1050,
    "tests/e2e/kubeadm/test_current": 410,
    "tests/e2e/kubeadm/": 240,
    "tests/e2e/platforms/test_kubernetes": 1100,
    "tests/e2e/platforms/": 300,
    "tests/e2e/release/": 90,
    "tests/e2e/vm/": 300,
    "tests/e2e/": 150,
    "tests/integration/": 20,
    "tests/unit/modules/rollout/test_full_years": 1200,
    "tests/unit/modules/rollout/test_year": 150,
    "": 5,
}
"""The seconds that are assumed for an exhaustive test until it has been measured, by the start of its path."""
_OUTPUT = "TESTS_SECONDS_FILE"


class Shard(NamedTuple):
    """One of several shards, numbered from 1."""

    number: int
    of: int


def parse(text: str) -> Shard:
    """Read the value of SHARD."""
    found = re.fullmatch(r"(\d{1,3})/(\d{1,3})", text)
    if not found or not 1 <= int(found[1]) <= int(found[2]):
        raise argparse.ArgumentTypeError(f"{text!r} is not a shard; write SHARD=2/5 for the second of five")
    return Shard(int(found[1]), int(found[2]))


def seconds_by_file(directories: Sequence[str]) -> dict[str, float]:
    """Collect the tests in these directories, and return how long each file is expected to take in one process."""
    with tempfile.NamedTemporaryFile("r") as output:
        plugins = ("-p", durations.__name__, "-p", __name__)  # pytest must be the first to import a plugin.
        command = [sys.executable, "-m", "pytest", "--collect-only", "-qq", *plugins, *directories]
        environment = os.environ | {_OUTPUT: output.name}
        done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
        if done.returncode:
            sys.exit(f"The tests cannot be collected:\n{done.stdout[-3000:]}{done.stderr[-3000:]}")
        return json.load(output)


def pytest_collection_finish(session: pytest.Session) -> None:
    measured, files = durations.load(), defaultdict(float)
    for item in session.items:
        assumed = durations.LONG / 4
        if item.get_closest_marker("exhaustive"):
            assumed = next(seconds for start, seconds in _UNMEASURED.items() if item.nodeid.startswith(start))
        files[item.nodeid.partition("::")[0]] += measured.get(durations.function_of(item.nodeid), assumed)
    Path(os.environ[_OUTPUT]).write_text(json.dumps(files))


class Split:
    """The files of each shard, for the source as it is now."""

    def __init__(self, seconds: Mapping[str, float], count: int) -> None:
        """Give each file, the longest first, to the shard that has the least to do so far."""
        self.files: dict[int, list[str]] = {number: [] for number in range(1, count + 1)}
        self.seconds = dict.fromkeys(self.files, 0.0)
        for file in sorted(seconds, key=lambda file: (-seconds[file], file)):
            shortest = min(self.seconds, key=self.seconds.__getitem__)
            self.files[shortest].append(file)
            self.seconds[shortest] += seconds[file]
        self._source = progress.source_digest()

    def _marker(self, number: int) -> Path:
        digest = hashlib.sha256(json.dumps([self._source, self.files]).encode()).hexdigest()[:16]
        return progress.DIRECTORY / "shards" / f"{digest}-{number}-of-{len(self.files)}"

    def forecast(self, number: int) -> str:
        """Say what a shard will run, and whether that is too much."""
        minutes = round(self.seconds[number] / 60)
        should_divide = self.seconds[number] > LIMIT and len(self.files[number]) > 1
        advice = f"; use more shards to stay within {LIMIT // 60}" if should_divide else ""
        return f"shard {number}/{len(self.files)}: {len(self.files[number])} files, about {minutes} min{advice}"

    def record(self, number: int, *, passed: bool) -> None:
        """Store a shard's result. A pass does not count if the source was edited during the run."""
        marker = self._marker(number)
        marker.parent.mkdir(parents=True, exist_ok=True)
        if passed and progress.source_digest() == self._source:
            marker.touch()
        else:
            marker.unlink(missing_ok=True)

    def summary(self) -> str:
        """Say which shards have passed on this source."""
        passed = [number for number in self.files if self._marker(number).exists()]
        left = [number for number in self.files if number not in passed]
        done, to_do = (", ".join(map(str, numbers)) or "none" for numbers in (passed, left))
        return f"shards of {len(self.files)} that have passed on this source: {done}; left: {to_do}"

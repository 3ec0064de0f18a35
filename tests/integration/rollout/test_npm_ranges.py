"""Compares generated ranges with npm's own `semver`."""

import json
import os
import shutil
import subprocess
from itertools import product
from pathlib import Path
from random import Random

import pytest

from beehive.api.values.tag_range import explain_difference, read_range

SCRIPT = """const semver = require("semver");
const [ranges, versions] = JSON.parse(require("fs").readFileSync(0));
console.log(JSON.stringify(ranges.map(range => versions.filter(version => semver.satisfies(version, range)))));"""


def draw_version(random):
    numbers = [str(random.randrange(3)) for _ in range(random.randint(1, 3))]
    return ".".join(numbers) + ("" if len(numbers) == 3 else random.choice(["", ".x", ".*"]))


def draw_alternative(random):
    operators = ["", "=", "^", "~", ">", ">=", "<", "<=", ">= ", "v"]
    if random.random() < 0.1:
        return f"{draw_version(random)} - {draw_version(random)}"
    return " ".join(random.choice(operators) + draw_version(random) for _ in range(random.randint(1, 2)))


@pytest.mark.exhaustive
def test_range_means_what_it_does_in_npm_or_has_a_warning():
    random = Random(1)
    ranges = [" || ".join(draw_alternative(random) for _ in range(random.randint(1, 2))) for _ in range(1000)]
    ranges += [f"{operator}1.{minor}.1-rc.1" for operator in ("^", "~", ">= ", "") for minor in range(3)]
    versions = [".".join(numbers) + suffix for numbers in product("0123", repeat=3) for suffix in ("", "-rc.2")]
    # Only Debian's own build of Node.js looks by itself in the directory that has semver and its dependencies.
    environment = os.environ | {"NODE_PATH": str(Path(shutil.which("semver")).resolve().parents[2])}
    question = json.dumps([ranges, versions])
    answers = json.loads(subprocess.check_output(["node", "-e", SCRIPT], input=question, text=True, env=environment))
    for text, theirs in zip(ranges, answers, strict=True):
        ours = list(filter(read_range(text).has, versions))
        assert ours == theirs or explain_difference(text), text

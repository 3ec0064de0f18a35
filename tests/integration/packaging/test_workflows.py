"""The GitHub workflows are only linted, so they may contain nothing but calls of make."""

import re
import subprocess

import pytest
import yaml

from tests import TOP
from tests.support.servers.build import ACTIONLINT, build


@pytest.mark.parametrize("name", ["test", "system", "nightly", "release"])
def test_workflow_is_valid_pinned_and_only_calls_make(name):
    path = TOP / f".github/workflows/{name}.yaml"
    done = subprocess.run([build(ACTIONLINT), path], cwd=TOP, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    workflow = yaml.safe_load(path.read_text())
    (job,) = workflow["jobs"].values()
    assert job.get("permissions", workflow["permissions"]) == {"contents": "read"}
    for step in job["steps"]:
        if "uses" in step:
            assert re.fullmatch(r"[\w/-]+@[0-9a-f]{40}", step["uses"])
        else:
            target = re.fullmatch(r"(?:sudo )?make ([a-z-]+)[^;&|\n]*", step["run"])[1]
            assert re.search(rf"(?m)^([a-z-]+ )*{target}( [a-z-]+)*:", (TOP / "Makefile").read_text())

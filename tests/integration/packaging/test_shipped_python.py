"""The code that depends on the interpreter's own behaviour passes its tests on the Python that Beehive ships with."""

import os
import subprocess

import pytest

from tests import TOP
from tests.support.hosts import python


@pytest.mark.root(reason="that target installs this Python for its hosts")
def test_collections_are_scheduled_with_its_collector(tmp_path):
    command = [
        python.installation() / "bin/python3",
        "-m",
        "pytest",
        "-q",
        f"--basetemp={tmp_path}",
        "tests/unit/beehive/runtime/test_gc_scheduler.py",
    ]
    environment = os.environ | {"PYTHONPATH": f"{TOP}:{TOP / 'cmd'}"}

    done = subprocess.run(command, cwd=TOP, env=environment, capture_output=True, text=True, check=False)

    assert done.returncode == 0, done.stdout + done.stderr

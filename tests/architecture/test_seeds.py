"""The seeds of generated tests, which may be part of a test's name."""

import os
import subprocess
import sys

from tests.support.servers.shipped import TOP


def seeds_in_a_worker(run_id):
    environment = {"PATH": os.environ["PATH"], "TESTS_RANDOM_EXAMPLES": "1", "PYTEST_XDIST_TESTRUNUID": run_id}
    script = "from tests.support.tools.seeds import seeds; print(*seeds(3))"
    return subprocess.check_output([sys.executable, "-c", script], cwd=TOP, env=environment, text=True)


def test_random_seeds_are_the_same_in_all_workers_and_new_for_each_run():
    first = seeds_in_a_worker("first")
    assert seeds_in_a_worker("first") == first, "pytest runs no test if its workers collect different names"
    assert seeds_in_a_worker("second") != first

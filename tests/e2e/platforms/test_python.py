"""The oldest and the newest Python."""

import json
import subprocess

import pytest

from tests import TOP
from tests.support.runner.other_versions import run_again
from tests.support.servers import conda, versions
from tests.tiers import TIERS

pytestmark = [pytest.mark.exhaustive, pytest.mark.timeout(3600)]


def run(*command, cwd=TOP):
    done = subprocess.run(command, cwd=cwd, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout[-5000:] + done.stderr[-5000:]
    return done.stdout


def environment(directory, version, lock):
    """Return the Python of a new virtual environment with the packages of a lock file."""
    conda.install([f"python {version}.*", f"python_abi {version}.* *_cp{version.replace('.', '')}"], directory / "base")
    run(directory / "base/bin/python", "-m", "venv", directory / "venv")
    python = directory / "venv/bin/python"
    run(python, "-m", "pip", "install", "--no-compile", "--no-deps", "--require-hashes", "-r", lock)
    return python


@pytest.mark.parametrize("version", versions.PYTHON)
def test_demo_runs_from_the_wheel_outside_the_checkout(tmp_path, version):
    python = environment(tmp_path, version, "requirements.lock")
    run(python, "-m", "pip", "wheel", "--no-deps", "--no-build-isolation", "-w", tmp_path, ".")
    run(python, "-m", "pip", "install", "--no-deps", *tmp_path.glob("*.whl"))
    assert json.loads(run(python.with_name("beehive"), "demo", "--json", cwd=tmp_path))


def test_unit_tier_passes_on_the_newest(tmp_path):
    python = environment(tmp_path, versions.PYTHON[-1], "requirements-dev.lock")
    run(python, "-m", "pip", "install", "--no-deps", "--no-build-isolation", "-e", ".")
    run_again(tmp_path, *TIERS["unit"].directories, "-m", "not exhaustive", "-n", "3", python=python)

"""The wheel, installed as a user of the library installs it."""

import json
import re
import subprocess
import sys
import sysconfig
import venv

import pytest

from tests import TOP


def run(*command, cwd):
    done = subprocess.run(command, cwd=cwd, capture_output=True, text=True, timeout=240, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.fixture(scope="module")
def python(tmp_path_factory):
    """The Python of an environment with the wheel. It has this environment's libraries, but not the checkout."""
    directory = tmp_path_factory.mktemp("wheel")
    run(sys.executable, "-m", "hatchling", "build", "--target=wheel", "--directory", directory, cwd=TOP)
    venv.create(directory / "venv", symlinks=True)
    program = directory / "venv/bin/python"
    pip = (sys.executable, "-m", "pip", "--python", program)
    run(*pip, "install", "--no-deps", "--no-index", *directory.glob("*.whl"), cwd=directory)
    (packages,) = directory.glob("venv/lib/python*/site-packages")
    (packages / "libraries.pth").write_text(sysconfig.get_path("purelib"))
    return program


def test_documented_program_passes_mypy_and_runs(python, tmp_path):
    program, *_ = re.findall(r"```python\n(.*?)```", (TOP / "docs/bus-api.md").read_text(), re.DOTALL)
    (tmp_path / "counter.py").write_text(program)
    (tmp_path / "cloud.py").write_text("from modules.registry import MODULES\n\nprint(MODULES[0].name)\n")
    run(sys.executable, "-m", "mypy", "--strict", "--python-executable", python, "counter.py", "cloud.py", cwd=tmp_path)
    assert run(python, "counter.py", cwd=tmp_path) == "total: 42\n"


def test_demo_imports_nothing_from_the_current_directory(python, tmp_path):
    for package in ("modules", "beehive", "beehive_cli", "msgspec"):
        (tmp_path / package).mkdir()
        (tmp_path / package / "__init__.py").write_text("raise SystemExit('the current directory was imported')\n")
    assert json.loads(run(python.with_name("beehive"), "demo", "--json", cwd=tmp_path))

"""The Python with which booted hosts run the source. The developer's may need a newer C library than the hosts have."""

import hashlib
import subprocess
from pathlib import Path

from shipping.toolchain import PYTHON, RUNTIME, this_machine
from tests import TOP
from tests.support.servers import conda, shipped

PREFIX = "/opt/python"
"""Where a host has it."""
_LOCK = TOP / "requirements-dev.lock"
_WHEELS = ("manylinux2014", "manylinux_2_17", "manylinux_2_28", "manylinux_2_34")
"""The wheels that run on the hosts' Debian."""


def installation() -> Path:
    """Return the prefix of the Python that Beehive ships with, and the locked packages. It is made once per machine."""
    key = hashlib.sha256(repr(RUNTIME).encode() + _LOCK.read_bytes()).hexdigest()[:12]
    return shipped.cached(f"python-{key}", _install)


def interpreter() -> Path:
    """Return that Python's program without the packages, which take minutes to install."""
    key = hashlib.sha256(repr(RUNTIME).encode()).hexdigest()[:12]
    return shipped.cached(f"interpreter-{key}", lambda prefix: conda.install(RUNTIME, prefix, PREFIX)) / "bin/python3"


def _install(prefix: Path) -> None:
    conda.install(RUNTIME, prefix, PREFIX)
    python, library = prefix / "bin/python3", prefix / f"lib/python{PYTHON}"
    tags = [f"--platform={tag}_{this_machine().machine}" for tag in _WHEELS]
    options = ("--quiet", "--no-compile", "--no-deps", "--require-hashes", "--only-binary=:all:", *tags)
    subprocess.run([python, "-I", "-m", "ensurepip"], check=True)  # Debian's pip is too old to run on this Python.
    pip = (python, "-I", "-m", "pip", "install", *options)
    subprocess.run([*pip, "--upgrade", "--target", library / "site-packages", "--requirement", _LOCK], check=True)
    subprocess.run([python, "-I", "-m", "compileall", "-qq", "-j0", library], check=False)  # Some files are only data.

"""Installs pinned conda-forge packages into the user's cache. Only ``py-rattler`` is needed, not conda itself."""

import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from shipping.toolchain import SHIPPING, this_machine
from tests.support.servers.go import BuildError


def install(specs: Sequence[str], prefix: Path, run_prefix: str = "") -> None:
    """Install the packages (``name==version``) and their dependencies below ``prefix``, to run at ``run_prefix``."""
    command = [sys.executable, "-I", SHIPPING / "conda.py", prefix, this_machine().subdir, run_prefix or prefix, *specs]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        raise BuildError(done.stderr.strip() or f"installing {' '.join(specs)} ended with {done.returncode}")

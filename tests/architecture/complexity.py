"""Fails if radon gives a function of the source the grade D or worse. radon itself always exits with 0."""

import subprocess
import sys

from tests.support.tools.source_tree import SOURCE, TOP

if __name__ == "__main__":
    listed = subprocess.check_output([sys.executable, "-m", "radon", "cc", "-n", "D", *SOURCE], cwd=TOP, text=True)
    if listed:
        sys.exit(f"{listed}These have more than 20 branches. Rewrite them with named conditions and early returns.")

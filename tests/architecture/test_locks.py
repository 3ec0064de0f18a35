"""An installation contains exactly the locked packages, even after a dependency publishes a new release."""

import re
import subprocess
import sys

from tests.support.tools.source_tree import TOP, relative, tracked


def test_lock_satisfies_all_requirements() -> None:
    looked = subprocess.run([sys.executable, "-m", "pip", "check"], capture_output=True, text=True, check=False)
    assert looked.returncode == 0, looked.stdout


def test_locked_installs_use_no_deps() -> None:
    """Without --no-deps, pip chose python-socks 3.2.2 for picows' extra and rejected the locked 3.2.1."""
    installs = [
        (relative(path), line.strip())
        for path in tracked(ending=("Makefile", ".py", ".sh", "Dockerfile"))
        if path.parent != TOP / "tests" / "architecture"
        for line in path.read_text().splitlines()
        if re.search(r"--require-hashes\b", line) and "only-binary" not in line
    ]
    assert len(installs) >= 4
    assert [place for place in installs if "--no-deps" not in place[1]] == []

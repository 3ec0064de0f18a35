"""The bus as a library: its exports, and the program in its documentation."""

import re
import subprocess
import sys

import beehive
from tests import TOP

PAGE = TOP / "docs/bus-api.md"


def test_documented_program_runs(tmp_path):
    program, _own_module = re.findall(r"```python\n(.*?)```", PAGE.read_text(), re.DOTALL)
    done = subprocess.run([sys.executable, "-c", program], cwd=tmp_path, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout) == (0, "total: 42\n"), done.stderr


def test_only_listed_exports_resolve():
    assert [getattr(beehive, name).__name__ for name in beehive.__all__] == beehive.__all__
    assert not hasattr(beehive, "Supervisor")

"""The program for edge hosts must not import what `shipping/contents.py` excludes from it."""

import subprocess
import sys

from shipping.contents import EDGE, FULL, roots
from tests import TOP

_WITHOUT_THE_EXCLUDED = """
import importlib, pkgutil, sys
from shipping.contents import EDGE, EXCLUDED
sys.modules.update(dict.fromkeys(EXCLUDED[EDGE]))
for name in ("control", "edgehub", "net", "oci", "upgrader", "taskmanager.edge", "installer"):
    for module in pkgutil.walk_packages(importlib.import_module(f"modules.{name}").__path__, f"modules.{name}."):
        if not module.name.endswith("__main__"):
            importlib.import_module(module.name)
import modules.console.host
from beehive_cli.root import run
commands = ("routes", "config show", "edge --help", "ready --help", "--mode cloud", "job list -o json", "edge revoke a")
print([run(command.split()) for command in commands])
"""


def test_hosts_code_runs_without_the_excluded_modules() -> None:
    command = [sys.executable, "-c", _WITHOUT_THE_EXCLUDED]
    done = subprocess.run(command, cwd=TOP, capture_output=True, text=True, check=False)
    assert done.stdout.endswith("[0, 0, 0, 0, 2, 2, 2]\n"), done.stderr
    for what in ("cloud mode", "the command job", "the command revoke"):
        assert f"this is Beehive for edge hosts, which does not include {what}. Use the program in" in done.stderr


def test_new_modules_are_included_unless_they_are_excluded() -> None:
    ours = ["modules.upgrader.new", "modules.ui.app", "modules.uix"]
    assert set(ours) & set(roots(EDGE, ours)) == {"modules.upgrader.new", "modules.uix"}
    assert set(ours) <= set(roots(FULL, ours))

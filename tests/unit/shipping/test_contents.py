"""The program for edge hosts must not import what `shipping/contents.py` excludes from it."""

import subprocess
import sys

from shipping.contents import EDGE, FULL, roots
from tests import TOP

_WITHOUT_THE_EXCLUDED = """
import importlib, pkgutil, sys
from shipping.contents import EDGE, EXCLUDED
sys.modules.update(dict.fromkeys(EXCLUDED[EDGE]))
on_hosts = ("control", "edgehub", "clients.net", "clients.oci", "upgrader", "taskmanager.edge")
for package in (*(f"modules.{name}" for name in on_hosts), "beehive_cli.installer"):
    for module in pkgutil.walk_packages(importlib.import_module(package).__path__, f"{package}."):
        if not module.name.endswith("__main__"):
            importlib.import_module(module.name)
import beehive_cli.edge.status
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
    ours = ["modules.upgrader.new", "beehive_cli.ui.app", "beehive_cli.uix"]
    assert set(ours) & set(roots(EDGE, ours)) == {"modules.upgrader.new", "beehive_cli.uix"}
    assert set(ours) <= set(roots(FULL, ours))

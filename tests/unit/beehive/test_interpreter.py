"""The command line of Beehive's own Python processes."""

import subprocess
import sys

from beehive.interpreter import module_command
from beehive_cli.frozen import requested_module


def test_keadm_imports_nothing_from_the_current_directory(tmp_path):
    (tmp_path / "modules").mkdir()
    (tmp_path / "modules/__init__.py").write_text("raise SystemExit('the current directory was imported')\n")
    command = (*module_command("modules.upgrader.tool"), "--help")
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr


def test_frozen_executable_understands_its_own_command(monkeypatch):
    monkeypatch.setattr(sys, "frozen", True, raising=False)
    _, *arguments = module_command("modules.upgrader.tool")
    assert requested_module(arguments) == ("modules.upgrader.tool", [])

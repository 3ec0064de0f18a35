"""The rule in the host's SELinux policy with which the program keeps its label when the file system is relabelled."""

import contextlib
import subprocess

from beehive.files import read_text
from beehive_cli.installer.host import print_progress
from beehive_cli.installer.layout import Layout
from modules.upgrader.host.interface import COMMAND_ENVIRONMENT, selinux

_PROGRAMS = "/usr/local/lib/beehive/[^/]+/beehive"
_ALIASED = _PROGRAMS.replace("/local", "")
"""Debian's policy looks up /usr/local/lib as /usr/lib, and refuses a rule for the former."""


def add_rule(layout: Layout) -> None:
    """Add the rule if the host has SELinux and lacks it. A failure is only reported."""
    if not layout.is_this_host or not selinux.is_enabled():
        return
    if _rules(layout):
        return
    for pattern in (_PROGRAMS, _ALIASED):
        was_added = _semanage("--add", "--type", selinux.PROGRAM_TYPE, pattern)
        if was_added:
            return
    print_progress(
        "the program has its SELinux label, but would lose it if the file system were relabelled. "
        "To prevent that, install semanage (policycoreutils-python-utils), then run this again"
    )


def remove_rule(layout: Layout) -> None:
    """Remove the rule, if there is one."""
    if not layout.is_this_host:
        return
    for pattern in _rules(layout):
        _semanage("--delete", pattern)


def _rules(layout: Layout) -> set[str]:
    """Return those of Beehive's path patterns that the host's local SELinux rules already have."""
    files = layout.root.glob("etc/selinux/*/contexts/files/file_contexts.local")
    return {word for file in files for word in read_text(file, errors="replace").split()} & {_PROGRAMS, _ALIASED}


def _semanage(*words: str) -> bool:
    """Run `semanage fcontext` with these arguments, and return whether it succeeded."""
    with contextlib.suppress(OSError, subprocess.SubprocessError):
        command = ("semanage", "fcontext", *words)
        subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, env=COMMAND_ENVIRONMENT, check=True)
        return True
    return False

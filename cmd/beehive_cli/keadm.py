"""`keadm`, and `beehive keadm`: the tool that backs up, upgrades and rolls back a host."""

import argparse
import contextlib
import os
import shutil
import sys
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from modules.upgrader.keadm import cli

_TRIED = "_BEEHIVE_KEADM_TRIED"
"""The variable that lists the programs already tried, so that two installations or a shim cannot loop."""
_KUBEEDGE_COMMANDS = (
    *("batch", "config", "debug", "deprecated", "gettoken", "init", "join", "manifest", "reset", "version"),
    *("ctl describe", "ctl edit", "ctl exec", "ctl get", "ctl logs", "ctl restart", "rollback cloud", "upgrade cloud"),
)
_USUAL_DIRECTORY = "/usr/local/bin"


def run(arguments: Sequence[str], program: str = "") -> int:
    """Run keadm and return its exit code.

    `program` is this program's path if it was called under the name `keadm`. It may then stand before another keadm on
    the PATH, to which it can pass a command on.
    """
    return cli.run(arguments, pass_on=partial(_pass_on, program, arguments), tell_agent=_tell_agent)


def _pass_on(program: str, arguments: Sequence[str]) -> None:
    """Let the next keadm run a command that this one lacks. If it is KubeEdge's and none does, say where that is."""
    if program:
        _execute_next(program, arguments)
    if not any(tuple(arguments[: len(words)]) == words for words in map(tuple, map(str.split, _KUBEEDGE_COMMANDS))):
        return
    other = _find_compiled_keadm()
    where = f"Run {other} instead" if other else "It is not on the PATH; get it from a release of KubeEdge"
    print(f"This is Beehive's keadm, and that command belongs to KubeEdge's keadm. {where}.", file=sys.stderr)


def _find_compiled_keadm() -> str | None:
    """Return the first keadm that is neither a script, as pip installs it, nor this program."""
    for directory in filter(os.path.isabs, (*os.get_exec_path(), _USUAL_DIRECTORY)):
        path = shutil.which("keadm", path=directory)
        if path and os.path.realpath(path) != os.path.realpath(sys.executable):
            with contextlib.suppress(OSError), Path(path).open("rb") as file:
                if file.read(2) != b"#!":
                    return path
    return None


def _execute_next(program: str, arguments: Sequence[str]) -> None:
    """Execute the next `keadm` on PATH, or return if there is none."""
    tried = [*filter(None, os.environ.get(_TRIED, "").split(os.pathsep)), os.path.realpath(program)]
    for directory in filter(os.path.isabs, os.get_exec_path()):
        next_keadm = shutil.which("keadm", path=directory)
        if next_keadm and os.path.realpath(next_keadm) not in tried:
            environment = {**os.environ, _TRIED: os.pathsep.join([*tried, os.path.realpath(next_keadm)])}
            try:
                os.execve(next_keadm, [next_keadm, *arguments], environment)  # noqa: S606 - the user's own command
            except OSError as error:
                sys.exit(f"{next_keadm} cannot be run: {error.strerror}")


def _tell_agent(arguments: argparse.Namespace) -> int:
    """Run `ctl confirm` or `ctl reject` as `beehive edge` does, with its exit codes."""
    from beehive_cli.edge.local import decide  # noqa: PLC0415 - a late import keeps keadm's startup fast
    from beehive_cli.errors import exit_code_of  # noqa: PLC0415

    file = arguments.settings and str(arguments.settings)
    confirmed = arguments.word == "confirm"
    return exit_code_of(partial(decide, file, None, confirmed=confirmed, job="", reason=arguments.reason))

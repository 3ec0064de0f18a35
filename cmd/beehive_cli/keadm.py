"""`keadm`, and `beehive keadm`: the tool that backs up, upgrades and rolls back a host."""

import os
import shutil
import sys
from collections.abc import Sequence

_CTL_COMMANDS = ("confirm", "reject")
_CTL_OPTIONS = {"--reason": "--reason", "--settings": "--config"}
_ON_EDGE = ("backup", "upgrade", "rollback", "recover", "config-update")
_TRIED = "_BEEHIVE_KEADM_TRIED"
"""The variable that lists the programs already tried, so that two installations or a shim cannot loop."""


def delegate(program: str, arguments: Sequence[str]) -> None:
    """Execute the next `keadm` on PATH if there is one and Beehive lacks this subcommand. Otherwise return."""
    if _is_implemented(arguments):
        return
    tried = [*filter(None, os.environ.get(_TRIED, "").split(os.pathsep)), os.path.realpath(program)]
    for directory in filter(os.path.isabs, os.get_exec_path()):
        other = shutil.which("keadm", path=directory)
        if other and os.path.realpath(other) not in tried:
            environment = {**os.environ, _TRIED: os.pathsep.join([*tried, os.path.realpath(other)])}
            try:
                os.execve(other, [other, *arguments], environment)  # noqa: S606 - the user's own command
            except OSError as error:
                sys.exit(f"{other} cannot be run: {error.strerror}")


def _is_implemented(arguments: Sequence[str]) -> bool:
    command, subject, *_ = (*arguments, "", "")
    if command in ("", "-h", "--help"):
        return True
    subjects = _CTL_COMMANDS if command == "ctl" else ("edge",) if command in _ON_EDGE else ()
    # Options may precede the subject, as in `upgrade --force edge`.
    return bool(subjects) and (
        subject in (*subjects, "", "-h", "--help")
        or (subject.startswith("-") and any(argument in subjects for argument in arguments))
    )


def run(arguments: Sequence[str]) -> int:
    """Run keadm and return its exit code. `ctl confirm` and `ctl reject` are handled by `beehive edge`."""
    edge_arguments = _as_edge(arguments)
    if edge_arguments:
        return _run_edge_command(edge_arguments)
    from modules.upgrader.keadm import main  # noqa: PLC0415

    return main(list(arguments))


def _run_edge_command(arguments: Sequence[str]) -> int:
    from beehive_cli.edge import edge  # noqa: PLC0415 - a late import keeps keadm's startup fast
    from beehive_cli.errors import run_command  # noqa: PLC0415

    return run_command(edge, arguments, "beehive edge")


def _as_edge(arguments: Sequence[str]) -> list[str]:
    """Translate `ctl confirm|reject [--reason TEXT] [--settings FILE]` into arguments for `beehive edge`.

    Return an empty list for any other command.
    """
    if len(arguments) < 2 or arguments[0] != "ctl" or arguments[1] not in _CTL_COMMANDS or len(arguments) % 2:
        return []
    pairs = list(zip(arguments[2::2], arguments[3::2], strict=True))
    if any(name not in _CTL_OPTIONS or (name == "--reason" and arguments[1] == "confirm") for name, _ in pairs):
        return []
    return [arguments[1], *(argument for name, value in pairs for argument in (_CTL_OPTIONS[name], value))]

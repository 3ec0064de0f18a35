"""Determines the arguments and the environment with which the target's program runs, and will run after a restart."""

import os
from collections.abc import Mapping, Sequence
from pathlib import Path, PurePosixPath

from msgspec import Struct
from msgspec.structs import replace

from modules.upgrader.host.host import Host
from modules.upgrader.host.services.command_line import environment_files, environment_of, expand


class Invocation(Struct, frozen=True):
    """How the program is started."""

    arguments: tuple[str, ...] = ()
    """The words that follow the program's name."""
    environment: Mapping[str, str] = {}
    directory: str = "/"
    sources: tuple[Path, ...] = ()
    """The unit's files and its environment files."""
    doubt: str = ""
    """Why the arguments may be incomplete, or an empty string if they are known."""
    is_wrapped: bool = False
    """Whether another program starts it. The arguments then show no edit of the sources since that start."""


def next_invocation(host: Host) -> Invocation:
    """Return how a restart would start the program. Raises UnavailableError or OSError."""
    unit = host.services.unit(host.service)
    files = environment_files(unit, host.layout)
    environment = environment_of(unit, files)
    words = list(expand(unit.argv, environment)) if unit.argv else host.service.argv
    sources = (*map(host.layout.below, unit.files), *files)
    invocation = Invocation(tuple(words[1:]), environment, unit.directory or "/", sources)
    starts = unit.starts or next(iter(words), "")
    if not _is_program(host, starts):  # Only the process shows what a wrapper passes on.
        invocation = replace(invocation, is_wrapped=True)
        doubt = f"{PurePosixPath(starts).name} starts the program, and may give it other flags"
        guess = _arguments_in(host, words) or invocation.arguments
        return running_invocation(host, invocation) or replace(invocation, arguments=guess, doubt=doubt)
    if unit.needs_reload:
        return replace(
            invocation, doubt="the unit has changed on disk, and systemctl daemon-reload may give it other flags"
        )
    return invocation


def running_invocation(host: Host, known: Invocation) -> Invocation | None:
    """Return `known` with the arguments of the service's process, or None if it is stopped or hides them."""
    words = host.command_line(host.services.status(host.service))
    arguments = _arguments_in(host, words[:-1])  # The last argument ends in a NUL too.
    return None if arguments is None else replace(known, arguments=arguments, doubt="")


def path_of(host: Host, given: str, directory: str = "/") -> Path:
    """Return the file that an argument names. The command line of a simulated host already includes its root."""
    path = Path(directory, given)
    return path if path.is_relative_to(host.layout.root) else host.layout.below(str(path))


def _arguments_in(host: Host, words: Sequence[str]) -> tuple[str, ...] | None:
    """Return the words that follow the target's program in a command line, or None if it is not named there."""
    for position, word in enumerate(words):
        if _is_program(host, word):
            return tuple(words[position + 1 :])
    return None


def _is_program(host: Host, argument: str) -> bool:
    program = host.layout.executable
    if not argument.startswith("/"):
        return argument == program.name
    return os.path.realpath(path_of(host, argument)) == os.path.realpath(program)

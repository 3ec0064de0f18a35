"""Determines the arguments and the environment with which the target's program runs, and will run after a restart."""

import glob
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path, PurePosixPath

from msgspec import Struct
from msgspec.structs import replace

from modules.upgrader.host.health.preflight import host_view
from modules.upgrader.host.host import Host
from modules.upgrader.host.services.service import Unit

_QUOTED = r"""'([^']*+)'?|"((?:[^"\\]|\\.)*+)"?"""
_WORD_PART = re.compile(rf"{_QUOTED}|\\(.)", re.DOTALL)
_WORD = re.compile(rf"""(?:{_QUOTED}|\\.|[^\s'"\\])+""", re.DOTALL)
_VALUE_PART = re.compile(rf"[ \t]*+(?:{_QUOTED}|((?:[^\r\n\\]|\\.)*+))", re.DOTALL)
_LINE_START = re.compile(r"\s*+(?:[#;][^\r\n]*+|([^=\r\n]*+)(=?))")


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
    files = _environment_files(host, unit)
    environment = _environment(unit, files)
    words = list(_expand(unit.argv, environment)) if unit.argv else host.service.argv
    sources = (*map(host.layout.below, unit.files), *files)
    found = Invocation(tuple(words[1:]), environment, unit.directory or "/", sources)
    starts = unit.starts or next(iter(words), "")
    if not _is_program(host, starts):  # Only the process shows what a wrapper passes on.
        found = replace(found, is_wrapped=True)
        doubt = f"{PurePosixPath(starts).name} starts the program, and may give it other flags"
        guess = _arguments_in(host, words) or found.arguments
        return running_invocation(host, found) or replace(found, arguments=guess, doubt=doubt)
    if unit.needs_reload:
        return replace(found, doubt="the unit has changed on disk, and systemctl daemon-reload may give it other flags")
    return found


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
    return next((tuple(words[at + 1 :]) for at, word in enumerate(words) if _is_program(host, word)), None)


def _is_program(host: Host, word: str) -> bool:
    program = host.layout.executable
    if not word.startswith("/"):
        return word == program.name
    return os.path.realpath(path_of(host, word)) == os.path.realpath(program)


def _environment_files(host: Host, unit: Unit) -> list[Path]:
    """The agent's sandbox hides some directories, so the files are read as systemd sees them."""
    patterns = (str(host_view(host, path_of(host, pattern))) for pattern in unit.environment_files)
    return [Path(path) for pattern in patterns for path in sorted(glob.glob(pattern))]  # noqa: PTH207 - it is absolute


def _environment(unit: Unit, files: Sequence[Path]) -> dict[str, str]:
    """Return the unit's variables. Those of a file outrank `Environment=`, wherever the unit names the file."""
    found = {name: value for name, _, value in (word.partition("=") for word in _split(unit.environment))}
    for path in filter(Path.is_file, files):
        found.update(_assignments(path.read_bytes().decode(errors="replace")))
    unset = _split(unit.unset_environment)
    return {name: value for name, value in found.items() if name not in unset and f"{name}={value}" not in unset}


def _assignments(text: str) -> Iterator[tuple[str, str]]:
    """Parse an environment file as systemd does. Quotes count only until the first unquoted character of a value."""
    at = 0
    while at < len(text) and (line := _LINE_START.match(text, at)):
        at, value = line.end(), ""
        while line[2] and (part := _VALUE_PART.match(text, at)):
            at = part.end()
            if part[3] is not None:
                yield line[1].strip(), value + re.sub(r"\\(?:\n|(.))", r"\1", part[3].rstrip(" \t"))
                break
            value += part[1] or re.sub(r'\\(?:\n|(["\\`$]))', r"\1", part[2] or "")


def _expand(words: Sequence[str], environment: Mapping[str, str]) -> Iterator[str]:
    """Substitute variables as systemd does: `$NAME` as a whole word is split, and `${NAME}` is not."""
    for word in words:
        if re.fullmatch(r"\$\w+", word):
            yield from _split(environment.get(word[1:], ""))
        else:
            yield re.sub(r"\$(?:(\$)|\{(\w+)\})", lambda found: found[1] or environment.get(found[2], ""), word)


def _split(text: str) -> list[str]:
    """Split at white space outside quotes, and remove the quotes and escapes."""

    def unquoted(part: re.Match[str]) -> str:
        return part[3] or re.sub(r"\\(.)", r"\1", part[1] or part[2] or "")

    return [_WORD_PART.sub(unquoted, word[0]) for word in _WORD.finditer(text)]

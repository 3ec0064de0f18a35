"""Works out a unit's environment, working directory and command line as systemd does."""

import contextlib
import glob
import grp
import pwd
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from beehive.files import read_bytes
from modules.upgrader.host import view
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.services.service import Unit

_QUOTED = r"""'(?P<single_quoted>[^']*+)'?|"(?P<double_quoted>(?>(?:[^"\\]|\\.)*))"?"""
_WORD_PART = re.compile(rf"{_QUOTED}|\\(?P<escaped>.)", re.DOTALL)
_WORD = re.compile(rf"""(?:{_QUOTED}|\\.|[^\s'"\\])+""", re.DOTALL)
_VALUE_PART = re.compile(rf"[ \t]*+(?:{_QUOTED}|(?P<unquoted>(?>(?:[^\r\n\\]|\\.)*)))", re.DOTALL)
_LINE_START = re.compile(r"\s*+(?:[#;][^\r\n]*+|(?P<name>[^=\r\n]*+)(?P<equals>=?))")
"""A comment, or the text up to and with the equals sign."""
_ESCAPE_IN_UNQUOTED = re.compile(r"\\(?:\n|(?P<character>.))")
_ESCAPE_IN_DOUBLE_QUOTES = re.compile(r'\\(?:\n|(?P<character>["\\`$]))')
_VARIABLE = re.compile(r"\$(?:(?P<dollar>\$)|\{(?P<name>\w+)\})")


def directory_of(unit: Unit) -> str:
    """Return the directory in which the unit's command starts."""
    with contextlib.suppress(KeyError):
        if unit.directory == "~":
            return pwd.getpwnam(unit.user or "root").pw_dir
    return unit.directory if unit.directory.startswith("/") else "/"


def account_of(unit: Unit) -> tuple[int, int] | None:
    """Return the IDs of the user and the group that run the unit's command, or None if the host has no such account."""
    with contextlib.suppress(KeyError):
        user = pwd.getpwuid(int(unit.user)) if unit.user.isdecimal() else pwd.getpwnam(unit.user or "root")
        group = unit.group or str(user.pw_gid)
        return user.pw_uid, int(group) if group.isdecimal() else grp.getgrnam(group).gr_gid
    return None


def environment_files(unit: Unit, layout: Layout) -> list[Path]:
    """Return the paths by which this process can read the unit's environment files."""
    files = []
    for given in map(Path, unit.environment_files):
        pattern = given if given.is_relative_to(layout.root) else layout.below(str(given))
        fixed = next(parent for parent in pattern.parents if not glob.has_magic(str(parent)))
        names = glob.glob(str(pattern.relative_to(fixed)), root_dir=view.seen(fixed))  # noqa: PTH207 - skips dot files
        files += [view.seen(fixed / name) for name in sorted(names)]
    return files


def environment_of(unit: Unit, files: Sequence[Path]) -> dict[str, str]:
    """Return the unit's variables. Those of a file outrank `Environment=`, wherever the unit names the file."""
    variables: dict[str, str] = {}
    for assignment in _split(unit.environment):
        name, _, value = assignment.partition("=")
        variables[name] = value
    for path in filter(Path.is_file, files):
        variables.update(_assignments(read_bytes(path).decode(errors="replace")))
    unset = _split(unit.unset_environment)
    return {name: value for name, value in variables.items() if name not in unset and f"{name}={value}" not in unset}


def _assignments(text: str) -> Iterator[tuple[str, str]]:
    """Parse an environment file as systemd does. Quotes count only until the first unquoted character of a value."""
    position = 0
    while position < len(text) and (line := _LINE_START.match(text, position)):
        position = line.end()
        if not line["equals"]:
            continue
        value = ""
        while part := _VALUE_PART.match(text, position):
            position = part.end()
            if part["single_quoted"] is not None:
                value += part["single_quoted"]
            elif part["double_quoted"] is not None:
                value += _ESCAPE_IN_DOUBLE_QUOTES.sub(r"\g<character>", part["double_quoted"])
            else:  # The unquoted text, which may be empty, reaches to the end of the line.
                value += _ESCAPE_IN_UNQUOTED.sub(r"\g<character>", part["unquoted"].rstrip(" \t"))
                yield line["name"].strip(), value
                break


def expand(words: Sequence[str], environment: Mapping[str, str]) -> Iterator[str]:
    """Substitute variables as systemd does: `$NAME` as a whole word is split, and `${NAME}` is not."""

    def value_of(variable: re.Match[str]) -> str:
        return "$" if variable["dollar"] else environment.get(variable["name"], "")

    for word in words:
        if re.fullmatch(r"\$\w+", word):
            yield from _split(environment.get(word.removeprefix("$"), ""))
        else:
            yield _VARIABLE.sub(value_of, word)


def _split(text: str) -> list[str]:
    """Split at white space outside quotes, and remove the quotes and escapes."""

    def unquoted(part: re.Match[str]) -> str:
        if part["escaped"]:
            return part["escaped"]
        quoted = part["single_quoted"] or part["double_quoted"] or ""
        return re.sub(r"\\(.)", r"\1", quoted)

    return [_WORD_PART.sub(unquoted, word.group()) for word in _WORD.finditer(text)]

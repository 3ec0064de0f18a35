"""Works out a unit's environment, working directory and command line as systemd does."""

import contextlib
import glob
import grp
import pwd
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from modules.upgrader.host import view
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.services.service import Unit

_QUOTED = r"""'([^']*+)'?|"((?>(?:[^"\\]|\\.)*))"?"""
_WORD_PART = re.compile(rf"{_QUOTED}|\\(.)", re.DOTALL)
_WORD = re.compile(rf"""(?:{_QUOTED}|\\.|[^\s'"\\])+""", re.DOTALL)
_VALUE_PART = re.compile(rf"[ \t]*+(?:{_QUOTED}|((?>(?:[^\r\n\\]|\\.)*)))", re.DOTALL)
_LINE_START = re.compile(r"\s*+(?:[#;][^\r\n]*+|([^=\r\n]*+)(=?))")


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
        variables.update(_assignments(path.read_bytes().decode(errors="replace")))
    unset = _split(unit.unset_environment)
    return {name: value for name, value in variables.items() if name not in unset and f"{name}={value}" not in unset}


def _assignments(text: str) -> Iterator[tuple[str, str]]:
    """Parse an environment file as systemd does. Quotes count only until the first unquoted character of a value."""
    at = 0
    while at < len(text) and (line := _LINE_START.match(text, at)):
        at = line.end()
        value = ""
        # `line[2]` is the equals sign. The groups of `part` are single-quoted, double-quoted and unquoted text.
        while line[2] and (part := _VALUE_PART.match(text, at)):
            at = part.end()
            if part[3] is not None:
                yield line[1].strip(), value + re.sub(r"\\(?:\n|(.))", r"\1", part[3].rstrip(" \t"))
                break
            value += part[1] or re.sub(r'\\(?:\n|(["\\`$]))', r"\1", part[2] or "")


def expand(words: Sequence[str], environment: Mapping[str, str]) -> Iterator[str]:
    """Substitute variables as systemd does: `$NAME` as a whole word is split, and `${NAME}` is not."""
    for word in words:
        if re.fullmatch(r"\$\w+", word):
            yield from _split(environment.get(word[1:], ""))
        else:
            yield re.sub(r"\$(?:(\$)|\{(\w+)\})", lambda match: match[1] or environment.get(match[2], ""), word)


def _split(text: str) -> list[str]:
    """Split at white space outside quotes, and remove the quotes and escapes."""

    def unquoted(part: re.Match[str]) -> str:
        return part[3] or re.sub(r"\\(.)", r"\1", part[1] or part[2] or "")

    return [_WORD_PART.sub(unquoted, word[0]) for word in _WORD.finditer(text)]

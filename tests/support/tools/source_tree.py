"""List the project's files without git, so that the tests also run in a source archive."""

import os
from collections.abc import Iterator
from pathlib import Path

from pathspec import GitIgnoreSpec

from tests import TOP

SOURCE = ("beehive", "modules", "cmd")
_IGNORED = GitIgnoreSpec.from_lines([".git", *(TOP / ".gitignore").read_text().splitlines()])


def tracked(*places: str, ending: str | tuple[str, ...] = "") -> list[Path]:
    """Return the files at or below these places, or all of the project's, except those that `.gitignore` names."""
    return [
        TOP / name for place in sorted(places or os.listdir(TOP)) for name in _files(place) if name.endswith(ending)
    ]


def _files(name: str) -> Iterator[str]:
    path = TOP / name
    if path.is_file() and not _IGNORED.match_file(name):
        yield name
    elif path.is_dir() and not _IGNORED.match_file(f"{name}/") and not (path / "pyvenv.cfg").exists():
        for child in sorted(os.listdir(path)):
            yield from _files(f"{name}/{child}")


def relative(path: Path) -> str:
    return str(path.relative_to(TOP))

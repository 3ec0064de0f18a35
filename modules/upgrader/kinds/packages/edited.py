"""Keeps edited configuration files across a run of rpm, which replaces those that lack `noreplace`."""

import contextlib
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

from modules.upgrader.host.files import Files, digest_of
from modules.upgrader.host.tree import walk


@contextlib.contextmanager
def preserve_files(directory: Path, find: Callable[[], Iterable[Path]]) -> Iterator[None]:
    """Copy the files into `directory`, and put them back at the end. After a power cut, the earlier copies count."""
    files, temporary = Files(), directory.with_name(f".{directory.name}.new")
    if not directory.exists():
        files.remove_tree(temporary)
        files.directory(temporary)
        for path in find():
            copy = temporary / path.relative_to("/")
            files.directory(copy.parent)
            files.install(path, copy)
        files.rename(temporary, directory)
        files.sync(directory.parent)
    try:
        yield
    finally:
        for copy in (one for one in walk(directory) if one.is_file()):
            path = "/" / copy.relative_to(directory)
            if path.is_file() and digest_of(path) != digest_of(copy):
                files.install(path, Path(f"{path}.rpmnew"))
                files.install(copy, path)
        files.sync_all()
        files.discard_tree(directory)

"""Resolves paths as they were when a set was saved."""

import os
import stat
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path

from modules.upgrader.host.pathset.disk import Disk
from modules.upgrader.host.pathset.model import Entry


class SavedDisk(Disk):
    """A disk that consists of saved entries. It can resolve paths and patterns, but cannot be walked or read."""

    def __init__(self, root: Path, entries: Iterable[Entry]) -> None:
        super().__init__(root)
        self._entries = {entry.path: entry for entry in entries}
        self._names: dict[str, list[str]] = defaultdict(list)
        for path in sorted(self._entries):
            directory, _, name = path.rpartition("/")
            self._names[directory].append(name)

    def stat(self, path: str) -> os.stat_result | None:
        entry = self._entries.get("/" + path.lstrip("/"))
        if entry is None:
            return None
        return os.stat_result((entry.mode, 0, 0, 1, entry.user, entry.group, entry.size, 0, 0, 0))

    def names(self, path: str) -> list[str]:
        return self._names.get(path.rstrip("/"), [])

    def link_text(self, path: str) -> str:
        return self._entries[path].link

    def link_names(self, directory: str) -> list[str]:
        return [name for name in self.names(directory) if self.type_of(f"{directory}/{name}") == stat.S_IFLNK]

"""Installs those of the target's `companions` that are single files."""

import os
import stat
from pathlib import Path

from modules.upgrader.host.files import Files
from modules.upgrader.host.layout import Layout


class Companions:
    """The target's `companions`, and those of one staged version. The methods raise OSError."""

    def __init__(self, files: Files, layout: Layout, version: str) -> None:
        self._files = files
        self._layout = layout
        self._version = version
        self._places = {path.name: path.resolve() for path in layout.companions}

    def prepare(self) -> None:
        """Copy each file next to its place, with the owner and the mode of what it replaces."""
        for name, place in self._places.items():
            if not place.is_dir():
                like = place if place.exists() else self._layout.executable
                self._files.copy(self._layout.upgrade(self._version) / name, _beside(place, "new"), like)

    def swap(self, name: str) -> None:
        """Replace one with its prepared copy, durably. The service must be stopped."""
        place = self._places[name]
        self._files.rename(_beside(place, "new"), place)
        self._files.sync(place.parent)

    def release(self) -> None:
        """Remove the copies, and any directories that were left under their names."""
        for place in self._places.values():
            self._remove(_beside(place, "new"))
            self._remove(_beside(place, "previous"))

    def _remove(self, path: Path) -> None:
        if not os.path.lexists(path):
            return
        if stat.S_ISDIR(path.lstat().st_mode):
            self._files.remove_tree(path)
        else:
            self._files.remove(path)
        self._files.sync(path.parent)


def _beside(place: Path, suffix: str) -> Path:
    return place.with_name(f".{place.name}.{suffix}")

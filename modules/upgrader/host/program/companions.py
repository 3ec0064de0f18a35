"""Installs the further files and directories of a release. The backup has the old ones among the target's `files`."""

import os
import stat
from pathlib import Path

from modules.upgrader.host.files import Files
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.program.tree import Account, copy_tree, digest_of_all, give_tree


class Companions:
    """The target's `companions`, and those of one staged version. The methods raise OSError."""

    def __init__(self, files: Files, layout: Layout, version: str) -> None:
        self._files = files
        self._layout = layout
        self._version = version
        self._places = {path.name: path.resolve() for path in layout.companions}
        self.is_prepared = False

    def installed_digest(self) -> str:
        """Return one digest for all that are installed."""
        return digest_of_all(self._places.values())

    def staged_digest(self) -> str:
        """Return what `installed_digest` will be after `swap`."""
        return digest_of_all(self._layout.upgrade(self._version) / name for name in self._places)

    def prepare(self, service: Account | None) -> None:
        """Copy each one next to its place, with the owner and the mode of what it replaces.

        The private files in a directory are given to the account `service`, which must be able to read them.
        """
        self.release()
        for name, place in self._places.items():
            source = self._layout.upgrade(self._version) / name
            copy = _beside(place, "new")
            if source.is_dir():
                self._copy_directory(source, copy, place, service)
            else:
                self._files.copy(source, copy, place if place.exists() else self._layout.executable)
        self.is_prepared = True

    def _copy_directory(self, source: Path, copy: Path, place: Path, service: Account | None) -> None:
        copy_tree(self._files, source, copy)
        owner = place.stat()
        give_tree(self._files, copy, (owner.st_uid, owner.st_gid), service)
        self._files.adopt(copy, place)
        self._files.sync(copy)

    def swap(self) -> None:
        """Replace them one by one with the prepared copies, durably. The service must be stopped."""
        self.is_prepared = False
        for place in self._places.values():
            if place.is_dir():
                self._files.rename(place, _beside(place, "previous"))
            self._files.rename(_beside(place, "new"), place)
            self._files.sync(place.parent)

    def release(self) -> None:
        """Remove what `prepare` and `swap` have left."""
        self.is_prepared = False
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

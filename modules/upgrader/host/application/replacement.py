"""Replaces the files of a release in a directory that stays in its place.

While the service runs, `prepare` copies the release into a work directory. Once it has stopped, a list
of renames is stored in root's own directory, and is then carried out. After an error or an interruption, those
that were made are taken back, so every file of the user is in its place again. A rollback then restores the backup as
it does for any other paths.
"""

import contextlib
import errno
import os
import stat
from collections.abc import Iterator
from pathlib import Path

import msgspec
from msgspec import Struct

from beehive.errors import RejectedError
from modules.upgrader.earlier.names import RELEASE_LIST, RENAMES
from modules.upgrader.host.application.contents import is_inner_path, status_of
from modules.upgrader.host.application.permissions import give_all, of_directory
from modules.upgrader.host.application.survey import Survey
from modules.upgrader.host.application.trees import WORK, Tree
from modules.upgrader.host.files import Files, read_json
from modules.upgrader.host.pathset.disk import ancestors
from modules.upgrader.host.pathset.model import escaped, unescaped
from modules.upgrader.host.program.tree import Account, copy_tree, give_tree


class Renames(Struct, frozen=True):
    """The renames of one upgrade. The paths are relative to the tree, and `escaped`."""

    carried: tuple[str, ...]
    """These move from the installed files into the new ones."""
    replaced: tuple[str, ...]
    """These then move out, and the new entry of each moves in."""
    removed: tuple[str, ...]
    """These only move out."""


class Replacement:
    """The replacement of one tree's files. The methods raise RejectedError or OSError.

    `is_resumed` says that root's journal has an open attempt which has prepared this tree.
    """

    def __init__(self, files: Files, tree: Tree, *, is_resumed: bool) -> None:
        self._files = files
        self._top = Path(tree.at())
        self._work = self._top.with_name(f".{self._top.name}{WORK}") if tree.key else self._top / WORK
        """The directory that holds `new` (the prepared release) and `old` (what was moved out)."""
        self.new = self._work / "new"
        self._journal = tree.layout.releases / f"{tree.key}.{RENAMES}".lstrip(".")
        self._is_resumed = is_resumed
        self._moved_out: list[str] = []
        """The entries that this process has moved to `old`, where each is named by its position."""

    # ---- While the service runs -------------------------------------------------------------------------------------

    def prepare(self, survey: Survey, service: Account | None) -> None:
        """Copy the staged release to where it needs only to be renamed.

        Its private files are given to the account `service`, which must be able to read them.
        """
        if os.path.lexists(self._work):
            raise self._foreign()
        self._files.make_directory(self._work)
        with self._in_work() as work:
            new = work / "new"
            copy_tree(self._files, survey.staged, new)
            for path, content in survey.launchers.items():
                self._files.write(new / path, content, stat.S_IMODE((new / path).stat().st_mode))
            owner = self._top.stat()
            give_tree(self._files, new, (owner.st_uid, owner.st_gid), service)
            self._adopt_directories(new, survey)
            self._files.make_directory(work / "old")
            self._files.sync(work)
        self._files.sync(self._work.parent)

    def give_permissions(self, survey: Survey) -> None:
        """Give the prepared files what they take over from the installed ones."""
        with self._in_work():
            give_all(self._files, self.new, survey.permissions, survey.new)

    def _adopt_directories(self, new: Path, survey: Survey) -> None:
        """Give the new release's directories the owners, modes and ACLs of the installed ones.

        The service may have been allowed to write there.
        """
        for path in survey.directories:
            if _is_real_directory(new, path) and of_directory(new / path) != of_directory(self._top / path):
                self._files.adopt(new / path, self._top / path)
                self._files.sync(new / path)

    # ---- While it is stopped ----------------------------------------------------------------------------------------

    def record_renames(self, survey: Survey) -> None:
        """Record the renames that put the prepared release in place."""
        with self._in_work() as work:
            for path in survey.carried:
                self._make_room(work / "new", path)
            for path in sorted(survey.withheld):
                self._leave_out(work / "new", path)
            with_successor = [path for path in survey.replaced if os.path.lexists(work / "new" / path)]
        without_successor = [*sorted(set(survey.replaced) - set(with_successor)), RELEASE_LIST]
        renames = Renames(
            carried=tuple(map(escaped, survey.carried)),
            replaced=tuple(map(escaped, with_successor)),
            removed=tuple(map(escaped, without_successor)),
        )
        self._files.replace(self._journal, msgspec.json.encode(renames))
        self._moved_out = [*with_successor, *without_successor]

    def _make_room(self, new: Path, path: str) -> None:
        """Recreate the directories above a carried entry, and remove a directory of the release from its place."""
        for parent in reversed(list(ancestors(path))):
            if not os.path.lexists(new / parent):
                self._files.make_directory(new / parent)
                self._files.adopt(new / parent, self._top / parent)
                self._files.sync((new / parent).parent)
        if _is_real_directory(new, path):
            self._files.remove_tree(new / path)
            self._files.sync((new / path).parent)

    def _leave_out(self, new: Path, path: str) -> None:
        if os.path.lexists(new / path):
            remove = self._files.remove_tree if _is_real_directory(new, path) else self._files.remove
            remove(new / path)
            self._files.sync((new / path).parent)

    def pending_renames(self) -> Path | None:
        """Return the file with the renames that have been recorded and not yet completed, if there is one."""
        if status_of(str(self._journal)):
            return self._journal
        is_taken_over = self._is_resumed and self._is_own(self._work) and (self._work / RENAMES).exists()
        return self._work / RENAMES if is_taken_over else None

    def _read_renames(self, journal: Path) -> list[list[str]]:
        """Return the three lists of `Renames`."""
        with self._in_work() as work:
            renames = read_json(journal if journal == self._journal else work / RENAMES, Renames)
        lists = [list(map(unescaped, paths)) for paths in msgspec.structs.astuple(renames)] if renames else []
        if not lists or not all(is_inner_path(path) for paths in lists for path in paths):
            raise RejectedError(f"{journal} is damaged; take your own files out of {self._work}, and remove that")
        return lists

    def make_renames(self) -> None:
        """Carry the user's files into the new entries, and then put each new entry in the place of the old one."""
        carried, replaced, removed = self._read_renames(self._journal)
        for path in carried:
            self._move(self._top / path, self.new / path)
        # The carried files must be durable in the new entries before the old entries are moved out.
        self._sync_parents(self.new, carried)
        self._sync_parents(self._top, carried)
        for number, path in enumerate((*replaced, *removed)):
            self._move(self._top / path, self._work / "old" / str(number))
            if number < len(replaced):
                self._rename(self.new / path, self._top / path)
        self._sync_parents(self._top, [*replaced, *removed])
        self._files.discard(self._journal)

    def take_back(self, *, is_unused: bool) -> None:
        """Reverse the renames of an unfinished swap. It raises OSError only if an entry of the user's cannot return.

        No progress is recorded. Where each entry is now shows what remains to be done, so this can be repeated after a
        power cut. Unless `is_unused`, the service may have written into a new entry, so that is left to the restore.
        """
        journal = self.pending_renames()
        if journal is None:
            return
        if status_of(str(self._work)):
            carried, replaced, removed = self._read_renames(journal)
            for number, path in enumerate((*replaced, *removed)):
                old = self._work / "old" / str(number)
                with contextlib.suppress(OSError):  # The backup has the old release too.
                    if number < len(replaced) and status_of(str(self.new / path)) is None:
                        if not (is_unused and status_of(str(old))):
                            continue
                        self._move_back(self._top / path, self.new / path)
                    self._move_back(old, self._top / path)
            for path in carried:
                self._move_back(self.new / path, self._top / path)
        with contextlib.suppress(OSError):  # `clean_up` tries again.
            self._files.discard(journal)

    # ---- Afterwards -------------------------------------------------------------------------------------------------

    def late_edits(self, survey: Survey) -> Iterator[tuple[str, Path]]:
        """Yield the path and the present place of each outgoing file that was written after the survey."""
        places = {path: f"{self._work}/old/{number}" for number, path in enumerate(self._moved_out)}
        for path in survey.found.stamps if places else ():
            entry = next(entry for entry in (path, *ancestors(path)) if entry in places)
            place = places[entry] + path.removeprefix(entry)
            if (status := status_of(place)) and not survey.found.has(path, survey.found.read(path, place, status)):
                yield path, Path(place)

    def clean_up(self) -> None:
        """Remove the work directory, if Beehive has made it and no file of the user can be in it."""
        self.take_back(is_unused=False)
        if journal := self.pending_renames():
            self._files.discard(journal)
        if self._is_own(self._work) and status_of(str(self._work / RENAMES)) is None:
            with self._in_work() as work:
                self._files.remove_tree(work / "new")
                self._files.remove_tree(work / "old")
                self._files.remove(work / f".{RENAMES}.new")
            self._files.remove_directory(self._work)
            self._files.sync(self._work.parent)

    # ---- Files ------------------------------------------------------------------------------------------------------

    def _is_own(self, work: Path | str) -> bool:
        """Return whether this is a work directory. The service's user may have given that name to any other."""
        status = status_of(str(work))
        if status is None or not stat.S_ISDIR(status.st_mode) or status.st_uid != os.geteuid():
            return False
        parent = self._work.parent.stat()  # On a file system without modes, such as FAT, no directory is private.
        is_safe = not status.st_mode & 0o077 or (parent.st_uid == status.st_uid and not parent.st_mode & 0o022)
        return is_safe and set(os.listdir(work)) <= {"new", "old", RENAMES, f".{RENAMES}.new"}

    def _foreign(self) -> RejectedError:
        return RejectedError(f"{self._work} belongs to no open attempt, and may hold files of yours; move it away")

    @contextlib.contextmanager
    def _in_work(self) -> Iterator[Path]:
        """Yield a pinned path to the work directory, since the service's user may be able to swap it for another."""
        # `pinned` holds the parent of its argument open, so the work directory is pinned through a path inside it.
        with self._files.pinned(self.new) as pinned_child:
            if not self._is_own(f"{pinned_child.parent}/."):
                raise self._foreign()
            yield pinned_child.parent

    def _move(self, source: Path, target: Path) -> None:
        """Move an entry, if it exists. An overlay cannot rename a directory of its lower layer, but only its files."""
        if status_of(str(source)) is None:
            return
        try:
            self._rename(source, target)
        except OSError as error:
            with self._files.pinned(source) as place:
                permissions = of_directory(place)
            if error.errno != errno.EXDEV or permissions is None:
                raise
            with self._files.pinned(target) as place:
                self._files.remove(place)
                self._files.make_directory(place)
                self._files.give(place, permissions.access, permissions.attributes, None)
            self._files.sync(target.parent)
            for name in sorted(os.listdir(source)):
                self._move(source / name, target / name)
            self._files.sync(target)
            with self._files.pinned(source) as place:
                self._files.remove_directory(place)

    def _move_back(self, source: Path, target: Path) -> None:
        """Reverse as much of a `_move` as was made, durably. Nothing is overwritten."""
        if status_of(str(source)) is None:
            return
        if status_of(str(target)) is None:
            self._rename(source, target)
            try:
                self._files.sync(target.parent)
            except OSError:  # A rename is atomic, so the sync of either directory makes it durable.
                self._files.sync(source.parent)
        elif of_directory(source) and of_directory(target):
            for name in sorted(os.listdir(source)):
                self._move_back(source / name, target / name)

    def _rename(self, source: Path, target: Path) -> None:
        with self._files.pinned(source) as pinned_source, self._files.pinned(target) as pinned_target:
            self._files.rename(pinned_source, pinned_target)

    def _sync_parents(self, top: Path, paths: list[str]) -> None:
        for directory in sorted({(top / path).parent for path in paths}):
            if directory.is_dir():
                self._files.sync(directory)


def _is_real_directory(top: Path, path: str) -> bool:
    """Return whether a path is a directory that is reached through no symlink."""
    return (top / path).is_dir() and not any((top / part).is_symlink() for part in (path, *ancestors(path)))

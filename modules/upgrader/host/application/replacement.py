"""Replaces the files of an application's directory with those of a staged release.

While the service runs, `prepare` copies the release into a subdirectory. Once it has stopped, `swap` records a list of
renames and then makes them. After an interruption they are always completed, so that every file of the user is in its
place again. A rollback then restores the backup as it does for any other paths.
"""

import contextlib
import os
import re
import stat
from collections.abc import Iterator
from pathlib import Path

import msgspec
from msgspec import Struct

from beehive.errors import RejectedError
from beehive.files import MAX_LARGE_BYTES, read_bytes
from modules.upgrader.host.application import release_list
from modules.upgrader.host.application.survey import WORK, Survey
from modules.upgrader.host.backups.covered import disk_of
from modules.upgrader.host.files import Files
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.pathset.disk import ancestors, is_within
from modules.upgrader.host.pathset.model import escaped, unescaped
from modules.upgrader.host.program.tree import Account, copy_tree, entries_below, give_tree

_RENAMES = "renames.json"
_NO_RELEASE, _MIXTURE = "none", "mixture"
_PYTHON_SHEBANG = re.compile(rb"#!/[^\s]*/bin/(?P<python>python[0-9.]*)(?=\s)")


class Renames(Struct, frozen=True):
    """The renames of one upgrade. The paths are relative to the application's directory, and `escaped`."""

    carried: tuple[str, ...]
    """These move from the installed files into the new ones."""
    replaced: tuple[str, ...]
    """These then move out, and the new entry of each moves in."""
    removed: tuple[str, ...]
    """These only move out."""


class Replacement:
    """The replacement of the target's `directory` by one staged version. The methods raise RejectedError or OSError."""

    def __init__(self, files: Files, layout: Layout, version: str) -> None:
        assert layout.directory
        self._files = files
        self._layout = layout
        self._version = version
        self._top = layout.directory.resolve()
        """The application's directory."""
        self._work = self._top / WORK
        """The directory within it that holds `new` (the prepared release), `old` (what was moved out) and the renames.
        """
        self._new = self._work / "new"
        self._survey: Survey | None = None
        """What `prepare` has found in the directory. It is None unless a release is prepared."""

    def installed_digest(self) -> str:
        """Return the digest of the release that is installed, or a word if none is known or the swap is incomplete."""
        if self._recorded_renames():
            return _MIXTURE
        return release_list.read_digest(self._top / release_list.NAME) or _NO_RELEASE

    # ---- While the service runs -------------------------------------------------------------------------------------

    def prepare(self, digest: str, service: Account | None) -> None:
        """Copy the staged release, which has this digest, to where `swap` needs only to rename it.

        Its private files are given to the account `service`, which must be able to read them.
        """
        self._clean_up()
        survey = Survey(self._layout, disk_of(self._layout), self._version)
        staged = self._layout.staged_directory(self._version)
        self._files.make_directory(self._work)
        with self._in_work() as work:
            new = work / "new"
            copy_tree(self._files, staged, new)
            paths = [path for path, _ in entries_below(staged)]
            self._relocate_environments(new, paths)
            owner = self._top.stat()
            give_tree(self._files, new, (owner.st_uid, owner.st_gid), service)
            self._adopt_directories(new, survey)
            # The release list is written last, so that any file with a later time has been edited.
            self._files.remove(new / release_list.NAME)
            self._files.write(new / release_list.NAME, release_list.encode(digest, paths), 0o644)
            self._files.sync(new)
            self._files.make_directory(work / "old")
            self._files.sync(work)
        self._files.sync(self._top)
        self._survey = survey

    def _relocate_environments(self, new: Path, paths: list[str]) -> None:
        """Let the launchers of each virtual environment start its Python at the installed path."""
        environments = [Path(path).parent for path in paths if os.path.basename(path) == "pyvenv.cfg"]
        for environment in environments:
            programs = new / environment / "bin"
            if not programs.is_dir() or programs.is_symlink():
                continue
            for launcher in programs.iterdir():
                self._relocate_launcher(launcher, self._top / environment / "bin")

    def _relocate_launcher(self, launcher: Path, installed_programs: Path) -> None:
        """Point a script's `#!` line at `installed_programs`, if it names a Python that exists beside the script."""
        status = launcher.lstat()
        if not stat.S_ISREG(status.st_mode):
            return
        content = read_bytes(launcher, limit=MAX_LARGE_BYTES)
        shebang = _PYTHON_SHEBANG.match(content)
        if shebang and os.path.lexists(launcher.parent / shebang["python"].decode()):
            new_shebang = b"#!%s/%s" % (os.fsencode(installed_programs), shebang["python"])
            self._files.write(launcher, new_shebang + content[shebang.end() :], stat.S_IMODE(status.st_mode))

    def _adopt_directories(self, new: Path, survey: Survey) -> None:
        """Give the new release's directories the owners and modes of the installed ones.

        The service may have been allowed to write there.
        """
        for path in survey.directories:
            if _is_real_directory(new, path) and _access(new / path) != _access(self._top / path):
                self._files.adopt(new / path, self._top / path)
                self._files.sync(new / path)

    # ---- While it is stopped ----------------------------------------------------------------------------------------

    @property
    def is_prepared(self) -> bool:
        return self._survey is not None

    def swap(self) -> None:
        """Put the prepared release in place, durably."""
        assert self._survey
        survey = self._survey
        self._survey = None
        # The service was still running during `prepare`, and may have added or removed files since.
        if not survey.is_current():
            survey = Survey(self._layout, disk_of(self._layout), self._version)
        outgoing = [path for path in survey.replaced if not self._must_stay(path, survey)]
        with self._in_work() as work:
            for path in survey.carried:
                self._make_parents(work / "new", path)
            with_successor = [path for path in (release_list.NAME, *outgoing) if os.path.lexists(work / "new" / path)]
            without_successor = sorted(set(outgoing) - set(with_successor))
            renames = Renames(
                carried=tuple(map(escaped, survey.carried)),
                replaced=tuple(map(escaped, with_successor)),
                removed=tuple(map(escaped, without_successor)),
            )
            self._files.replace(work / _RENAMES, msgspec.json.encode(renames))
        self.finish_renames()

    def _must_stay(self, path: str, survey: Survey) -> bool:
        """Return whether a preserved path exists by now. The release's default must not replace the service's file."""
        return survey.is_preserved(path) and self._is_installed(path)

    def _make_parents(self, new: Path, path: str) -> None:
        """Recreate the directories above a carried entry that the new release no longer has."""
        for parent in reversed(list(ancestors(path))):
            if not os.path.lexists(new / parent):
                self._files.make_directory(new / parent)
                self._files.adopt(new / parent, self._top / parent)
                self._files.sync((new / parent).parent)

    def finish_renames(self) -> None:
        """Make those of the recorded renames that have not been made yet, if there are any.

        No progress is recorded. Where each entry is now shows what remains to be done, so this can be repeated after a
        power cut. First the user's files are carried into the new entries, and then each new entry takes the place of
        the old one.
        """
        renames = self._recorded_renames()
        if renames is None:
            return
        replaced = [unescaped(path) for path in renames.replaced]
        # A new entry that is still in the work directory has not been moved in yet.
        waiting = {path for path in replaced if os.path.lexists(self._new / path)}
        carried = [path for path in map(unescaped, renames.carried) if is_within(path, waiting)]
        for path in filter(self._is_installed, carried):
            self._rename(self._top / path, self._new / path)
        # The carried files must be durable in the new entries before the old entries are moved out.
        self._sync_parents(self._new, carried)
        self._sync_parents(self._top, carried)
        removed = [unescaped(path) for path in renames.removed]

        # In `old`, each entry is named by a serial number.
        for number, path in enumerate(replaced):
            if path in waiting:  # Otherwise both of its renames were made before an interruption.
                self._move_out(path, number)
                self._rename(self._new / path, self._top / path)
        for number, path in enumerate(removed, start=len(replaced)):
            self._move_out(path, number)
        self._sync_parents(self._top, [*replaced, *removed])
        with self._in_work() as work:
            self._files.discard(work / _RENAMES)

    def _move_out(self, path: str, number: int) -> None:
        """Move an entry to `old`. It may be absent, because it was never installed or has been moved already."""
        if self._is_installed(path):
            self._rename(self._top / path, self._work / "old" / str(number))

    def release(self) -> None:
        """Remove what `prepare` and `swap` have left."""
        self._clean_up()

    def _clean_up(self) -> None:
        """Complete any interrupted swap, and remove the work directory."""
        self._survey = None
        self.finish_renames()
        if os.path.lexists(self._work):
            if self._work.is_symlink():
                self._files.remove(self._work)
            else:
                self._files.remove_tree(self._work)
            self._files.sync(self._top)

    # ---- Files ------------------------------------------------------------------------------------------------------

    @contextlib.contextmanager
    def _in_work(self) -> Iterator[Path]:
        """Yield a pinned path to the work directory, since the service's user may be able to swap it for another."""
        # `pinned` holds the parent of its argument open, so the work directory is pinned through a path inside it.
        with self._files.pinned(self._new) as pinned_child:
            work = pinned_child.parent
            if work.stat().st_uid != os.geteuid():
                raise RejectedError(f"{self._work} belongs to another user; remove it")
            yield work

    def _recorded_renames(self) -> Renames | None:
        if self._work.is_symlink() or not (self._work / _RENAMES).is_file():
            return None
        with self._in_work() as work:
            try:
                return msgspec.json.decode(read_bytes(work / _RENAMES, limit=MAX_LARGE_BYTES), type=Renames)
            except msgspec.MsgspecError as error:
                raise RejectedError(
                    f"{self._work / _RENAMES} is damaged; take your own files out of {self._work}, and remove it"
                ) from error

    def _is_installed(self, path: str) -> bool:
        return os.path.lexists(self._top / path)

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


def _access(path: Path) -> tuple[int, int, int]:
    status = path.lstat()
    return status.st_uid, status.st_gid, status.st_mode

"""Works out which entries of a tree a rollback restores or removes. It changes nothing.

Each path has up to four contents: the one on the disk, the one in the backup, and those in the records of the
*outgoing* and the *returning* release. Either record may be missing, as after an update by hand.
"""

import enum
import os
import stat
from collections import defaultdict
from collections.abc import Iterable, Mapping
from pathlib import Path

from beehive.api.objects.remarks.codes import RemarkCode
from modules.clients.file_digests import digest_of
from modules.upgrader.earlier import release_list
from modules.upgrader.host.application import records
from modules.upgrader.host.application.contents import CACHE, DIRECTORY, LINK, UNKNOWN, content_of
from modules.upgrader.host.application.dependencies import Dependencies
from modules.upgrader.host.application.environments import is_bookkeeping
from modules.upgrader.host.application.permissions import has_other_rights
from modules.upgrader.host.application.records import TreeRecord
from modules.upgrader.host.application.remarks import subject
from modules.upgrader.host.application.survey import has_rows_in_log
from modules.upgrader.host.application.trees import Tree
from modules.upgrader.host.pathset.database import database_of, is_database, logs_of
from modules.upgrader.host.pathset.disk import is_within
from modules.upgrader.host.pathset.model import Entry
from modules.upgrader.host.pathset.restore import TEMPORARY


class Edits(enum.Enum):
    """What becomes of a file that both releases have alike, and that has been changed since the backup."""

    KEEP = enum.auto()
    """The service works with it."""
    UNDO_IN_CODE = enum.auto()
    """The service is not healthy, so its code may be damaged."""
    UNDO = enum.auto()
    """The version that has just failed has made the change, or the installed version itself is being restored."""


class SavedTree:
    """A tree as a backup has it. `top` is where it was."""

    def __init__(self, tree: Tree, top: str, backup: Path, entries: Iterable[Entry]) -> None:
        self.top = top
        self.backup = backup
        self.entries = {entry.path[len(top) + 1 :]: entry for entry in entries if entry.path.startswith(f"{top}/")}
        self.names = defaultdict[str, list[str]](list)
        """The names in each directory, whose path is empty or ends in a slash."""
        for path in self.entries.keys() & {tree.only} if tree.only else self.entries:
            directory, slash, name = path.rpartition("/")
            self.names[directory + slash].append(name)
        stored = records.load(backup / records.IN_BACKUP)
        self.record = stored.trees.get(tree.key) if stored else self._taken_over()

    def content(self, path: str) -> str | None:
        entry = self.entries.get(path)
        if entry is None:
            return None
        return DIRECTORY if entry.is_directory else LINK + entry.link if entry.link else entry.sha256 or "other"

    def _taken_over(self) -> TreeRecord | None:
        """Return what a list within the saved tree shows."""
        paths = release_list.saved_paths(self.backup, self.entries)
        if paths is None:
            return None
        return TreeRecord({path: self.content(path) or UNKNOWN for path in paths})


class TreeRollback:
    """What a rollback does in one tree, apart from the paths that the target names. Raises OSError."""

    def __init__(
        self, tree: Tree, saved: SavedTree, outgoing: TreeRecord | None, edits: Edits, *, keeps_data: bool
    ) -> None:
        self.tree = tree
        self.saved = saved
        self._edits = edits
        self._keeps_data = keeps_data
        self.knows_outgoing = outgoing is not None
        self._outgoing = outgoing or TreeRecord()
        self._returning = saved.record or TreeRecord()
        self._restored: set[str] = set()
        self._whole: set[str] = set()
        """The entries that are restored with all that is below them."""
        self._changed: set[str] = set()
        self.expendable: set[str] = set()
        """The outgoing entries that hold nothing of the user's."""
        self.staying: list[str] = []
        """The user's entries on the disk."""
        self.missing: list[str] = []
        """The user's files that only the backup has."""
        self.missing_directories: list[str] = []
        self.overwritten: list[str] = []
        """The files that are replaced or removed although they were changed on this host."""
        self.doubtful: list[str] = []
        """The files that are replaced or removed although no record says whose they are."""
        self.rewound: list[str] = []
        """The settings below `link` that have been changed since the backup, and return with the old directory."""
        self._dependencies = Dependencies(tree, self._returning.contents, self._outgoing.contents)
        self._differing: dict[str, str] = {}
        """The files of dependencies that are not as recorded, each with its package."""
        self._conflicts: list[str] = []
        self._maybe_new_code: list[str] = []
        self._edited: list[str] = []
        self._returned: list[str] = []
        self._unknown: list[str] = []
        self._put_back: list[str] = []
        self._permissions_lost: list[str] = []
        carried = self._outgoing.kept if edits is Edits.UNDO and tree.top != saved.top else ()
        places = (f"{saved.top}/{path}" for path in carried)
        self.as_left = {place for place in places if tree.disk.type_of(place) == stat.S_IFREG}
        """The edited files in the directory that a failed upgrade has left. They are newer than the backup."""
        self._visit("", is_on_disk=True)
        # Unless Beehive has carried the user's files along, their absence from the newer directory is no deletion.
        was_carried = outgoing is not None and saved.record is not None
        if tree.top != saved.top and (edits is Edits.UNDO or not was_carried):
            self._returned += self.missing
            self.missing = []
            self.missing_directories = []

    def restores(self, path: str) -> bool:
        """Return whether the entry is made as it is in the backup."""
        return path in self._restored or is_within(path, self._whole)

    def findings(self) -> dict[RemarkCode, list[str]]:
        """Return the paths that the result must name, by the code of their remark."""
        return {
            RemarkCode.FOUND_KEPT: self._unknown,
            RemarkCode.EDITS_KEPT: self._edited,
            RemarkCode.EDITS_RESTORED: self._returned,
            RemarkCode.PUT_BACK: self._put_back,
            RemarkCode.PERMISSIONS_LOST: self._permissions_lost,
            RemarkCode.ONLY_IN_BACKUP: self.missing,
            RemarkCode.FOUND_REPLACED: self.doubtful,
            RemarkCode.EDITS_REPLACED: [path for path in self.overwritten if path not in self._differing],
            RemarkCode.DEPENDENCIES_REPLACED: list(self._differing.values()),
            RemarkCode.REWOUND: self.rewound,
        }

    def refusal(self) -> str | None:
        """Return why a healthy service should not be stopped for this rollback, with a way past that."""
        keep = f"list it in {self.tree.layout.setting}.exclude"
        if self.tree.program in self._conflicts:
            return f"{subject(self.tree, [self.tree.program])}: the program was changed on this host; undo that"
        if self._conflicts:
            problem = "changed on this host, and differs between the two releases"
            return f"{subject(self.tree, self._conflicts)}: {problem}; undo that, or to keep yours {keep}"
        if self._maybe_new_code and self.tree.top == self.saved.top:
            problem = "may be code of the release that was installed by hand"
            return f"{subject(self.tree, self._maybe_new_code)}: {problem}; move it away, or if it is yours {keep}"
        return None

    def _visit(self, directory: str, *, is_on_disk: bool) -> None:
        tree = self.tree
        installed = tree.statuses(directory) if is_on_disk else {}
        for name in sorted({*installed, *self.saved.names.get(directory, ())}):
            path = directory + name
            status = installed.get(name)
            if tree.is_beehives(path):
                continue
            if database_of(path) in self._changed:
                self._restored.add(path)
            elif tree.full(path) in tree.layout.linked_settings and path in self.saved.entries:
                self._rewind_settings(path, status)
            elif tree.is_named(path) or f"{tree.top}/{path}" in tree.disk.excluded:
                self._leave_named(path, is_on_disk=status is not None)
            elif name in (CACHE, TEMPORARY):
                if name == TEMPORARY or self._may_hold_release(directory[:-1]):
                    self._whole.add(path)
                    self.expendable.add(path)
            elif stat.S_ISDIR(status.st_mode) if status else self.saved.content(path) == DIRECTORY:
                self._visit_directory(path, is_on_disk=status is not None)
            else:
                self._visit_file(path, status, installed)
            self._note_permissions(path, status)

    def _note_permissions(self, path: str, status: os.stat_result | None) -> None:
        entry = self.saved.entries.get(path)
        if not (entry and status) or entry.link or path not in self._restored or self._edits is Edits.UNDO:
            return
        differs = (status.st_mode, status.st_uid, status.st_gid) != (entry.mode, entry.user, entry.group)
        differs = differs or has_other_rights(self.tree.at(path), entry.attributes)
        if differs and stat.S_IFMT(status.st_mode) == stat.S_IFMT(entry.mode):
            self._permissions_lost.append(path)

    def _rewind_settings(self, path: str, status: os.stat_result | None) -> None:
        tree = self.tree
        if status is None:
            return
        if tree.is_excluded(path) or (self._keeps_data and is_database(tree.at(database_of(path) or path))):
            self.staying.append(path)
        elif stat.S_ISDIR(status.st_mode):
            for name, inner_status in tree.statuses(path).items():
                self._rewind_settings(f"{path}/{name}", inner_status)
        elif content_of(tree.at(path), status) != self.saved.content(path):
            self.rewound.append(path)

    def _leave_named(self, path: str, *, is_on_disk: bool) -> None:
        if is_on_disk:
            self.staying.append(path)
        if self.tree.is_linked:  # What has been deleted since must not return with the old directory.
            saved = (inner for inner in self.saved.entries if f"{inner}/".startswith(f"{path}/"))
            self.missing += [inner for inner in saved if not os.path.lexists(self.tree.at(inner))]

    def _is_recorded(self, path: str) -> bool:
        return path in self._outgoing.contents or path in self._returning.contents

    def _may_hold_release(self, directory: str) -> bool:
        if not (directory and self.knows_outgoing and self.saved.record):
            return True
        return self._is_recorded(directory) or self._dependencies.replaces_within(directory)

    def _is_of_dependency(self, path: str) -> bool:
        return self.saved.record is not None and self._dependencies.replaces(path)

    def _visit_directory(self, path: str, *, is_on_disk: bool) -> None:
        staying_before = len(self.staying)
        changed_before = len(self._changed)
        self._visit(f"{path}/", is_on_disk=is_on_disk)
        was_file = self.saved.content(path) not in (None, DIRECTORY)
        if self._is_recorded(path) or len(self._changed) > changed_before:
            self._restored.add(path)
            if was_file and len(self.staying) > staying_before:
                self._conflicts += self.staying[staying_before:]
                self.overwritten += self.staying[staying_before:]
                del self.staying[staying_before:]
                self._whole.add(path)
        elif is_on_disk:
            self.staying[staying_before:] = [path]
            self.missing += [path] if was_file else []
        else:
            self.missing_directories.append(path)

    def _visit_file(self, path: str, status: os.stat_result | None, siblings: Mapping[str, os.stat_result]) -> None:
        saved = self.saved.content(path)
        if status is None:
            is_restored = self._is_put_back(path)
            if is_restored and path in self._outgoing.contents:
                self._put_back.append(path)
        elif self.knows_outgoing and not (self._is_recorded(path) or self._is_of_dependency(path)):
            self._leave_unrecorded(path)
            return
        else:
            content = self._outgoing.read(path, self.tree.at(path), status)
            has_log = has_rows_in_log(path, siblings)
            if content == saved:
                if self._returning.has(path, content) and not has_log:
                    self._restored.add(path)  # Its owner or its mode may differ.
                else:
                    self.staying.append(path)
                return
            is_restored = self._is_replaced(path, content, has_log=has_log)
        if not is_restored:
            (self.staying if status else self.missing).append(path)
            return
        self._restored.add(path)
        self._changed.add(path)
        if saved == DIRECTORY:
            self._visit(f"{path}/", is_on_disk=False)
        elif saved and self._may_be_users(path, saved) and not (status and self._edits is Edits.UNDO):
            self._returned.append(path)

    def _leave_unrecorded(self, path: str) -> None:
        self.staying.append(path)
        if self._edits is Edits.UNDO and path not in self.saved.entries and self.tree.is_code(path):
            self._unknown.append(path)  # The failed version may have downloaded it.

    def _may_be_users(self, path: str, saved: str) -> bool:
        is_named_as_code = self.tree.only or path == self.tree.program
        return not is_named_as_code and (self._returning.is_found or not self._returning.has(path, saved))

    def _is_put_back(self, path: str) -> bool:
        """Decide on a file that only the backup has. A database that was in use is no release's."""
        if any(log in self.saved.entries for log in logs_of(path)):
            return False
        if self.saved.record:
            return path in self._returning.contents
        if self.tree.only or path == self.tree.program or path in self._outgoing.contents:
            return True
        return self.tree.is_code(path, str(self.saved.backup / self.saved.entries[path].copy))

    def _is_replaced(self, path: str, content: str, *, has_log: bool) -> bool:
        """Decide on a file that differs from the backup."""
        if not self.knows_outgoing:
            return self._is_replaced_without_record(path, content)
        is_released = self._outgoing.has(path, content)
        if is_bookkeeping(path):
            self.expendable.add(path)
        elif not is_released and self._is_of_dependency(path):
            self._differing[path] = self._dependencies.owner_of(path)
            self.overwritten.append(path)
        else:
            return self._is_replaced_by_record(path, content, has_log=has_log)
        return True

    def _is_replaced_by_record(self, path: str, content: str, *, has_log: bool) -> bool:
        """Decide on a file at a path of either release that differs from the backup."""
        tree = self.tree
        returning = self._returning.contents.get(path) if self.saved.record else self.saved.content(path)
        is_alike = self._outgoing.contents.get(path) == returning and path != tree.program
        is_written = has_log or content != self._outgoing.contents.get(path)
        if self._keeps_data and is_written and is_database(tree.at(database_of(path) or path)):
            self._edited.append(path)
            return False
        if self._outgoing.has(path, content) and not has_log:
            # The user has taken back an edit that the backup has. A file that it lacks was put back by the upgrade.
            if is_alike and self._edits is not Edits.UNDO and path in self.saved.entries:
                return False
            if self._outgoing.is_found:
                self.doubtful.append(path)
            else:
                self.expendable.add(path)
            return True
        if self._is_edit_kept(path, content, is_alike=is_alike):
            self._edited.append(path)
            return False
        self.overwritten.append(path)
        self._conflicts.append(path)
        return True

    def _is_edit_kept(self, path: str, content: str, *, is_alike: bool) -> bool:
        tree = self.tree
        if is_alike and is_database(tree.at(path)):
            return True
        if self._edits is Edits.UNDO:
            left = f"{self.saved.top}/{path}"
            return left in self.as_left and digest_of(tree.disk.at(left)) == content
        if self.saved.content(path) == DIRECTORY:
            differing = (inner for inner, _ in self._outgoing.contents.items() ^ self._returning.contents.items())
            hides_code = any(inner.startswith(f"{path}/") and tree.is_code(inner) for inner in differing)
            return content.startswith(LINK) and not hides_code
        if content.startswith(LINK) and tree.destination(path) is None:
            return True
        return is_alike and (self._edits is Edits.KEEP or not tree.is_code(path))

    def _is_replaced_without_record(self, path: str, content: str) -> bool:
        """Decide on a file that differs from the backup, if nothing says what the installed release has brought."""
        tree = self.tree
        if tree.only or path == tree.program:
            return True
        is_store = is_database(tree.at(database_of(path) or path))
        if is_store or (content.startswith(LINK) and tree.destination(path) is None):
            return False
        if path in self.saved.entries:
            if self.saved.record and path not in self._returning.contents:
                return False
        elif tree.is_code(path):
            self._maybe_new_code.append(path)
        else:
            self._unknown.append(path)
            return False
        self.doubtful.append(path)
        return True

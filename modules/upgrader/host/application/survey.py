"""Compares a tree with its record and with a staged release, and works out what an upgrade does. It changes nothing."""

import itertools
import os
import stat
from collections import defaultdict
from collections.abc import Iterator, Mapping
from pathlib import Path

from beehive.api.objects.remarks.codes import RemarkCode
from beehive.api.values.version import same
from beehive.errors import RejectedError
from modules.upgrader.host.application import records
from modules.upgrader.host.application.contents import (
    CACHE,
    CODE_SUFFIXES,
    DIRECTORY,
    LINK,
    looks_like_settings,
    stamp_of,
    status_of,
)
from modules.upgrader.host.application.dependencies import Dependencies
from modules.upgrader.host.application.environments import describes_host, is_bookkeeping, is_written_by_installer
from modules.upgrader.host.application.libraries import PNPM_STATE, find_packages
from modules.upgrader.host.application.permissions import Permissions, taken_over
from modules.upgrader.host.application.records import TreeRecord
from modules.upgrader.host.application.remarks import subject
from modules.upgrader.host.application.trees import Tree, trees_of
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.pathset.database import is_database, logs_of
from modules.upgrader.host.pathset.disk import Disk, ancestors, is_within
from modules.upgrader.host.program.tree import entries_below

MAX_WATCHED = 256
"""How many files `is_current` looks at while the service is down."""
_PUBLISH = "publish {installed} as its maker released it"
_KEEP = "list it in {setting}.exclude"
_BOTH_CHANGED = "changed on this host and in the release; put back the file of {installed}, or to keep yours " + _KEEP
_PROGRAM_EDITED = "the program was changed on this host; put back the file of {installed}"
_IN_THE_WAY = "no release brought it, but this one has that path; move it away, or " + _KEEP
_MAY_BE_OLD_CODE = f"may be code of the old release; {_PUBLISH}, or if it is yours {_KEEP}"
_MAY_BE_DATA = f"the release has this database too; {_PUBLISH}, or if it is yours {_KEEP}"
_NAMED_CODE = "code that a named directory or pattern keeps out; name only the data in {setting}, or this file itself"
_LINKED_CODE = "code that a symlink keeps out; put the directory in the symlink's place, or " + _KEEP
_HOLDS_NAMED = "holds paths that the target names, but is no directory in the release; move it, or " + _KEEP
_HOLDS_OWN = "holds files that no release brought, but is no directory in the release; move those, or " + _KEEP
_BEHIND_PNPM_LINK = "pnpm links the program to a place that changes with each version; install it with npm instead"
_PLUG_AND_PLAY = "its dependencies are in yarn's cache, outside the release; build it with nodeLinker: node-modules"
_MOUNTED = "is a mount point among the files that the release replaces; move it, or " + _KEEP


class Survey:
    """What an upgrade does in one tree. Raises RejectedError with a way past the refusal, or OSError.

    `record` is that of the installed version. `former` is that of a release which was since overwritten by hand.
    """

    def __init__(
        self, tree: Tree, installed: str, version: str, record: TreeRecord | None, former: TreeRecord | None
    ) -> None:
        self.tree = tree
        self._installed = installed
        self._is_repair = same(installed, version)
        self.staged: Path = tree.staged(tree.layout.upgrade(version))
        self.new, self.launchers = tree.release(tree.layout.upgrade(version))
        self._old = record if record and not record.is_found else TreeRecord(is_found=True)
        self.new = self._old.share_strings(self.new)
        self._former = former if former and not former.is_found else TreeRecord()
        self._packages = [] if tree.only else find_packages(self.staged, self.new)
        self.found = self._old
        """The record of the installed version, with each outgoing entry as it is on this host."""
        self.run()

    def run(self) -> None:
        """Look at the tree as it is now."""
        self._last = self.found
        self.found = TreeRecord(dict(self._old.contents), is_found=self._old.is_found and not self.tree.only)
        self.replaced: list[str] = []
        """The entries that are replaced as a whole, added or removed."""
        self.carried: list[str] = []
        """The user's entries within those. They move into the new ones."""
        self.staying: list[str] = []
        """The user's other entries."""
        self.overwritten: list[str] = []
        """The outgoing files that may hold something of the user's, and of which a copy must be kept."""
        self.edited: list[str] = []
        """The release's files that the user has edited, and that stay."""
        self.withheld: set[str] = set()
        """The release's entries that are not installed, because the user has deleted or excluded them."""
        self._put_back: list[str] = []
        self._still_deleted: set[str] = set()
        self._dependencies = Dependencies(self.tree, self.new, self._old.contents, self._packages)
        self._differing: dict[str, str] = {}
        """The files of dependencies that are not as recorded, each with its package."""
        self._of_host: list[str] = []
        """The files of a virtual environment that stay, because the release's have the paths of another machine."""
        self.directories: dict[str, int] = {}
        """The replaced directories, with their stamps."""
        self.permissions: dict[str, Permissions] = {}
        """What the release's files take over from the installed ones, unless any new file gets the same."""
        self._permissions_lost: list[str] = []
        self._top = status_of(self.tree.at())
        self._absent: list[str] = []
        self._listed: list[tuple[str, list[str]]] = []
        self._own: list[str] = []
        self._kept_out: list[str] = []
        self._never_installed: list[str] = []
        self._covering: dict[str, str] = {}
        """The user's entries that keep a release's out, each with the refusal if that concerns code."""
        self._problems = defaultdict[str, list[str]](list)
        self._refuse_layouts()
        self._visit("")
        self._find_deleted()
        self._find_kept_out()
        self._refuse()
        # A service is more likely to write any other file than its code.
        outgoing = sorted(self.found.stamps, key=lambda path: path.endswith(CODE_SUFFIXES))
        self._watched = outgoing[:MAX_WATCHED]

    def findings(self) -> dict[RemarkCode, list[str]]:
        """Return the paths that the result must name, by the code of their remark."""
        is_found = self._old.is_found
        edited_code = set(filter(self.tree.is_code, self.edited))
        overwritten = [path for path in self.overwritten if path not in self._differing]
        return {
            RemarkCode.FOUND_KEPT if is_found else RemarkCode.KEPT_IN_DIRECTORY: self._own,
            RemarkCode.EDITS_KEPT: sorted({*self.edited, *self._still_deleted} - edited_code),
            RemarkCode.KEPT_OUT: [*self._kept_out, *edited_code],
            RemarkCode.PUT_BACK: self._put_back,
            RemarkCode.PERMISSIONS_LOST: self._permissions_lost,
            RemarkCode.FOUND_REPLACED if is_found else RemarkCode.EDITS_REPLACED: overwritten,
            RemarkCode.DEPENDENCIES_REPLACED: list(self._differing.values()),
            RemarkCode.DEPENDENCIES_KEPT: self._dependencies.standing_in(),
        }

    def next_record(self) -> TreeRecord:
        """Return the tree's record after the upgrade. A file that is kept out still has the old release's entry."""
        contents = dict(self.new)
        contents.update({path: self._old.contents[path] for path in self._kept_out if path in self._old.contents})
        for path in self._never_installed:  # Otherwise the next upgrade would take it for deleted.
            del contents[path]
        return TreeRecord(contents, kept=[*self.edited, *sorted(self._still_deleted), *self._covering, *self._of_host])

    def shared_directories(self) -> list[str]:
        """Return the installed directories that the release has too, with the top."""
        installed = (*(path[:-1] for path, _ in self._listed), *self.directories)
        return [path for path in installed if not path or self.new.get(path) == DIRECTORY]

    def may_have_edits(self) -> bool:
        """Return whether a release's file was edited, or one that the service is likely to write has changed since."""
        return bool(self.edited) or not all(self._has_stamp(path, self.found.stamps[path]) for path in self._watched)

    def _has_stamp(self, path: str, stamp: int) -> bool:
        status = status_of(self.tree.at(path))
        return bool(stamp and status and stamp_of(status) == stamp)

    def is_current(self, *, quickly: bool) -> bool:
        """Return whether nothing that goes has changed since. `quickly` leaves out most files of a large tree."""
        files = ((path, self.found.stamps[path]) for path in (self._watched if quickly else self.found.stamps))
        for path, stamp in itertools.chain(self.directories.items(), files):
            if not self._has_stamp(path, stamp):
                return False
        if self.tree.is_linked and any(sorted(os.listdir(self.tree.at(path))) != names for path, names in self._listed):
            return False
        return not any(os.path.lexists(self.tree.at(path)) for path in self._absent)

    # ---- Directories ------------------------------------------------------------------------------------------------

    def _visit(self, directory: str) -> None:
        """Decide on each entry of a directory that stays, because it holds the program or a named path.

        `directory` is empty for the top, and otherwise ends in a slash.
        """
        tree = self.tree
        installed = tree.statuses(directory)
        self._listed.append((directory, list(installed)))
        is_in_release = not directory or self.new.get(directory[:-1]) == DIRECTORY
        coming = [tree.only] if tree.only else os.listdir(self.staged / directory) if is_in_release else []
        for name in sorted({*installed, *coming}):
            path = directory + name
            status = installed.get(name)
            if tree.is_beehives(path):
                continue
            if path == tree.program:  # It is replaced like that of any other target.
                if status:
                    self._is_file_replaced(path, status, installed)
                    self.found.stamps.pop(path, None)
            elif status is None:
                self.replaced.append(path)  # For a named path, this is the release's default.
                self._absent.append(path)
            else:
                self._visit_entry(path, status, installed)

    def _visit_entry(self, path: str, status: os.stat_result, siblings: Mapping[str, os.stat_result]) -> None:
        tree = self.tree
        if tree.is_named(path):
            self._covering[path] = _NAMED_CODE
            self.staying.append(path)
        elif tree.holds_named(path) and stat.S_ISDIR(status.st_mode):
            if self.new.get(path, DIRECTORY) != DIRECTORY:
                self._problems[_HOLDS_NAMED].append(path)
            if path in self.new:
                self.found.contents[path] = DIRECTORY
            self._visit(f"{path}/")
        elif tree.holds_named(path) and os.path.isdir(tree.at(path)) and not self.new.get(path, "").startswith(LINK):
            self._covering[path] = _LINKED_CODE
            self.staying.append(path)
        elif self._is_replaced(path, status, siblings):
            self.replaced.append(path)
        else:
            self.staying.append(path)

    def _is_replaced(self, path: str, status: os.stat_result, siblings: Mapping[str, os.stat_result]) -> bool:
        """Return whether an installed entry goes, and note what of the user's is within it."""
        if path not in self.new and self._dependencies.is_left_to_user(path):
            self._own.append(self._dependencies.owner_of(path))
            return False
        if not stat.S_ISDIR(status.st_mode):
            return self._is_file_replaced(path, status, siblings)
        if path.rpartition("/")[2] == CACHE:
            return True
        is_of_release = path in self.new or self._old.has(path, DIRECTORY) or self._former.has(path, DIRECTORY)
        if not (is_of_release or self._dependencies.replaces_within(path)):
            return self._keep_own(path, status)
        self.found.contents[path] = DIRECTORY
        self.directories[path] = stamp_of(status)
        carried_before = len(self.carried)
        entries = self.tree.statuses(path)
        for name, inner_status in entries.items():
            inner = f"{path}/{name}"
            if not self._is_replaced(inner, inner_status, entries):
                self.carried.append(inner)
        if self.new.get(path, DIRECTORY) != DIRECTORY and len(self.carried) > carried_before:
            self._problems[_HOLDS_OWN].append(path)
        return True

    # ---- Files ------------------------------------------------------------------------------------------------------

    def _is_file_replaced(self, path: str, status: os.stat_result, siblings: Mapping[str, os.stat_result]) -> bool:
        old = self._old
        is_of_release = path in self.new or path in old.contents or is_written_by_installer(path, old.contents)
        if not (is_of_release or path in self._former.contents or self._dependencies.replaces(path)):
            return self._keep_own(path, status)
        stamp = stamp_of(status)
        content = self._last.read(path, self.tree.at(path), status)
        if has_rows_in_log(path, siblings) or not self._is_known(path, content):
            if self._dependencies.replaces(path):
                self._differing[path] = self._dependencies.owner_of(path)
                self.overwritten.append(path)
            elif not is_of_release:
                return self._keep_own(path, status)
            elif describes_host(path, self.new, self.tree.at()):
                self._of_host.append(path)
                self.found.kept.append(path)
                return False
            elif not self._may_overwrite(path, content):
                return False
        if old.contents.get(path) == DIRECTORY:
            for inner in [inner for inner in self.found.contents if inner.startswith(f"{path}/")]:
                del self.found.contents[inner]
        if self.found.contents.get(path) != content:
            self.found.contents[path] = content
        self.found.stamps[path] = stamp
        self._note_permissions(path, status)
        return True

    def _note_permissions(self, path: str, status: os.stat_result) -> None:
        tree = self.tree
        if tree.only or (path == tree.program and not tree.is_linked):  # These are copied like the installed file.
            return
        new = status_of(f"{self.staged}/{path}") if path in self.new else None
        if not (self._top and new and stat.S_ISREG(new.st_mode) and stat.S_ISREG(status.st_mode)):
            return
        wanted, is_complete = taken_over(tree.at(path), status, new.st_mode)
        usual = Permissions((self._top.st_uid, self._top.st_gid, stat.S_IMODE(new.st_mode)))
        if wanted and (wanted != usual or not new.st_mode & stat.S_IROTH):
            self.permissions[path] = wanted
        if not is_complete:
            self._permissions_lost.append(path)

    def _is_known(self, path: str, content: str) -> bool:
        """Return whether a file holds nothing of the user's."""
        is_released = self._old.has(path, content) or self._former.has(path, content) or content == self.new.get(path)
        return is_released or is_bookkeeping(path) or self._is_link_of_release(path, content)

    def _is_link_of_release(self, path: str, content: str) -> bool:
        """Return whether the entry gives the release's file once symlinks are followed, on the host and in the record.

        An image shortens a chain of symlinks, and a host may have copies in their place.
        """
        end = path
        seen = set()
        while (recorded := self._old.contents.get(end, "")).startswith(LINK) and end not in seen:
            seen.add(end)
            end = os.path.normpath(os.path.join(os.path.dirname(end), recorded.removeprefix(LINK)))
        if not content.startswith(LINK):
            return content == recorded
        destination = self.tree.destination(path) or ""
        return bool(recorded) and (destination == end if seen else self._old.has(destination, recorded))

    def _may_overwrite(self, path: str, content: str) -> bool:
        """Decide on a file at a release's path that has the content of no known release."""
        tree = self.tree
        old = self._old.contents.get(path)
        is_program = path == tree.program
        if content.startswith(LINK) and not is_program and (old == DIRECTORY or tree.destination(path) is None):
            self._covering[path] = _LINKED_CODE
            return False
        if self._old.is_found:
            if tree.only or (is_program and not self._may_be_edited(path)):  # The target says whose these are.
                return True
            if self._holds_settings(path):
                self.edited.append(path)
                return False
            problem = _MAY_BE_DATA if is_database(tree.at(path)) else None
        elif self._is_repair and (is_program or tree.is_code(path)):
            problem = None
        elif old and old != DIRECTORY and old == self.new.get(path) and not is_program:
            self.edited.append(path)
            return False
        else:
            problem = self._conflict(path)
        (self._problems[problem] if problem else self.overwritten).append(path)
        return True

    def _holds_settings(self, path: str) -> bool:
        return path != self.tree.program and looks_like_settings(path) and not self.tree.is_code(path)

    def _may_be_edited(self, program: str) -> bool:
        """Return whether the program is a script. Nobody keeps settings in a binary."""
        with open(os.open(self.tree.at(program), os.O_RDONLY | os.O_NONBLOCK), "rb") as file:
            return b"\0" not in file.read(1024)

    def _conflict(self, path: str) -> str | None:
        if is_written_by_installer(path, self._old.contents):
            return None
        if path == self.tree.program:
            return _PROGRAM_EDITED
        return _BOTH_CHANGED if path in self._old.contents else _IN_THE_WAY

    def _keep_own(self, path: str, status: os.stat_result) -> bool:
        """Note an entry that no known release has brought, and return False. Without a record, it may be old code."""
        self._own.append(path)
        if self._old.is_found and any(map(self._is_own_code, self._files_at(path, status))):
            self._problems[_MAY_BE_OLD_CODE].append(path)
        return False

    def _files_at(self, path: str, status: os.stat_result) -> Iterator[str]:
        if not stat.S_ISDIR(status.st_mode):
            return iter((path,))
        entries = entries_below(self.tree.at(path), CACHE, f"{path}/")
        return (inner for inner, entry in entries if not entry.is_dir(follow_symlinks=False))

    def _is_own_code(self, path: str) -> bool:
        return self.tree.is_code(path) and self.tree.destination(path) is not None

    # ---- What the host lacks ----------------------------------------------------------------------------------------

    def _find_deleted(self) -> None:
        """Decide on the entries of both releases that are not installed."""
        dependencies = self._dependencies
        unseen = {path for path in itertools.chain(self.new, self._old.contents) if path not in self.found.stamps}
        absent = {path for path in unseen if status_of(self.tree.at(path)) is None}
        self.withheld = {path for path in absent if path in self.new and self._stays_away(path)}
        deleted = set()
        for path in unseen & self._old.contents.keys():
            if dependencies.is_left_to_user(path) or (path in absent and dependencies.may_be_absent(path)):
                self.found.contents.pop(path, None)
            elif path in absent and not self._old.has(path, ""):  # A hook may delete it.
                deleted.add(path)
        self.found.kept += sorted({_outermost(path, deleted) for path in deleted})
        for path in absent & self.new.keys():
            self._note_absent(path, deleted)
        self._keep_deletions(absent)

    def _keep_deletions(self, absent: set[str]) -> None:
        """Leave out what the user has deleted, as dpkg does for a conffile. A repair of the version puts it back."""
        tree = self.tree
        if self._is_repair or tree.only:
            return
        needed = {
            path for path in self._put_back if path == tree.program or tree.holds_named(path) or tree.is_named(path)
        }
        self._still_deleted = set(self._put_back) - needed
        self._put_back = sorted(needed)
        self.withheld |= {path for path in absent & self.new.keys() if is_within(path, self._still_deleted)}

    def _stays_away(self, path: str) -> bool:
        """Return whether an absent entry is excluded. A pattern or a directory covers only what has been deleted."""
        tree = self.tree
        if path in self._old.contents:
            return any(map(tree.is_excluded, (path, *ancestors(path))))
        return tree.is_excluded(path) and (self._old.is_found or tree.is_named_itself(path))

    def _note_absent(self, path: str, deleted: set[str]) -> None:
        if is_within(path, self.withheld):
            return
        if is_within(path, self._covering):
            if path not in self._old.contents and not self.tree.is_linked:
                self._never_installed.append(path)
        elif self._old.contents.get(path, DIRECTORY) != DIRECTORY and not is_bookkeeping(path):
            if path in deleted:
                self._put_back.append(_outermost(path, deleted))
            elif self._dependencies.replaces(path) and not self._old.has(path, ""):
                self._differing[path] = self._dependencies.owner_of(path)

    # ---- What the user's entries keep out ---------------------------------------------------------------------------

    def _find_kept_out(self) -> None:
        """Note each file that the release would add, change or remove at or below a named path or a user's symlink."""
        tree = self.tree
        prefixes = tuple(f"{path}/" for path in self._covering)
        both = itertools.chain(self.new, self._old.contents) if prefixes else ()
        for path in sorted({path for path in both if f"{path}/".startswith(prefixes)}):
            new = self.new.get(path)
            old = self._old.contents.get(path)
            if (new or old) == DIRECTORY or is_within(path, self.withheld):
                continue
            status = status_of(tree.at(path))
            content = self._old.read(path, tree.at(path), status) if status else None
            if content == new or (new is None and content != old):
                continue
            self._kept_out.append(path)
            cover = next(prefix[:-1] for prefix in prefixes if f"{path}/".startswith(prefix))
            is_users = tree.is_named_itself(path) or self._covering.get(path) == _LINKED_CODE
            if new != old and not is_users and tree.is_code(path, f"{self.staged}/{path}" if new else ""):
                self._problems[self._covering[cover]].append(path)

    def _refuse_layouts(self) -> None:
        """Refuse the layouts of installers in which a package cannot be replaced whole."""
        tree = self.tree
        for library in ancestors(tree.program):
            if any(os.path.isfile(f"{top}/{library}/{PNPM_STATE}") for top in (tree.at(), self.staged)):
                raise RejectedError(f"{subject(tree, [tree.program])}: {_BEHIND_PNPM_LINK}")
        if ".pnp.cjs" in self.new and ".yarn/cache" not in self.new:
            raise RejectedError(f"{subject(tree, ['.pnp.cjs'])}: {_PLUG_AND_PLAY}")

    def _refuse(self) -> None:
        tree = self.tree
        replaced = set(self.replaced)
        for mount in sorted(tree.disk.mounts):
            if mount.startswith(f"{tree.top}/") and is_within(path := mount[len(tree.top) + 1 :], replaced):
                self._problems[_MOUNTED].append(path)
        for problem, paths in self._problems.items():
            advice = problem.format(installed=self._installed, setting=tree.layout.setting)
            raise RejectedError(f"{subject(tree, paths)}: {advice}")


def _outermost(path: str, paths: set[str]) -> str:
    """Return the highest directory above a path that is among `paths`, or else the path itself."""
    return min(paths.intersection(ancestors(path)), key=len, default=path)


def has_rows_in_log(path: str, siblings: Mapping[str, os.stat_result]) -> bool:
    """Return whether a file is a database that has been written to, although its own bytes may be unchanged."""
    write_ahead, _, journal = logs_of(path.rpartition("/")[2])
    return any(log in siblings and siblings[log].st_size for log in (write_ahead, journal))


def survey_all(layout: Layout, disk: Disk, installed: str, version: str) -> list[Survey]:
    """Survey each of the target's trees for which `version` is staged."""
    trees = [tree for tree in trees_of(layout, disk) if tree.staged(layout.upgrade(version)).exists()]
    if not trees:
        return []
    record = records.of_version(layout, installed)
    former = None if record and record.digest else records.load(layout.releases / records.INSTALLED)
    return [
        Survey(tree, installed, version, records.of_tree(record, tree), former.trees.get(tree.key) if former else None)
        for tree in trees
    ]

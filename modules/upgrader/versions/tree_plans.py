"""Applies the rules of `host/application/rollback.py` to the trees of one backup."""

import stat
from pathlib import Path
from typing import NamedTuple

from beehive.api.objects.remarks.codes import Remark
from beehive.api.values.version import same
from modules.upgrader.earlier.unrecorded_trees import outgoing_record, returning_record
from modules.upgrader.host.application import records
from modules.upgrader.host.application.remarks import describe
from modules.upgrader.host.application.rollback import Edits, SavedTree, TreeRollback
from modules.upgrader.host.application.trees import Tree, places_of
from modules.upgrader.host.backups import covered
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.pathset.disk import Disk
from modules.upgrader.host.pathset.model import Listing, entries_of


class Outgoing(NamedTuple):
    """What a rollback removes."""

    version: str
    edits: Edits
    linked: str = ""
    """The directory to which `link` led before the rollback began. If empty, it still leads there."""
    is_unswapped: bool = False
    """Whether an upgrade has failed before it changed a directory, so that there is nothing to restore in one."""
    keeps_data: bool = False


def _record_of(layout: Layout, outgoing: Outgoing, backup: Path) -> records.ReleaseRecord | None:
    """Return the outgoing record. After an incomplete rollback, it also has what the failed release has added."""
    record = records.of_version(layout, outgoing.version)
    if record and same(outgoing.version, backup.name) and (last := records.load(layout.releases / records.INSTALLED)):
        for key in record.trees.keys() & last.trees.keys():
            if not last.trees[key].is_found:
                record.trees[key].contents = last.trees[key].contents | record.trees[key].contents
    return record


class TreePlans:
    """What a restore of the saved set in `directory` does in the target's trees. Raises RejectedError or OSError."""

    def __init__(self, layout: Layout, disk: Disk, directory: Path, listing: Listing, outgoing: Outgoing) -> None:
        self.plans: list[TreeRollback] = []
        self._untouched: list[str] = []
        places = places_of(layout)
        record = _record_of(layout, outgoing, directory) if places else None
        for place in places:
            top = self._saved_top(layout, disk, listing, place)
            if top is None:
                continue
            tree = Tree(layout, disk, place, outgoing.linked if place == layout.link else "")
            is_link_broken = tree.top == layout.origin(place) or disk.type_of(tree.top) != stat.S_IFDIR
            if tree.is_linked and is_link_broken:  # There is nothing to carry back.
                continue
            if outgoing.is_unswapped and not tree.only:
                self._untouched.append(f"{top}/")
                continue
            saved = SavedTree(tree, tree.top if tree.only else top, directory, entries_of(directory, listing))
            # A companion's directory that has gone as a whole returns as a whole.
            if not (tree.only and tree.only in saved.entries and saved.entries[tree.only].is_directory):
                of_tree = records.of_tree(record, tree)
                if saved.record is None and (returning := returning_record(tree, saved)):
                    saved.record = returning
                    of_tree = of_tree or outgoing_record(tree, saved, outgoing.version)
                self.plans.append(TreeRollback(tree, saved, of_tree, outgoing.edits, keeps_data=outgoing.keeps_data))
        self.linked = next((plan for plan in self.plans if plan.tree.is_linked), None)

    @staticmethod
    def _saved_top(layout: Layout, disk: Disk, listing: Listing, place: Path) -> str | None:
        """Return where the backup has a tree, or None if it lacks it or if a symlink now leads somewhere else."""
        try:
            if disk.untrusted_link(layout.origin(place)):
                return None
            chain = disk.chain(layout.origin(place), set())
        except OSError:  # It may be a loop.
            return None
        for scope in listing.scopes:
            if place == layout.link:
                if scope.role == covered.PROGRAM and chain[0] in scope.paths[1:]:
                    return scope.paths[0]
            elif chain[-1] in scope.paths:
                return chain[-1]
        return None

    def restores(self, path: str) -> bool:
        """Return False for a path in a tree that is the user's. Otherwise a directory that `link` has left returns."""
        for plan in self.plans:
            tree = plan.tree
            if path in plan.as_left:
                return False
            if tree.top == plan.saved.top and path.startswith(f"{tree.top}/"):
                inner = path[len(tree.top) + 1 :]
                if tree.only in ("", inner):
                    return plan.restores(inner)
        return not path.startswith(tuple(self._untouched))

    def expendable(self) -> set[str]:
        """Return the outgoing paths of which no copy is needed."""
        return {f"{plan.tree.top}/{path}" for plan in self.plans for path in plan.expendable}

    def remarks(self, version: str) -> list[Remark]:
        """Return the remarks on the user's files. `version` is that of the backup."""
        return describe(((plan.tree, plan.findings()) for plan in self.plans), version)

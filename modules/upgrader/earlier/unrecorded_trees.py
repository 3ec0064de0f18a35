"""Works out the records of a companion or a `link` that a release up to 0.6.0 has upgraded.

Those releases kept no record of these trees, but they replaced them whole. The attempt's own record says that they did.
"""

from pathlib import Path

from beehive.api.values.version import same
from modules.upgrader.attempt.phases import Phase
from modules.upgrader.attempt.record import Record, all_records
from modules.upgrader.host.application.contents import CACHE, UNKNOWN, content_of, status_of
from modules.upgrader.host.application.records import TreeRecord
from modules.upgrader.host.application.rollback import SavedTree
from modules.upgrader.host.application.trees import Tree
from modules.upgrader.host.pathset.database import database_of, is_database
from modules.upgrader.host.program.tree import digest_of_all, digest_of_tree, entries_below
from modules.upgrader.versions.providers import is_builtin
from modules.upgrader.versions.section import VersionSection


def returning_record(tree: Tree, saved: SavedTree) -> TreeRecord | None:
    """Return a record of all that the backup has, if an upgrade has removed all of that."""
    if not any(same(record.plan.from_version, saved.backup.name) for record in _upgrades(tree).values()):
        return None
    return TreeRecord({path: saved.content(path) or UNKNOWN for path in saved.entries if CACHE not in path.split("/")})


def outgoing_record(tree: Tree, saved: SavedTree, version: str) -> TreeRecord | None:
    """Return a record of what the upgrade to `version` has installed, or None if no upgrade has.

    If the tree has changed since, only the times tell the user's additions apart, so a rollback keeps copies.
    """
    upgrades = [(key, record) for key, record in _upgrades(tree).items() if same(record.plan.to_version, version)]
    if not upgrades:
        return None
    key, upgrade = upgrades[-1]
    record = TreeRecord(is_found=not _is_unchanged(tree, upgrade))
    ended = upgrade.ended or tree.layout.record(key).stat().st_mtime
    for path, entry in entries_below(tree.at(), CACHE):
        status = status_of(entry.path)
        before = saved.content(path)
        if record.is_found and is_database(database_of(entry.path) or entry.path):
            if before:  # It then counts as an edit of a file that both releases have alike, and stays.
                record.contents[path] = before
        elif status and (before or not record.is_found or status.st_mtime <= ended):
            record.contents[path] = content_of(entry.path, status)
    return record


def _upgrades(tree: Tree) -> dict[str, Record]:
    """Return the successful upgrades that have replaced such a tree, oldest first."""
    if tree.only or not (tree.key or tree.is_linked):
        return {}
    done = ((key, record) for key, record in all_records(tree.layout).items() if record.phase is Phase.DONE)
    return {
        key: record
        for key, record in done
        if is_builtin(record.plan) and (tree.is_linked or record.section(VersionSection).companions)
    }


def _is_unchanged(tree: Tree, upgrade: Record) -> bool:
    if tree.is_linked:
        return digest_of_tree(Path(tree.at()), CACHE) == upgrade.plan.new_digest
    disk = tree.disk
    companions = (Path(disk.at(disk.real(tree.layout.origin(path)))) for path in tree.layout.companions)
    return digest_of_all(companions) == upgrade.section(VersionSection).companions[-1]

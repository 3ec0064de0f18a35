"""Puts back the values that a new version of EdgeCore drops when it rewrites its file at its first start.

It omits `false`, 0 and empty values. That process still uses them, but the next one would use their defaults.
"""

from beehive.files import MAX_LARGE_BYTES, read_bytes
from modules.upgrader.attempt.executor import Attempt
from modules.upgrader.earlier.backups import copy_of
from modules.upgrader.host.backups.backup import read_manifest
from modules.upgrader.host.names import keadm_log
from modules.upgrader.kinds.configuration import document, edgecore, schema, tree
from modules.upgrader.kinds.configuration.location import install, read
from modules.upgrader.kinds.configuration.plan import Location
from modules.upgrader.kinds.configuration.planning import save_copy


def put_back(attempt: Attempt) -> None:
    """Compare EdgeCore's file with the upgrade's backup, and complete it. Raises RejectedError or OSError."""
    host = attempt.host
    path = host.layout.config
    backup = read_manifest(host.layout.backup(attempt.record.plan.backup))
    saved = copy_of(host.layout, backup, path) if backup and path and path.is_file() else None
    if saved is None:
        return
    location = Location(path=str(path))
    content = read(location)
    try:
        before = tree.load(read_bytes(saved, limit=MAX_LARGE_BYTES))
        wanted = after = tree.load(content)
    except tree.UnusableError:  # EdgeCore has not read the one, or has not written the other.
        return
    if before.get("edgecoreVersion") == after.get("edgecoreVersion"):
        return
    for written, value in tree.leaves(before):
        keys = schema.exact_case(schema.EDGECORE, written)
        if value in (0, "", []) and tree.get(edgecore.defaults(), keys) and tree.entry(after, keys) is None:
            keadm_log.info("putting back %s, which EdgeCore has dropped from its file", schema.show(keys))
            wanted = tree.put(wanted, keys, value)
    if wanted is not after:
        install(host.files, save_copy(host, attempt.key, "completed", document.rewrite(content, wanted)), location)

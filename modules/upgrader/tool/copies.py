"""Manages the database copy that an attempt takes while the service is stopped.

A copy that could not be restored is kept, and the next rollback to that version uses it, because a newer backup may
contain data left by the failed version. The copy is deleted once a later attempt has reached another version and then
completed or rolled back successfully.
"""

import contextlib
from pathlib import Path

from msgspec.structs import replace

from beehive.api.version import same
from beehive.environment import rfc3339
from modules.upgrader.host.files import Files, digest_of
from modules.upgrader.host.layout import Layout
from modules.upgrader.tool.manual_rollback import came_back
from modules.upgrader.tool.phases import Phase
from modules.upgrader.tool.record import Order, Record, all_records


def take_over(files: Files, layout: Layout, key: str, record: Record) -> Record:
    """Adopt for a requested rollback the copy that an earlier attempt failed to restore, and return the new record.

    Idempotent. Raises OSError.
    """
    if record.order.event != "Rollback" or came_back(record.order):
        return record
    own = layout.saved_database(key)
    found = left_for(layout, record.order.to_version, own)
    if found is None:
        return record
    place, before = found
    files.rename(place, own)
    files.sync(layout.records)
    return replace(record, saved_database=before.saved_database, data_since=before.began)


def left_for(layout: Layout, version: str, *others: Path) -> tuple[Path, Record] | None:
    """Return the newest unrestored copy of this version's database and the record of the attempt that took it.

    Such a copy takes precedence over the backup. `others` are paths to which it may already have been moved.
    """
    for key, before in reversed(all_records(layout).items()):
        if before.verdict and before.saved_database and same(_version(before.order), version):
            for place in (*others, layout.saved_database(key)):
                if digest_of(place) == before.saved_database:
                    return place, before
    return None


def whose(since: float) -> str:
    """Describe the data that a rollback restores from an earlier attempt's copy instead of from the backup."""
    return f"not the backup's, but those of {rfc3339(since)}, which a failed rollback had left"


def clean_up(files: Files, layout: Layout, key: str, ended: Record, *, given_back: bool) -> None:
    """Delete obsolete database copies, keeping only the newest one that may still be needed.

    `given_back` means that this attempt's copy was restored and only the start of the service failed.
    """
    failed = came_back(ended.order) or (ended.phase is Phase.ROLLBACK_FAILED and not given_back)
    own = layout.saved_database(key)
    old = [] if failed else [own]
    got_there = bool(ended.saved_database) and not ended.at_rest  # Another version has accessed the data.
    if own.exists() if failed else ended.phase is Phase.DONE or ended.order.event == "Rollback" or got_there:
        others = all_records(layout).items()
        old += [layout.saved_database(one) for one, record in others if record.verdict and record.number < ended.number]
    for copy in old:
        if copy.exists():
            with contextlib.suppress(OSError):
                files.discard(copy)


def _version(order: Order) -> str:
    """Return the version whose data the attempt's copy contains."""
    return order.from_version if order.event == "Upgrade" else order.to_version

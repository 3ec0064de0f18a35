"""The copy of the data that an attempt makes while the service stands still. One that could not be given back is kept.

The next rollback to that version takes it over: a backup made since may hold what the failed version left. Once a later
attempt has got to another version, and ended or come back as it was meant to, the copy is old, and goes.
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
    """The record of a rollback that was asked for, with what an attempt before it could not give back as its own copy.

    It may be done again. Raises OSError.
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
    """The newest copy of this version's data that outranks its backup, and the attempt that made it. It may lie in one
    of the `others` already."""
    for key, before in reversed(all_records(layout).items()):
        if before.verdict and before.saved_database and same(_version(before.order), version):
            for place in (*others, layout.saved_database(key)):
                if digest_of(place) == before.saved_database:
                    return place, before
    return None


def whose(since: float) -> str:
    """Which data a rollback gives back, where they are a copy's."""
    return f"not the backup's, but those of {rfc3339(since)}, which a failed rollback had left"


def clean_up(files: Files, layout: Layout, key: str, ended: Record, *, given_back: bool) -> None:
    """Of all copies no more than the newest that somebody may still want is left. `given_back`: it is in its place, and
    only the start failed."""
    failed = came_back(ended.order) or (ended.phase is Phase.ROLLBACK_FAILED and not given_back)
    own = layout.saved_database(key)
    old = [] if failed else [own]
    got_there = bool(ended.saved_database) and not ended.at_rest  # to another version, which has been at the data
    if own.exists() if failed else ended.phase is Phase.DONE or ended.order.event == "Rollback" or got_there:
        others = all_records(layout).items()
        old += [layout.saved_database(one) for one, record in others if record.verdict and record.number < ended.number]
    for copy in old:
        if copy.exists():
            with contextlib.suppress(OSError):
                files.discard(copy)


def _version(order: Order) -> str:
    """Whose data it holds."""
    return order.from_version if order.event == "Upgrade" else order.to_version

"""Old programs and backups that this host can do without: nobody else takes them away, and its disk is small."""

import contextlib
from collections.abc import Iterable, Sequence, Set
from pathlib import Path

from modules.upgrader.host.files import Files
from modules.upgrader.host.host import Host
from modules.upgrader.host.layout import MANIFEST, Layout
from modules.upgrader.host.names import checked_version
from modules.upgrader.host.sequence import age_of
from modules.upgrader.tool.record import Order, all_records, open_records

KEPT_VERSIONS = 2
"""Of extracted programs, and of backups."""


def outdated(newest_first: Sequence[str], needed: Set[str], keep: int = KEPT_VERSIONS) -> list[str]:
    """The versions to forget: all but those needed, and as many of the newest beside them as make up `keep`. Pure."""
    room = max(0, keep - sum(version in needed for version in newest_first))
    return [version for version in newest_first if version not in needed][room:]


def forget_outdated(host: Host, ended: Order) -> None:
    """Remove them; whoever calls this holds the host's lock, and `ended` is the attempt that has its verdict now.

    Never what an attempt without a verdict needs, and nothing that is not ours: only folders with a manifest.
    """
    needed = {ended.from_version, ended.to_version, ended.backup} | _needed(host)
    for place in (host.layout.upgrades, host.layout.backups):
        _forget(host.files, place, outdated(_newest_first(place), needed))
    host.program.forget_others(KEPT_VERSIONS, _programs_newest_first(host.layout))


def make_room(host: Host, installed: str, version: str) -> None:
    """Remove extracted programs before that of `version` comes: of upgrades that were called off no attempt ever ended.

    Whoever calls this holds the host's lock.
    """
    coming = checked_version(version)
    others = [other for other in _newest_first(host.layout.upgrades) if other != coming]
    needed = {coming, checked_version(installed)} | _needed(host)
    _forget(host.files, host.layout.upgrades, outdated([coming, *others], needed))


def sweep(host: Host, version: str) -> None:
    """Remove what was cut off before it was whole, but for the image of `version`: its download goes on from there.

    Whoever calls this holds the host's lock, and nothing is being fetched.
    """
    layout = host.layout
    for left in (*layout.upgrades.glob(".*.new"), *layout.backups.glob(".*.new"), *layout.downloads.glob("*")):
        if left != layout.download(version):
            with contextlib.suppress(OSError):  # the next check tries again
                (host.files.remove_tree if left.is_dir() else host.files.remove)(left)


def _needed(host: Host) -> set[str]:
    """Versions that attempts without a verdict need."""
    orders = [record.order for record in open_records(host.layout).values()]
    return {version for order in orders for version in (order.from_version, order.to_version, order.backup)}


def _forget(files: Files, place: Path, versions: Iterable[str]) -> None:
    for version in versions:
        with contextlib.suppress(OSError):  # the next attempt tries again
            _remove(files, place / version)


def _programs_newest_first(layout: Layout) -> list[str]:
    """Digests of what the attempts that are remembered brought or found, by their numbers: no clock is asked."""
    orders = [record.order for record in reversed(all_records(layout).values())]
    return [digest for order in orders for digest in (order.new_digest, order.old_digest) if digest]


def _newest_first(place: Path) -> list[str]:
    return [path.parent.name for path in sorted(_ours(place), key=age_of, reverse=True)]


def _ours(place: Path) -> Iterable[Path]:
    return (path for path in place.glob(f"[!.]*/{MANIFEST}") if not path.parent.is_symlink())


def _remove(files: Files, folder: Path) -> None:
    """Out of sight first: half a folder is never there, and the next check or boot sweeps what a cut leaves."""
    beside = folder.with_name(f".{folder.name}.new")
    files.remove_tree(beside)
    files.rename(folder, beside)
    files.sync(folder.parent)
    files.remove_tree(beside)

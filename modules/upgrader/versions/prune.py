"""Deletes old staged binaries and backups, which would otherwise fill an edge host's small disk."""

import contextlib
from collections.abc import Iterable, Sequence, Set
from pathlib import Path

from msgspec import Struct

from beehive.api.values.version import canonical
from beehive.errors import RejectedError
from modules.upgrader.attempt.record import Plan, all_records
from modules.upgrader.host.backups.rollback_points import last_known_good
from modules.upgrader.host.backups.sequence import sort_key
from modules.upgrader.host.backups.sharing import share_copies
from modules.upgrader.host.files import Files, read_json
from modules.upgrader.host.host import Host
from modules.upgrader.host.layout import KEADM, MANIFEST, Layout
from modules.upgrader.host.names import checked_version
from modules.upgrader.staging import further_images
from modules.upgrader.versions.provenance import find_installation, list_changes

KEPT_VERSIONS = 2
"""The number of staged versions to keep, and also the number of backups."""


def versions_to_delete(newest_first: Sequence[str], needed: Set[str], keep: int = KEPT_VERSIONS) -> list[str]:
    """Return the versions to delete. Needed versions are kept, plus the newest others up to `keep` in total."""
    budget = max(0, keep - sum(version in needed for version in newest_first))
    return [version for version in newest_first if version not in needed][budget:]


def prune_versions(host: Host, ended: Plan) -> None:
    """Delete old versions after the attempt `ended` has finished. The caller must hold the host lock.

    Versions that unfinished attempts need are kept, and so are the last backup that was seen healthy, the one
    that an undo restores, and directories without a Beehive manifest.
    """
    needed = {ended.from_version, ended.to_version, ended.backup} | _needed_versions(host)
    layout = host.layout
    good = last_known_good(host.layout)
    _remove_versions(host.files, layout.upgrades, versions_to_delete(list_versions(layout.upgrades), needed))
    needed_backups = needed | good | _way_back(layout)
    _remove_versions(host.files, layout.backups, versions_to_delete(list_versions(layout.backups), needed_backups))
    if layout.last_good.name not in good and layout.last_good.exists():
        _remove_versions(host.files, layout.backups, [layout.last_good.name])
    with contextlib.suppress(RejectedError, OSError):  # The backups are complete either way.
        share_copies(host.files, [layout.backups / version for version in list_versions(layout.backups)])
    further_images.prune(host, needed | set(list_versions(layout.backups)))
    host.program.prune_others(KEPT_VERSIONS, _programs_newest_first(host.layout))


def drop_installed(host: Host, version: str) -> None:
    """Delete the staged files of a version that has been installed.

    The manifest stays for the result's message, and the image's keadm as the base of a delta.
    """
    with contextlib.suppress(OSError):  # `prune_versions` removes the whole directory later.
        for path in sorted(host.layout.upgrade(version).iterdir()):
            if path.name in (MANIFEST, KEADM):
                continue
            if path.is_dir() and not path.is_symlink():
                host.files.remove_tree(path)
            else:
                host.files.remove(path)
            host.files.sync(path.parent)


def prune_staged(host: Host, installed: str, version: str) -> None:
    """Delete old staged binaries before `version` is staged. The caller must hold the host lock.

    This also covers cancelled upgrades, which never reach the cleanup at the end of an attempt.
    """
    coming = checked_version(version)
    others = [staged for staged in list_versions(host.layout.upgrades) if staged != coming]
    needed = {coming, checked_version(installed)} | _needed_versions(host)
    _remove_versions(host.files, host.layout.upgrades, versions_to_delete([coming, *others], needed))


def sweep(host: Host, version: str) -> None:
    """Delete temporary files and partial downloads, except the download of `version`, which will be resumed.

    The caller must hold the host lock, and no download may be in progress.
    """
    layout = host.layout
    for leftover in (*layout.upgrades.glob(".*.new"), *layout.backups.glob(".*.new"), *layout.downloads.glob("*")):
        if leftover != layout.download(version):
            with contextlib.suppress(OSError):  # The next check retries the removal.
                if leftover.is_dir():
                    host.files.remove_tree(leftover)
                else:
                    host.files.remove(leftover)


def _needed_versions(host: Host) -> set[str]:
    """Return the versions that unfinished attempts need."""
    plans = [record.plan for record in all_records(host.layout).values() if record.result is None]
    return {version for plan in plans for version in (plan.from_version, plan.to_version, plan.backup)}


def _way_back(layout: Layout) -> set[str]:
    """Return the version that an undo of the last rollout restores, however many releases were abandoned since."""
    last = find_installation(list_changes(all_records(layout).values()))
    return {canonical(last.way_back)} if last else set()


def _remove_versions(files: Files, path: Path, versions: Iterable[str]) -> None:
    for version in versions:
        with contextlib.suppress(OSError):  # The next attempt retries the removal.
            files.discard_tree(path / version)


def _programs_newest_first(layout: Layout) -> list[str]:
    """Return the binary digests of the recorded attempts, newest first by sequence number rather than by time."""
    plans = [record.plan for record in reversed(all_records(layout).values())]
    return [digest for plan in plans for digest in (plan.new_digest, plan.old_digest) if digest]


def list_versions(location: Path) -> list[str]:
    """Return the versions that are backed up or staged in this directory, newest first."""
    manifests = sorted(location.glob(f"[!.]*/{MANIFEST}"), key=sort_key, reverse=True)
    return [path.parent.name for path in manifests if _is_own(path.parent)]


class _Manifest(Struct):
    version: str = ""


def _is_own(directory: Path) -> bool:
    """Return whether Beehive may delete this directory of a version.

    It may not delete a symlink, or an administrator's copy, whose manifest names another version than the directory.
    """
    version = (read_json(directory / MANIFEST, _Manifest) or _Manifest()).version
    return not directory.is_symlink() and version.removeprefix("v") in ("", directory.name.removeprefix("v"))

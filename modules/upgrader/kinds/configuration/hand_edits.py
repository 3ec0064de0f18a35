"""Keeps what has changed in a target's settings since an upgrade's verification, when that upgrade is rolled back.

Each successful upgrade leaves a *snapshot* of the settings beside its record. What differs from it later is an *edit*.
A rollback repeats the edits in the restored files, and leaves them out if the old version does not work with them.
"""

import contextlib
import glob
import hashlib
import os
import stat
from pathlib import Path

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from beehive.api.objects.remarks.codes import RemarkCode
from beehive.api.values.version import same
from beehive.errors import RejectedError
from beehive.files import MAX_LARGE_BYTES, read_bytes
from modules.clients.file_digests import digest_of
from modules.upgrader.attempt.change import Change, ExtraSteps, Point, Restorer
from modules.upgrader.attempt.executor import Attempt, Part
from modules.upgrader.attempt.manual_rollback import is_reverted
from modules.upgrader.attempt.operation import Operation
from modules.upgrader.attempt.phases import Phase
from modules.upgrader.attempt.record import Record, all_records
from modules.upgrader.earlier.backups import listing_of
from modules.upgrader.host.backups import covered
from modules.upgrader.host.backups.backup import read_manifest
from modules.upgrader.host.backups.named_paths import NamedPaths
from modules.upgrader.host.health import preflight
from modules.upgrader.host.host import Host
from modules.upgrader.host.layout import JOBS_DROP_IN, Layout
from modules.upgrader.host.pathset.database import database_of, is_database
from modules.upgrader.host.pathset.model import Scope, entries_of, shown
from modules.upgrader.kinds.configuration.later_settings import WITH, find_later
from modules.upgrader.kinds.configuration.merging import Content, merge
from modules.upgrader.kinds.configuration.planning import save_copy
from modules.upgrader.versions.planning import has_kept_data
from modules.upgrader.versions.section import VersionSection

_VERIFIED = "verified"
_REFUSED = "refused"
_EDITS = "edits"
"""The names of the copies: an upgrade's snapshot, its last refused rollback, and what a rollback repeats."""
_OF_KUBEADM = ("kubeadm-flags.env",)
"""kubeadm generates these for one version of the kubelet, also when somebody runs it by hand."""
_MAX_TOTAL = 2 * 1024 * 1024
_OF_ONE_TRY = (RemarkCode.SETTINGS_KEPT, RemarkCode.SETTINGS_UNDONE)


class _Snapshot(Struct, frozen=True):
    """The settings before an upgrade and after its verification, by path."""

    before: dict[str, bytes]
    after: dict[str, bytes]
    of_service: list[str]
    """The files that were written while the new version started, so that it may write them at any time."""


class Edits(Struct):
    """What a rollback does with the edits."""

    kept: dict[str, Content] = {}
    """The content that each edited file gets after the restore."""
    restored: dict[str, list[str]] = {}
    """The digests that each of them can have after the restore: the backup's, and that with the fields of jobs."""
    lost: list[str] = []
    """The files that lose a change which may be a person's."""
    colliding: dict[str, Content] = {}
    """Today's content of those of them that no program is known to write."""
    upgrade: str = ""
    """The key of the last upgrade."""
    directories: dict[str, tuple[int, int, int]] = {}
    """The mode, user and group of the directories above the kept files, which the restore may remove."""

    def warnings(self) -> list[str]:
        """Return the warning that names the `lost` files, if there are any."""
        return [str(RemarkCode.REWOUND.of(map(shown, self.lost)))] if self.lost else []


class _Section(Struct, frozen=True):
    edits_undone: bool = False


def _read(host: Host, version: str = "") -> dict[str, bytes]:
    """Return today's settings, or those in a version's backup. Raises RejectedError if they are too large."""
    layout = host.layout
    disk = covered.disk_of(layout, preflight.viewer(host))
    named = NamedPaths(layout, (disk,))
    if not version:
        paths = {layout.origin(layout.config) if layout.config else "", *layout.config_patterns}
        paths -= {"", *layout.linked_settings}  # Those move with the user's other files.
        patterns = tuple(filter(glob.has_magic, paths))
        scope = disk.resolve(Scope(covered.CONFIG, tuple(paths.difference(patterns)), patterns), set())
        files = {path: Path(disk.at(path)) for path, _, status in disk.walk([scope]) if stat.S_ISREG(status.st_mode)}
    elif backup := read_manifest(directory := layout.backup(version)):
        entries = entries_of(directory, listing_of(disk, directory, backup))
        files = {one.path: directory / one.copy for one in entries if one.is_file and one.role in covered.NAMED}
    else:
        raise RejectedError(f"{version} has no backup")
    contents = {}
    room = _MAX_TOTAL
    for path, file in files.items():
        is_setting = named.setting_of(path) == covered.CONFIG and Path(path).stem != JOBS_DROP_IN
        if is_setting and path.isprintable() and not is_database(disk.at(database_of(path) or path)):
            room -= file.stat().st_size
            if room < 0:
                raise RejectedError("the settings are too large to be compared")
            contents[path] = read_bytes(file, limit=MAX_LARGE_BYTES)
    return contents


def _load[T](layout: Layout, key: str, name: str, wanted: type[T]) -> T | None:
    with contextlib.suppress(OSError, msgspec.MsgspecError):
        return msgspec.json.decode(read_bytes(layout.config_copy(key, name), limit=MAX_LARGE_BYTES), type=wanted)
    return None


def _upgrades(layout: Layout, version: str, installed: str) -> dict[str, _Snapshot]:
    """Return the snapshots of the upgrades from `version` to `installed`, oldest first, or none if one is missing."""
    snapshots: dict[str, _Snapshot] = {}
    for key, record in reversed(all_records(layout).items()):
        plan = record.plan
        if plan.is_rollback or not same(plan.to_version, installed):
            continue
        snapshot = _load(layout, key, _VERIFIED, _Snapshot)
        if snapshot and (record.phase is Phase.DONE or record.result is None):  # The cloud may withdraw a success.
            snapshots = {key: snapshot} | snapshots
            installed = plan.from_version
            if same(installed, version):
                return snapshots
        elif record.phase is Phase.DONE:
            break
    return {}


def _is_absent(path: Path) -> bool:
    """Return whether nothing is in a file's place. What a symlink or a directory has replaced is not deleted."""
    return not os.path.lexists(path) and not any(parent.is_symlink() for parent in path.parents)


def _digests(*contents: Content) -> list[str]:
    return [f"sha256:{hashlib.sha256(content).hexdigest()}" for content in contents if content is not None]


def find_edits(host: Host, version: str, installed: str, *, keeps_all: bool = False) -> Edits:
    """Return what a rollback to `version` does with the edits. With `keeps_all`, every change is one."""
    layout = host.layout
    try:
        today, saved = _read(host), _read(host, version)
    except RejectedError, OSError:  # Nothing of this may prevent a rollback.
        return Edits()
    upgrades = {"": _Snapshot(saved, saved, [])} if keeps_all else _upgrades(layout, version, installed)
    snapshots = list(upgrades.values())
    later = [*(snapshot.before for snapshot in snapshots[1:]), today]
    of_jobs = {Path(file.location.path).resolve(): kept[WITH] for file, kept in find_later(layout, version, installed)}
    edits = Edits(upgrade=next(reversed(upgrades), ""))
    # A preset's rollback leaves the files that its backup lacks.
    for path in sorted({*saved, *(today if layout.is_own else ())}):
        wanted = restored = of_jobs.get(layout.below(path), saved.get(path))
        now = today.get(path)
        is_whole = bool(snapshots)
        is_generated = not layout.is_own and Path(path).name in _OF_KUBEADM
        is_comparable = now is not None or _is_absent(layout.below(path))
        for snapshot, edited in zip(snapshots, later, strict=False):
            before, after = snapshot.after.get(path), edited.get(path)
            if is_generated or not is_comparable:
                is_whole &= before == after
            else:
                wanted, has_all = merge(path, before, after, wanted, today=now, adds_defaults=not layout.is_own)
                is_whole &= has_all
        if wanted != restored:
            edits.kept[path] = wanted
            edits.restored[path] = _digests(saved.get(path), restored)
        if not is_whole and wanted != now:
            edits.lost.append(path)
            if snapshots and not (is_generated or any(path in snapshot.of_service for snapshot in snapshots)):
                edits.colliding[path] = now
    return edits


def check_edits(host: Host, version: str, asker: str | None) -> Edits:
    """Return the edits, or raise RejectedError if a person is the first to ask for a rollback that loses some.

    `asker` is the key of that person's attempt. It is empty in a dry run, and None if no person has asked.
    """
    installed = host.installed_or_none()
    keeps_all = same(installed, version) and has_kept_data(host, version) and host.is_healthy()
    edits = find_edits(host, version, installed, keeps_all=keeps_all)
    if asker is None or not edits.colliding or not host.is_healthy():
        return edits
    digest = hashlib.sha256(msgspec.json.encode((version, edits.colliding))).hexdigest()
    refused, first_asker = _load(host.layout, edits.upgrade, _REFUSED, tuple[str, str]) or ("", "")
    if refused == digest and asker != first_asker:
        return edits
    try:
        if asker:
            save_copy(host, edits.upgrade, _REFUSED, msgspec.json.encode((digest, asker)))
    except OSError:  # A refusal that the host cannot remember would have no way past it.
        return edits
    first, *others = edits.colliding
    raise RejectedError(
        f"An edit of {shown(first)}{f' and {len(others)} more' if others else ''} collides with the upgrade's; "
        "roll back a second time to drop it and keep a copy"
    )


class HandEdits(Part, Restorer):
    """Takes an upgrade's snapshot, and repeats the edits after `inner` has restored the backup."""

    def __init__(self, attempt: Attempt, inner: Restorer) -> None:
        super().__init__(attempt)
        self._inner = inner
        self._at_start: dict[str, tuple[bytes, int]] = {}
        self.extra_steps: ExtraSteps = [
            (Point.PREPARED, self._check),
            (Point.BEFORE_START, self._note_start),
            (Point.BEFORE_END, self._take_snapshot),
        ]

    def _check(self) -> None:
        """Refuse a requested rollback as its check does, since a file may have been edited in between."""
        plan = self.plan
        is_of_person = plan.operation.is_rollback_job or (plan.operation is Operation.ROLLBACK and not plan.job)
        if is_of_person and not plan.is_automatic:
            check_edits(self.host, plan.backup, self.attempt.key)

    def _stamped(self) -> dict[str, tuple[bytes, int]]:
        return {path: (text, self.layout.below(path).stat().st_mtime_ns) for path, text in _read(self.host).items()}

    def _note_start(self) -> None:
        with contextlib.suppress(RejectedError):
            self._at_start = self._stamped() if self.record.phase is Phase.START else {}

    def _take_snapshot(self) -> None:
        if self.record.phase is not Phase.DONE:
            return
        with contextlib.suppress(RejectedError):  # A rollback then names every file that it replaces.
            stamped = self._stamped()
            # The programs of the presets write their settings only at the first start of a version.
            written = [path for path in stamped if self.layout.is_own and stamped[path] != self._at_start.get(path)]
            after = {path: content for path, (content, _) in stamped.items()}
            snapshot = _Snapshot(_read(self.host, self.plan.backup), after, written)
            save_copy(self.host, self.attempt.key, _VERIFIED, msgspec.json.encode(snapshot))

    def restore(self, change: Change) -> None:
        """Restore the backup, and then repeat the edits unless the old version has failed with them."""
        if not (self.record.section(VersionSection).restored or is_reverted(self.plan)):
            self._save()
        self.record = self.record.with_remarks(replacing=_OF_ONE_TRY)
        self._inner.restore(change)
        edits = _load(self.layout, self.attempt.key, _EDITS, Edits)
        if edits is None or is_reverted(self.plan):
            return
        is_tried = not (self.record.section(_Section).edits_undone or self.record.fallback)
        numbers = {path: number for number, path in enumerate(edits.kept) if not self._is_left(edits, path)}
        kept = [shown(path) for path, number in numbers.items() if is_tried and self._repeat(edits, number, path)]
        rewound = {item for remark in self.record.remarks_with(RemarkCode.REWOUND) for item in remark.items}
        self.record = self.record.with_remarks(replacing=(RemarkCode.REWOUND,))
        self.remark(RemarkCode.REWOUND, sorted(rewound.difference(kept).union(map(shown, edits.lost))))
        self.remark(RemarkCode.SETTINGS_UNDONE, [path for path in map(shown, numbers) if path not in kept])
        self.remark(RemarkCode.SETTINGS_KEPT, kept)

    def _save(self) -> None:
        """Work out the edits before anything is restored, and save each new content with the file's present access."""
        plan, key = self.plan, self.attempt.key
        is_failed_upgrade = not (plan.is_rollback or self.layout.config_copy(key, _VERIFIED).exists())
        if is_failed_upgrade or self.layout.config_copy(key, _EDITS).exists():
            return
        leaving = plan.from_version if plan.is_rollback else plan.to_version
        keeps_all = same(leaving, plan.backup) and self.record.was_healthy and has_kept_data(self.host, leaving)
        edits = find_edits(self.host, plan.backup, leaving, keeps_all=keeps_all)
        if plan.operation is Operation.ROLLBACK_FOR_RESTORE:  # No start would show whether the edits work.
            edits = Edits(lost=sorted({*edits.lost, *edits.kept}))
        try:
            for number, (path, content) in enumerate(edits.kept.items()):
                file = self.layout.below(path)
                if content is not None:
                    copy = save_copy(self.host, key, f"{_EDITS}-{number}", content)
                    self.files.install(copy, copy, file if file.exists() else None)
                    for parent in Path(path).parents:
                        status = self.layout.below(str(parent)).stat()
                        edits.directories[str(parent)] = (stat.S_IMODE(status.st_mode), status.st_uid, status.st_gid)
            if edits.kept or edits.lost:
                save_copy(self.host, key, _EDITS, msgspec.json.encode(edits))
        except OSError:  # A full disk must not prevent the rollback.
            self.remark(RemarkCode.SETTINGS_NOT_SAVED, sorted(map(shown, {*edits.kept, *edits.lost})))

    def _is_left(self, edits: Edits, path: str) -> bool:
        """Return whether the restore has left a file alone, as on a new volume. Another process may be writing it."""
        with contextlib.suppress(OSError), self.files.pinned(self.layout.below(path)) as place:
            return stat.S_ISREG(place.lstat().st_mode) and digest_of(place) not in edits.restored[path]
        return False

    def _repeat(self, edits: Edits, number: int, path: str) -> bool:
        """Give a restored file its edits, and return whether that has worked. No symlink is followed."""
        try:
            for parent in map(str, reversed(Path(path).parents)):
                if parent in edits.directories and not os.path.lexists(self.layout.below(parent)):
                    mode, user, group = edits.directories[parent]
                    with self.files.pinned(self.layout.below(parent)) as place:
                        self.files.directory(place)
                        descriptor = os.open(place, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
                    try:
                        os.fchown(descriptor, user, group)
                        os.fchmod(descriptor, mode)
                    finally:
                        os.close(descriptor)
            with self.files.pinned(self.layout.below(path)) as place:
                if edits.kept[path] is None:
                    self.files.discard(place)
                else:
                    self.files.install(self.layout.config_copy(self.attempt.key, f"{_EDITS}-{number}"), place)
        except OSError:
            return False
        return True

    def with_other_settings(self) -> Record | None:
        """Return the record changed to leave out the edits, and after that what configuration jobs have set."""
        edits = _load(self.layout, self.attempt.key, _EDITS, Edits)
        is_over = self.record.section(_Section).edits_undone or self.record.fallback or is_reverted(self.plan)
        if is_over or not (edits and edits.kept):
            return self._inner.with_other_settings()
        return replace(self.record.with_section(_Section, edits_undone=True), rollback_error="")

"""Keeps what configuration updates have set when a rollback restores the backup of an earlier version.

The rollback first starts that version with the updates' fields. If it does not work with them, they are taken back and
it is started once more. Either way, the result names them.
"""

import contextlib
from collections.abc import Iterator
from pathlib import Path

from msgspec import Struct
from msgspec.structs import replace

from beehive.api.objects.remarks.codes import RemarkCode
from beehive.api.values.version import is_newer, same
from beehive.errors import RejectedError
from beehive.files import MAX_LARGE_BYTES, read_bytes
from modules.upgrader.attempt.change import Change, Restorer
from modules.upgrader.attempt.executor import Part
from modules.upgrader.attempt.manual_rollback import is_reverted
from modules.upgrader.attempt.phases import Phase
from modules.upgrader.attempt.record import Record, all_records
from modules.upgrader.attempt.remarks import ON_SETTINGS
from modules.upgrader.earlier.backups import copy_of
from modules.upgrader.host.backups.backup import read_manifest
from modules.upgrader.host.layout import Layout
from modules.upgrader.kinds.configuration import editing
from modules.upgrader.kinds.configuration.editing import Edit
from modules.upgrader.kinds.configuration.location import install, is_known_to, read
from modules.upgrader.kinds.configuration.plan import WORK, Location, config_of
from modules.upgrader.kinds.configuration.planning import load_edit, save_copy
from modules.upgrader.kinds.configuration.schema import show

_FOUND = "found"
WITH = "with"
_WITHOUT = "without"
"""The names of a file's copies: as it was found, and as restored with and without the later fields."""


class LaterFile(Struct, frozen=True):
    """A file in which updates have set fields since the backup."""

    location: Location
    fields: tuple[str, ...]


class _Section(Struct, frozen=True):
    later_files: tuple[LaterFile, ...] | None = None
    """None until the rollback has looked for them, which it must do before it restores anything."""
    later_fields_undone: bool = False


def find_later(layout: Layout, version: str, leaving: str) -> Iterator[tuple[LaterFile, dict[str, bytes]]]:
    """Yield each configuration file in which jobs have set fields that the backup of `version` lacks.

    Each file comes with three contents: its current content, the restored content with the later fields, and the
    restored content without them. `leaving` is the version that a requested rollback replaces.
    """
    backup = read_manifest(layout.backup(version))
    if backup is None:
        return
    for location, updates in _updates(layout).items():
        with contextlib.suppress(RejectedError, OSError):  # A damaged file is restored as it was saved.
            current = without = read(location)
            if copy := copy_of(layout, backup, Path(location.path)):
                without = read_bytes(copy, limit=MAX_LARGE_BYTES)
            else:  # No backup has this drop-in, so only the versions tell which updates came later.
                for running_version, edit in reversed(updates):
                    if _came_after_backup(running_version, version, leaving):
                        without = editing.take_back(without, edit)
            kept = editing.carry_over(current, without, [edit for _, edit in updates])
            if changes := editing.differences(Edit(without, kept)):
                file = LaterFile(location, tuple(show(change.keys) for change in changes))
                yield file, {_FOUND: current, WITH: kept, _WITHOUT: without}


def _came_after_backup(running: str, restored: str, leaving: str) -> bool:
    """Return whether an update that was made under the version `running` is later than the backup of `restored`.

    That holds for a newer version, and for the version that the rollback leaves, which is older after a downgrade.
    """
    return is_newer(running, restored) or (same(running, leaving) and not same(running, restored))


def _updates(layout: Layout) -> dict[Location, list[tuple[str, Edit]]]:
    """Return the successful updates of each file, oldest first, with the version that ran."""
    by_location: dict[Location, list[tuple[str, Edit]]] = {}
    for key, record in all_records(layout, WORK).items():
        if record.phase is Phase.DONE:
            with contextlib.suppress(RejectedError, OSError):
                edit = load_edit(layout, key, record.plan)
                place = config_of(record.plan).location
                location = Location(path=place.path, is_drop_in=place.is_drop_in)
                by_location.setdefault(location, []).append((record.plan.from_version, edit))
    return by_location


class LaterSettings(Part, Restorer):
    """The rollback of a workflow that changes the program, on a target that has had configuration updates."""

    def restore(self, change: Change) -> None:
        """Restore the backup, and then give each file the content with which the service is tried next."""
        if self.record.section(_Section).later_files is None and not is_reverted(self.plan):
            self._save()
        change.restore()
        section = self.record.section(_Section)
        if not section.later_files:
            return

        # A rollback that is itself being reverted puts back the content that it found. Otherwise the later fields are
        # tried first, and are left out once that has failed, or once an older backup is being restored.
        if is_reverted(self.plan):
            name = _FOUND
        elif section.later_fields_undone or self.record.fallback:
            name = _WITHOUT
        else:
            name = WITH
        for number, file in enumerate(section.later_files):
            if name == WITH or file.location.is_drop_in:  # Otherwise the restored file is right.
                install(self.files, self.layout.config_copy(self.attempt.key, f"{name}-{number}"), file.location)
        self._note(name, [field for file in section.later_files for field in file.fields])

    def _save(self) -> None:
        """Find the files with later settings, and save the three contents of each before anything is restored."""
        plan = self.plan
        later_files = list(find_later(self.layout, plan.backup, plan.from_version))
        self.record = self.record.with_section(_Section, later_files=())
        try:
            for number, (_, contents) in enumerate(later_files):
                for name, content in contents.items():
                    save_copy(self.host, self.attempt.key, f"{name}-{number}", content)
        except OSError:  # A full disk must not prevent the rollback.
            self.remark(RemarkCode.SETTINGS_NOT_SAVED, [field for file, _ in later_files for field in file.fields])
        else:
            self.record = self.record.with_section(_Section, later_files=tuple(file for file, _ in later_files))
        self.attempt.save_if_possible()

    def _note(self, name: str, fields: list[str]) -> None:
        """Record whether the later settings were kept or undone. `name` says which content was installed."""
        version = self.plan.backup
        self.record = self.record.with_remarks(replacing=ON_SETTINGS)
        if name == _WITHOUT:
            self.remark(RemarkCode.SETTINGS_UNDONE, fields)
        elif name == WITH:
            ignored = [field for field in fields if not is_known_to(self.host, version, field)]
            self.remark(RemarkCode.SETTINGS_IGNORED, ignored, version)
            self.remark(RemarkCode.SETTINGS_KEPT, fields)

    def with_other_settings(self) -> Record | None:
        """Return the record changed to leave the fields out, or None if that would change nothing."""
        section = self.record.section(_Section)
        if not section.later_files or section.later_fields_undone or self.record.fallback or is_reverted(self.plan):
            return None
        return replace(self.record.with_section(_Section, later_fields_undone=True), rollback_error="")

"""Collects the remarks of an attempt from its record, for keadm's output and for the cloud."""

from msgspec import Struct
from msgspec.structs import replace

from beehive.api.objects.remarks.codes import MAX_ITEMS, Remark, RemarkCode, combined
from beehive.messages.host import AttemptResult
from modules.upgrader.attempt.record import Record
from modules.upgrader.host.layout import Layout
from modules.upgrader.redaction import sanitised

ON_PROCESSES = (
    RemarkCode.PODS_FAILED,
    RemarkCode.RECREATE_PODS,
    RemarkCode.PODS_UNREADY,
    RemarkCode.PODS_AT_RISK,
    RemarkCode.VOLUMES_EMPTIED,
    RemarkCode.KILLED_AT_STOP,
    RemarkCode.PODS_UNCHECKED,
    RemarkCode.FILES_IN_USE,
    RemarkCode.WORKERS_KILLED,
    RemarkCode.LEFT_RUNNING,
    RemarkCode.PODS_RESTARTED,
    RemarkCode.PODS_ENDED,
    RemarkCode.RESTART_UNCHECKED,
    RemarkCode.START_UNCHECKED,
    RemarkCode.START_NOT_WATCHED,
    RemarkCode.PODS_GONE,
    RemarkCode.PODS_MAY_BE_EVICTED,
    RemarkCode.STILL_CUT_OFF,
    RemarkCode.LINK_DOWN,
)
"""The remarks on what an attempt has killed or harmed, and on what it has left running."""
ON_SETTINGS = (
    RemarkCode.SETTINGS_NOT_SAVED,
    RemarkCode.SETTINGS_UNDONE,
    RemarkCode.SETTINGS_IGNORED,
    RemarkCode.SETTINGS_KEPT,
)
"""The remarks on what a rollback has done with the fields that configuration updates have set since the backup."""


class AsideSection(Struct, frozen=True):
    """The part of the record that says where the replaced files are."""

    found: str = ""
    """The name of the directory for the files that the upgrade has overwritten although they may be the user's."""
    aside: str = ""
    """The name of the directory for the files that the rollback replaces."""
    aside_incomplete: bool = False
    """Whether some of those were given up for lack of space."""


def all_remarks(layout: Layout, record: Record) -> list[Remark]:
    """Return the recorded remarks, and those that follow from the record's other fields."""
    remarks = [RemarkCode.IGNORED_PROBES.of(record.ignored_probes)] if record.ignored_probes else []
    remarks += record.remarks
    section = record.section(AsideSection)
    if section.aside_incomplete:
        remarks.append(RemarkCode.NOT_ALL_KEPT.of())
    has_kept = section.aside and (layout.aside / section.aside).is_dir()
    if directory := section.aside if has_kept else section.found:
        remarks.append(RemarkCode.REPLACED_FILES.of([layout.origin(layout.aside / directory)]))
    # A message that is too short for all remarks keeps the last ones.
    return sorted(remarks, key=lambda remark: remark.code in ON_PROCESSES)


def for_cloud(layout: Layout, record: Record | None, result: AttemptResult) -> AttemptResult:
    """Return the result with all remarks of its attempt, bounded and without secrets."""
    remarks = combined((*(all_remarks(layout, record) if record else ()), *result.remarks))
    return replace(result, remarks=tuple(_sanitised(remark.limited(MAX_ITEMS)) for remark in remarks))


def _sanitised(remark: Remark) -> Remark:
    return replace(remark, items=tuple(map(sanitised, remark.items)))

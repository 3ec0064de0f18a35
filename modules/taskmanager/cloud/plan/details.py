"""Copy a report's remarks, and the parts that only some kinds have, into an entry. A report is untrusted input."""

from msgspec.structs import replace

from beehive.api.earlier.remarks import in_messages
from beehive.api.objects.kind_specs import ConfigUpdate, Pull, work_of
from beehive.api.objects.nodeupgradejob import ImageResult, NodeEntry, NodeUpgradeJob
from beehive.api.objects.remarks.codes import MAX_ITEMS, Remark, RemarkCode, combined, known_code
from beehive.api.objects.remarks.fitting import MAX_ITEM_LENGTH
from beehive.api.values.limits import MAX_UPDATE_FIELDS
from beehive.messages.tasks import TaskReport
from beehive.text import some
from modules.taskmanager import codes

_MAX_REMARKS = 128
_MAX_COUNT = 10**9


def with_details(entry: NodeEntry, report: TaskReport, job: NodeUpgradeJob) -> NodeEntry:
    """Return the entry with the report's results for the job's own images, or with its changes."""
    match work_of(job.spec):
        case Pull(images=images):
            reported = {result.image: result for result in report.images or ()}
            results = tuple(_clean(reported[name]) for name in dict.fromkeys(images) if name in reported)
            return replace(entry, image_status=results or None)
        case ConfigUpdate() if report.changes:
            return replace(entry, changes=tuple(map(codes.one_line, report.changes[:MAX_UPDATE_FIELDS])))
        case _:
            return entry


def reported_remarks(report: TaskReport) -> tuple[Remark, ...]:
    """Return the remarks of a final report, with known codes and a bounded number of printable items."""
    # The keadm that upgrades an old agent is as old, and may have put its warnings only into the text.
    remarks = report.remarks or in_messages(report.reason, report.results)
    return tuple(remark.limited(MAX_ITEMS) for remark in combined(map(_clean_remark, remarks[:_MAX_REMARKS])))


def _clean_remark(remark: Remark) -> Remark:
    if known_code(remark.code) != remark.code:
        remark = RemarkCode.OTHER.of([f"{remark.code} {some(remark.items)}"])
    remark = replace(remark, more=min(max(0, remark.more), _MAX_COUNT)).limited(MAX_ITEMS)
    items = tuple(codes.one_line(item, MAX_ITEM_LENGTH) for item in remark.items)
    return replace(remark, items=items, version=codes.clean_version(remark.version))


def _clean(result: ImageResult) -> ImageResult:
    status = result.status if result.status in ("True", "False") else "Unknown"
    return ImageResult(image=result.image, status=status, reason=codes.one_line(result.reason))

"""Copy the parts of a report that only some kinds have into a node's entry. A report is untrusted input."""

from msgspec.structs import replace

from beehive.api.limits import MAX_UPDATE_FIELDS
from beehive.api.nodeupgradejob import ImageResult, NodeEntry, NodeUpgradeJob
from beehive.api.work import ConfigUpdate, Pull, work_of
from beehive.messages.tasks import TaskReport
from modules.taskmanager import codes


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


def _clean(result: ImageResult) -> ImageResult:
    status = result.status if result.status in ("True", "False") else "Unknown"
    return ImageResult(image=result.image, status=status, reason=codes.one_line(result.reason))

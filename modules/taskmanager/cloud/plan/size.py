"""Limit each entry to its share of the job object, so that a job with 5,000 nodes stays under 1 MiB.

Each entry is cut to fit when it is written, however the others may grow, so no later pass has to shrink the status.
"""

from collections.abc import Sequence
from itertools import zip_longest

import msgspec

from beehive.api.objects.nodeupgradejob import (
    FAILURE,
    IN_PROGRESS,
    PENDING,
    SUCCESSFUL,
    UNKNOWN,
    ImageResult,
    NodeEntry,
    NodeUpgradeJob,
)
from beehive.api.objects.reasons import ReasonCode
from beehive.api.objects.remarks.codes import Remark
from beehive.api.objects.remarks.fitting import shorter_forms
from beehive.api.objects.remarks.status import as_bits, warnings_of
from beehive.api.objects.remarks.text import write_message
from beehive.api.validation.size import MAX_OBJECT_SIZE, RESERVE, base_size, json_size
from beehive.api.values.version import same
from beehive.text import shortened

_LARGE = 500
"""A job with more nodes than this keeps the action flow only for its Failure and Unknown entries."""
_replace = msgspec.structs.replace


def share_of(job: NodeUpgradeJob, total: int) -> int:
    """Return the number of bytes that each entry may use."""
    return (MAX_OBJECT_SIZE - RESERVE - base_size(job.spec, job.metadata)) // max(1, total)


def all_fitted(entries: Sequence[NodeEntry], old: Sequence[NodeEntry], job: NodeUpgradeJob) -> list[NodeEntry]:
    """Cut each entry to its share. An entry that is the same object as in `old` fits already."""
    total = len(entries)
    share = share_of(job, len(entries))
    return [entry if entry is was else fitted(entry, job, total, share) for entry, was in zip_longest(entries, old)]


def fitted(entry: NodeEntry, job: NodeUpgradeJob, total: int, share: int) -> NodeEntry:
    """Cut an entry to its share.

    Drop the changes and the pulled images first, then the action flow, the failed images, a version equal to the
    job's, the items of the remarks, and the message. The codes of the remarks always stay.

    `total` is the job's number of nodes, and `share` is in bytes. The first two steps apply to a large job even if the
    entry would fit.
    """
    if total > _LARGE and entry.phase not in (FAILURE, UNKNOWN) and (entry.action_flow or entry.reason):
        reason = write_message("", warnings_of(entry)) if entry.phase == SUCCESSFUL else entry.reason
        entry = _replace(entry, action_flow=None, reason=reason)
    if (entry.image_status or entry.changes) and (total > _LARGE or size(entry) > share):
        entry = _replace(entry, image_status=_failed_images(entry) or None, changes=None)
    if size(entry) <= share:
        return entry
    entry = _replace(entry, action_flow=None)
    while entry.image_status and size(entry) > share:
        entry = _replace(entry, image_status=entry.image_status[:-1] or None)
    if size(entry) > share and same(entry.current_version, job.spec.version_for(entry.node_name)):
        entry = _replace(entry, current_version="")
    if entry.remarks and size(entry) > share:
        entry = _with_shorter_remarks(entry, entry.remarks, share)
    over = size(entry) - share
    return entry if over <= 0 else _cut(entry, over, share)


def _with_shorter_remarks(entry: NodeEntry, remarks: Sequence[Remark], share: int) -> NodeEntry:
    """Shorten the remarks until the entry fits, or else keep only their codes.

    Those take about 30 bytes, by which the entries of the very largest jobs may exceed their share. etcd's limit of
    1.5 MiB has room for that.
    """
    if entry.phase == SUCCESSFUL or entry.reason_code == ReasonCode.VERIFYING:
        entry = _replace(entry, reason="")  # It only repeats the warnings.
    codes_only = tuple(Remark(remark.code) for remark in remarks)
    if size(_replace(entry, remarks=codes_only)) <= share:
        for form in shorter_forms(remarks):
            shorter = _replace(entry, remarks=form)
            if size(shorter) <= share:
                return shorter
    return _replace(entry, remarks=None, remark_bits=as_bits(remarks))


def size(entry: NodeEntry) -> int:
    """Return an entry's stored size in bytes, including a comma and the zeros that the schema fills in."""
    stored = json_size(entry) + len(",")
    if not entry.revision:
        stored += len(',"revision":0')
    if not entry.attempt:
        stored += len(',"attempt":0')
    return stored


def _failed_images(entry: NodeEntry) -> tuple[ImageResult, ...]:
    return tuple(image for image in entry.image_status or () if image.status == "False")


def _cut(entry: NodeEntry, over: int, share: int) -> NodeEntry:
    """Shorten the message of an entry that is `over` bytes too large. If that is not enough, drop optional fields."""
    entry = _replace(entry, reason=shortened(entry.reason, json_size(entry.reason) - over, json_size))
    if size(entry) > share:
        entry = _replace(entry, reason="", current_version="", historic_version="")
    if size(entry) > share and entry.phase == IN_PROGRESS:
        entry = _replace(entry, wait_seconds=0)
    if size(entry) > share and entry.phase != PENDING:
        entry = _replace(entry, prefetch=None)
    return entry

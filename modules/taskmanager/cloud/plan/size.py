"""No entry ever passes its share of the object, so that 5,000 of them stay under 1 MiB (product.md 3.2).

There is no pass that shortens later: what stands in an entry when it is written fits, whatever the others become.
"""

from collections.abc import Sequence
from itertools import zip_longest

import msgspec

from beehive.api.nodeupgradejob import FAILURE, IN_PROGRESS, SUCCESSFUL, UNKNOWN, NodeEntry, NodeUpgradeJob
from beehive.api.size import LARGEST_OBJECT, RESERVE, beside, weight
from beehive.api.version import same
from beehive.text import shortened

_LARGE = 500
"""Jobs with more nodes keep the flow of those only that failed or were silent."""
_replace = msgspec.structs.replace


def share_of(job: NodeUpgradeJob, total: int) -> int:
    """Bytes that each entry may have."""
    return (LARGEST_OBJECT - RESERVE - beside(job.spec, job.metadata)) // max(1, total)


def all_fitted(entries: Sequence[NodeEntry], old: Sequence[NodeEntry], job: NodeUpgradeJob) -> list[NodeEntry]:
    """Each within its share; one that stands in the same place of `old` is so already."""
    total, share = len(entries), share_of(job, len(entries))
    return [entry if entry is was else fitted(entry, job, total, share) for entry, was in zip_longest(entries, old)]


def fitted(entry: NodeEntry, job: NodeUpgradeJob, total: int, share: int) -> NodeEntry:
    """The entry without what is too much: the flow first, the version where it is the job's, then the sentence."""
    if total > _LARGE and entry.phase not in (FAILURE, UNKNOWN) and (entry.action_flow or entry.reason):
        entry = _replace(entry, action_flow=None, reason="" if entry.phase == SUCCESSFUL else entry.reason)
    if size(entry) <= share:
        return entry
    entry = _replace(entry, action_flow=None)
    if size(entry) > share and entry.current_version and same(entry.current_version, job.spec.version):
        entry = _replace(entry, current_version="")
    over = size(entry) - share
    return entry if over <= 0 else _cut(entry, over, share)


def size(entry: NodeEntry) -> int:
    """Bytes of an entry as it is stored, with the numbers that the schema shows always and a comma."""
    zeros = (not entry.revision) * len(',"revision":0') + (not entry.attempt) * len(',"attempt":0')
    return weight(entry) + zeros + 1


def _cut(entry: NodeEntry, over: int, share: int) -> NodeEntry:
    entry = _replace(entry, reason=shortened(entry.reason, weight(entry.reason) - over, weight))
    if size(entry) > share:
        entry = _replace(entry, reason="", current_version="", historic_version="")
    if size(entry) > share and entry.phase == IN_PROGRESS:
        entry = _replace(entry, wait_seconds=0)
    return entry

"""Find the nodes of other jobs that count for a job with `waitFor` or `pauseSeconds`.

A gate's answer and a pause concern the cluster. Another job's node therefore counts if that job has a gate on the same
thing, or if this job selects the node too. A job waits only for nodes in progress, which wait for no other job, so two
jobs cannot wait for each other.
"""

import contextlib
import re
from collections.abc import Callable, Container, Sequence

import msgspec

from beehive.api.nodes.last_change import last_change_on
from beehive.api.nodes.node import Node
from beehive.api.objects.kinds import disrupts
from beehive.api.objects.meta import ObjectMeta
from beehive.api.objects.noderollout import OWNER_SELECTOR
from beehive.api.objects.nodeupgradejob import (
    FAILURE,
    IN_PROGRESS,
    SUCCESSFUL,
    UNKNOWN,
    JobStatus,
    LabelSelector,
    NodeEntry,
    NodeUpgradeJob,
    NodeUpgradeJobSpec,
    WaitCondition,
)
from beehive.environment import parse_time, rfc3339
from modules.rules.selection import matches
from modules.rules.soak.running_time import DAY
from modules.taskmanager.cloud.rules.entries import deadline, entries_of, is_at_work, since
from modules.taskmanager.cloud.rules.jobs import rollout_of
from modules.taskmanager.cloud.rules.model import OtherJobs, PlanContext

ENDED = (SUCCESSFUL, FAILURE, UNKNOWN)
_FORGET_SECONDS = 600.0
"""After its pause and this time, no answer from before a job's end is in use any more."""
_UNKNOWN_GATE = WaitCondition(name="")
_PROMQL_NAME = re.compile(
    r"\{[^{}]*+\}|\b(?:by|without|on|ignoring)\s*+\([^()]*+\)|(?<![\w:.])(?P<metric>[a-zA-Z_][\w:]*+)(?!\s*+(?:\(|by\b|without\b))"
)
_PROMQL_WORDS = {"", "and", "or", "unless", "bool", "offset", "group_left", "group_right"}


def find_other_jobs(
    job: NodeUpgradeJob, entries: Sequence[NodeEntry], deleted: Sequence[NodeUpgradeJob], context: PlanContext
) -> OtherJobs:
    """Return how the jobs outside this job's rollout limit it. Of two jobs with the same gate, the stricter decides."""
    rollout = rollout_of(job)
    own = {job.metadata.uid, *(sibling.metadata.uid for sibling in context.by_rollout.get(rollout, ()))}
    is_selected = _selection(job, entries, context)
    concurrency = job.spec.concurrency
    pause_end = 0.0
    busy = []
    for other in (*context.jobs, *deleted):
        if other.metadata.uid in own:
            continue
        is_shared = _share_a_gate(job, other)
        pause = max(job.spec.pause_seconds or 0, (other.spec.pause_seconds or 0) if is_shared else 0)
        if is_long_over(other, pause, context.now):
            continue
        ends = _disrupted_nodes(other, context)
        for name in ends if is_shared else filter(is_selected, ends):
            if (end := ends[name]) is not None:
                pause_end = max(pause_end, end + pause)
                continue
            busy.append((name, other.metadata.name))
            concurrency = min(concurrency, other.spec.concurrency) if is_shared else concurrency
    room = concurrency - len(busy) - sum(holder.uid in own for holder in context.taken.values())
    return OtherJobs(pause_end, min(busy, default=None), len(context.taken) + room)


def is_long_over(job: NodeUpgradeJob, pause: int, now: float) -> bool:
    """Return whether the job has ended too long ago to limit a job with this pause."""
    completed = job.status.completion_time
    return bool(completed and parse_time(completed) + pause + _FORGET_SECONDS < now)


def end_deleted(job: NodeUpgradeJob, now: float) -> NodeUpgradeJob:
    """Return a deleted job with a status that says only when each node's turn ends.

    A host at work may be unable to stop, and its result is stored nowhere, so its turn lasts until its deadline.
    """
    ends = {}
    for entry in entries_of(job.status):
        if entry.phase in ENDED:
            ends[entry.node_name] = since(entry)
        elif entry.phase == IN_PROGRESS:
            ends[entry.node_name] = max(now, deadline(entry, job.spec)) if is_at_work(entry) else now
    entries = tuple(NodeEntry(node_name=name, phase=UNKNOWN, since=rfc3339(end)) for name, end in ends.items())
    status = JobStatus(phase=FAILURE, node_status=entries, completion_time=rfc3339(max(ends.values(), default=0.0)))
    return msgspec.structs.replace(job, status=status)


def recall_deleted(node: Node, stored: Container[str], now: float) -> NodeUpgradeJob | None:
    """Return the Node's last job as `end_deleted` would, if that job is recent and no longer stored.

    Its gates are not known, so they count as any gate. A node can edit its record, so its times are limited to a day.
    """
    last = last_change_on(node)
    if last is None or last.uid in stored or abs(parse_time(last.ended) - now) > DAY:
        return None
    gates = (_UNKNOWN_GATE,) if last.has_gate else None
    entry = NodeEntry(node_name=node.metadata.name, phase=UNKNOWN, since=last.ended)
    return NodeUpgradeJob(
        metadata=ObjectMeta(name=last.job, uid=last.uid),
        spec=NodeUpgradeJobSpec(
            version="", target=last.target, pause_seconds=min(last.pause_seconds, DAY), wait_for=gates
        ),
        status=JobStatus(phase=FAILURE, node_status=(entry,), completion_time=last.ended),
    )


def _disrupted_nodes(job: NodeUpgradeJob, context: PlanContext) -> dict[str, float | None]:
    """Return when each node's turn in the job has ended, or None for a node in progress."""
    ends: dict[str, float | None] = {
        entry.node_name: since(entry) for entry in entries_of(job.status) if entry.phase in ENDED
    }
    ends |= {name: None for name, holder in context.taken.items() if holder.uid == job.metadata.uid}
    return {name: end for name, end in ends.items() if disrupts(job.spec, context.nodes.get(name))}


def _selection(job: NodeUpgradeJob, entries: Sequence[NodeEntry], context: PlanContext) -> Callable[[str], bool]:
    """Return a test of whether the job, or the policy or rollout that has made it, selects a node."""
    names = {entry.node_name for entry in entries}
    selector = job.spec.label_selector
    with contextlib.suppress(KeyError, msgspec.MsgspecError, RecursionError):
        selector = msgspec.json.decode((job.metadata.annotations or {})[OWNER_SELECTOR], type=LabelSelector)

    def is_selected(name: str) -> bool:
        node = context.nodes.get(name)
        return name in names or bool(selector and node and matches(selector, node.metadata.labels or {}))

    return is_selected


def _share_a_gate(job: NodeUpgradeJob, other: NodeUpgradeJob) -> bool:
    return any(_overlap(ours, theirs) for ours in job.spec.wait_for or () for theirs in other.spec.wait_for or ())


def _overlap(first: WaitCondition, second: WaitCondition) -> bool:
    """Return whether two entries read the same metric, or can select the same object."""
    if second is _UNKNOWN_GATE:
        return True
    ours, theirs = first.objects, second.objects
    if ours is None or theirs is None:
        return first.query == second.query or bool(_metrics(first.query) & _metrics(second.query))
    our_labels, their_labels = ((side.label_selector or LabelSelector()).match_labels or {} for side in (ours, theirs))
    pairs = [(ours.kind, theirs.kind), (ours.namespace, theirs.namespace), (ours.name, theirs.name)]
    pairs += [(value, their_labels.get(key, "")) for key, value in our_labels.items()]
    is_same_group = ours.api_version.rpartition("/")[0] == theirs.api_version.rpartition("/")[0]
    return is_same_group and all(left == right for left, right in pairs if left and right)


def _metrics(query: str) -> set[str]:
    return set(_PROMQL_NAME.findall(query)) - _PROMQL_WORDS

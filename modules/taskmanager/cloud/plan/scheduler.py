"""Choose the nodes to start next, within the job's concurrency and failure budget. Older jobs have priority."""

from collections.abc import Generator, Iterable

import msgspec

from beehive.api.nodes.inventory import running_version
from beehive.api.objects.kind_specs import work_of
from beehive.api.objects.kinds import kind_of
from beehive.api.objects.nodeupgradejob import (
    IN_PROGRESS,
    INIT,
    PENDING,
    JobStatus,
    NodeEntry,
    NodeUpgradeJob,
    NodeUpgradeJobSpec,
)
from modules.taskmanager import codes
from modules.taskmanager.cloud.features.reboot.rules import note_clearance
from modules.taskmanager.cloud.features.wait_for.rules import note_last_end
from modules.taskmanager.cloud.plan import gates
from modules.taskmanager.cloud.plan.changed_hosts import is_broken_already
from modules.taskmanager.cloud.plan.shared_limits import limits_of
from modules.taskmanager.cloud.rules.entries import Budget, in_flight, moved
from modules.taskmanager.cloud.rules.model import End, Holder, PlanContext, Wait
from modules.taskmanager.cloud.rules.summary import Note

_LARGE_BATCH = 500
_AHEAD = 8
_NODES_PER_PAUSE = 1000


def head_start(spec: NodeUpgradeJobSpec, status: JobStatus) -> int:
    """Return how many nodes to assign ahead of the rest after this status, or 0 to assign all at once.

    An eighth of a large first batch goes ahead. The smaller write returns sooner, and those nodes are cordoned while
    the next write is in progress. That starts the first node about 15 % sooner, but uses one more write of the rate
    limit, so the first reports wait for the next. Beside CloudCore there is no Init, and so no head start.

    Omitting `historicVersion` would gain 8 %, but a Node that registers again would get a wrong history. Assigning
    within the Init write would be faster still, but Init is kept as a write of its own.
    """
    batch = min(spec.concurrency, status.pending)
    return batch // _AHEAD if status.phase == INIT and batch > _LARGE_BATCH else 0


def assign(job: NodeUpgradeJob, entries: list[NodeEntry], context: PlanContext) -> Generator[None, None, list[Note]]:
    """Assign Pending nodes to the free slots. Return a note for each node that must wait despite a free slot.

    The failure budget is checked before each assignment, so a node that a gate fails counts at once. The gates take
    tens of microseconds for each node, so in a large job this yields at intervals, to let the event loop run.
    """
    notes: list[Note] = []
    slots = (head_start(job.spec, job.status) or job.spec.concurrency) - in_flight(entries)
    shared = limits_of(job, context)
    if shared.concurrency is not None:
        slots = min(slots, shared.concurrency - in_flight(entries))
    budget = Budget(job.spec.failure_tolerate, entries)
    applicable = gates.for_kind(kind_of(job))
    holder = Holder(job.metadata.uid, job.metadata.name, kind_of(job).disrupts)
    note_last_end(job, entries, context)
    note_clearance(job, entries, context)
    for index, entry in _in_turn(job, entries):
        if (index + 1) % _NODES_PER_PAUSE == 0:
            yield
        if slots <= 0 or budget.is_overdrawn:
            break

        # The jobs of a rollout's stage have together used up the stage's tolerance.
        if budget.failed > shared.failures:
            break
        if entry.phase != PENDING or entry.reason_code == codes.VERIFYING:
            continue
        decision = gates.evaluate(applicable, job, entry, context)
        if isinstance(decision, End):
            entries[index] = gates.ended(entry, decision, context.now)
            budget.count(entries[index])
        elif isinstance(decision, Wait):
            entries[index] = _waiting(entry, decision, context)
            notes.append(Note(entry.node_name, decision))
        else:
            entries[index] = _assigned(job, entry, context)
            context.taken[entry.node_name] = holder
            slots -= 1
    return notes


def _in_turn(job: NodeUpgradeJob, entries: list[NodeEntry]) -> Iterable[tuple[int, NodeEntry]]:
    """Return the entries with their indexes. Where one drain could use up every window, requeued nodes go last."""
    if job.spec.windows and (job.spec.drain or job.status.drains_kubelets):
        return sorted(enumerate(entries), key=lambda item: item[1].since)
    return enumerate(entries)


def _waiting(entry: NodeEntry, decision: Wait, context: PlanContext) -> NodeEntry:
    """Return the Pending entry with the reason code of a gate's `Wait`, if any, and schedule its next evaluation."""
    if decision.until is not None:
        context.requeue_times.append(decision.until)
    is_still_at_risk = decision.entry_code == codes.QUORUM_AT_RISK and entry.reason_code == codes.QUORUM_AT_RISK
    if is_still_at_risk and decision.reason != entry.reason:  # Only the message changes, and `since` stays.
        return msgspec.structs.replace(entry, reason=decision.reason)
    if decision.entry_code in ("", entry.reason_code):
        return entry
    return moved(entry, context.now, PENDING, decision.entry_code, decision.reason)


def _assigned(job: NodeUpgradeJob, entry: NodeEntry, context: PlanContext) -> NodeEntry:
    node = context.nodes[entry.node_name]
    version = "" if work_of(job.spec) else running_version(node, job.spec.target)
    begun = msgspec.structs.replace(
        entry,
        historic_version=codes.clean_version(version),
        current_version="",
        action_flow=None,
        was_broken=is_broken_already(job, node, context) or None,
    )
    return moved(begun, context.now, IN_PROGRESS)

"""Let a node start only after the pause, and only if a recent check has found that every entry of `waitFor` passes."""

from collections.abc import Iterable, Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace

from beehive.api.objects.kinds import kind_of
from beehive.api.objects.nodeupgradejob import NodeEntry, NodeUpgradeJob
from beehive.api.objects.waits import WaitCode
from beehive.environment import parse_time, rfc3339
from modules.rules.health import health_of
from modules.taskmanager.cloud.features.wait_for.other_jobs import ENDED, find_other_jobs
from modules.taskmanager.cloud.rules.entries import entries_of, since
from modules.taskmanager.cloud.rules.jobs import rollout_of
from modules.taskmanager.cloud.rules.model import ALLOW, Decision, OtherJobs, PlanContext, Wait, WorkloadQuestion

MAX_AGE_SECONDS = 30.0
_CHECKING = Wait(WaitCode.NOT_KNOWN_YET, "waitFor is being checked")


class WorkloadAnswer(Struct, frozen=True):
    """The result of checking all entries of one job's `waitFor` once."""

    asked_at: float
    """When the check began, in seconds since the epoch."""
    answered_at: float
    obstacle: str | None = None
    """Why no node may start."""
    by_node: Mapping[str, str | None] | None = None
    """For each node that was checked, why it may not start. It is None if no entry refers to the node."""


class WorkloadFacts(Struct, frozen=True):
    """The latest answer for each job, by its UID."""

    workload_answers: Mapping[str, WorkloadAnswer] = {}
    deleted_jobs: Sequence[NodeUpgradeJob] = ()
    """The deleted jobs whose nodes may still count, as `end_deleted` returns them."""


def workloads_ready(job: NodeUpgradeJob, entry: NodeEntry, context: PlanContext) -> Decision:
    """Make the node wait for `pauseSeconds` and `waitFor`.

    A rollback and a node with a broken target do not wait, so that the alerts which a bad release causes cannot
    block its repair.
    """
    spec = job.spec
    if not (spec.wait_for or spec.pause_seconds) or spec.is_rollback or _is_broken(job, entry.node_name, context):
        return ALLOW
    others = context.other_jobs.get(job.metadata.uid, OtherJobs())
    if others.in_progress and len(context.taken) >= others.max_taken:
        node, other_job = others.in_progress
        return Wait(WaitCode.SHARED_GATE, f"{node} of job {other_job} is in progress", job=other_job)
    last_end = context.last_node_ended.get(job.metadata.uid, 0.0)
    # A status has whole seconds, so the node may have ended up to a second later.
    earliest = 1 + max(last_end + (spec.pause_seconds or 0), others.pause_end)
    if context.now < earliest:
        if spec.pause_seconds or earliest > context.now + 1:
            return Wait(WaitCode.PAUSE, f"pausing between nodes until {rfc3339(earliest)}", earliest)
        return replace(_CHECKING, until=earliest)
    if not spec.wait_for:
        return ALLOW

    # Only a check that began after the pause counts, because it must see what the last node did to the workloads. A
    # node that has to wait asks for the next check.
    answer = context.facts(WorkloadFacts).workload_answers.get(job.metadata.uid)
    if answer and not _is_current(answer, earliest, context.now):
        answer = None
    decision = _decide(answer, entry.node_name)
    if isinstance(decision, Wait):
        question = context.workload_questions.setdefault(
            job.metadata.uid, WorkloadQuestion(is_urgent=answer is None, nodes=[])
        )
        question.nodes.append(entry.node_name)
    return decision


def _is_current(answer: WorkloadAnswer, earliest: float, now: float) -> bool:
    """Return whether the check began at `earliest` or later, and is recent even if the clock has been set back."""
    return answer.asked_at >= earliest and abs(now - answer.answered_at) <= MAX_AGE_SECONDS


def _decide(answer: WorkloadAnswer | None, node: str) -> Decision:
    if answer is None:
        return _CHECKING
    if answer.obstacle:
        return Wait(WaitCode.GATE_CLOSED, answer.obstacle)
    if answer.by_node is None:
        return ALLOW
    if node not in answer.by_node:
        return _CHECKING
    obstacle = answer.by_node[node]
    return Wait(WaitCode.GATE_CLOSED, obstacle) if obstacle else ALLOW


def _is_broken(job: NodeUpgradeJob, node: str, context: PlanContext) -> bool:
    """Return whether the target that the job changes on this node is `Down` or `Unhealthy`."""
    if not kind_of(job).needs_target:
        return False
    health = health_of(context.nodes[node], job.spec.target, context.fleet.reported(node))
    return health is not None and health.is_broken


def note_last_end(job: NodeUpgradeJob, entries: Sequence[NodeEntry], context: PlanContext) -> None:
    """Note when a node of this job or its rollout last finished, and what other jobs do. `entries` are the newest."""
    if not (job.spec.wait_for or job.spec.pause_seconds):
        return
    deleted = context.facts(WorkloadFacts).deleted_jobs
    context.other_jobs[job.metadata.uid] = find_other_jobs(job, entries, deleted, context)
    ends = [_last_end(entries)]
    for sibling in context.by_rollout.get(rollout_of(job), ()):
        if sibling is job or not (sibling.status.successful or sibling.status.failed or sibling.status.unknown):
            continue
        completed = sibling.status.completion_time
        ends.append(parse_time(completed) if completed else _last_end(entries_of(sibling.status)))
    context.last_node_ended[job.metadata.uid] = max(ends)


def _last_end(entries: Iterable[NodeEntry]) -> float:
    return max((since(entry) for entry in entries if entry.phase in ENDED), default=0.0)


def held_up_nodes(job: NodeUpgradeJob, names: Iterable[str], context: PlanContext) -> set[str]:
    """Return those of the nodes for which the job's latest check has found an obstacle."""
    answer = context.facts(WorkloadFacts).workload_answers.get(job.metadata.uid)
    if answer is None:
        return set()
    return {name for name in names if answer.obstacle or (answer.by_node or {}).get(name)}

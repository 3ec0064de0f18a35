"""Plan all jobs, oldest first, so that a newer job sees which nodes the older ones have claimed."""

import math
from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import islice, product

from beehive.api.nodes.node import Node
from beehive.api.objects.kinds import kind_of
from beehive.api.objects.nodeupgradejob import COMPLETED, FAILURE, IN_PROGRESS, PENDING, JobStatus, NodeUpgradeJob
from modules.rules.selection import selected
from modules.rules.unhealthy_hosts import awaits_recovery
from modules.taskmanager.cloud.features.wait_for.rules import held_up_nodes
from modules.taskmanager.cloud.plan.phases import is_settled, next_status
from modules.taskmanager.cloud.plan.reports import merged_entries
from modules.taskmanager.cloud.rules.entries import entries_of
from modules.taskmanager.cloud.rules.jobs import age, begins, rollout_of
from modules.taskmanager.cloud.rules.model import Fleet, Holder, PendingUpdates, Plan, PlanContext, Start
from modules.taskmanager.cloud.rules.windows import window_of
from modules.taskmanager.codes import AFTER_SUCCESS


def plan(
    jobs: Mapping[str, NodeUpgradeJob], nodes: Mapping[str, Node], fleet: Fleet, updates: PendingUpdates, now: float
) -> Plan:
    """Plan all jobs in one call. `jobs` holds the stored objects by UID.

    An exception in any job propagates. To isolate jobs from each other, run the steps of a `Planner` one by one.
    """
    planner = Planner(jobs, nodes, fleet, updates, now)
    for step, job in planner.steps():
        step(job)
    return planner.result()


class Planner:
    """One planning pass. Run each of its `steps`, then call `result`."""

    def __init__(
        self,
        jobs: Mapping[str, NodeUpgradeJob],
        nodes: Mapping[str, Node],
        fleet: Fleet,
        updates: PendingUpdates,
        now: float,
    ) -> None:
        self._order = sorted(jobs.values(), key=lambda job: (job.metadata.uid in updates.stuck, *age(job)))
        self._updates = updates
        self._context = PlanContext(nodes, fleet, updates, now)
        self._context.jobs = self._order
        for job in filter(rollout_of, self._order):
            self._context.by_rollout.setdefault(rollout_of(job), []).append(job)
        self._statuses: dict[str, JobStatus] = {}
        self._start: list[Start] = []
        self._outside_window: list[Start] = []
        self._unfinished: Iterator[None] | None = None
        """The rest of the planning of the current job."""

    def steps(self) -> Iterator[tuple[Callable[[NodeUpgradeJob], None], NodeUpgradeJob]]:
        """Return (step, job) pairs in the order to run them. All jobs claim their nodes before the first is planned."""
        jobs = [job for job in self._order if not is_settled(job, self._context)]
        yield from product((self._claim_running, self._claim_pending, self._merge_reports), jobs)
        for job in jobs:
            self._unfinished = self._plan_job(job)
            while self._unfinished is not None:
                yield self._plan_part, job
        yield from product((self._collect_starts,), jobs)

    def result(self) -> Plan:
        """Return the plan that the steps produced."""
        return Plan(
            statuses=self._statuses,
            start=tuple(self._start),
            requeue_at=min(self._context.requeue_times, default=None),
            outside_window=tuple(self._outside_window),
            needs_api_server_version=self._context.needs_api_server_version,
            health_requests=tuple(self._context.health_requests),
            workload_questions=self._context.workload_questions,
            rehearsal_questions=self._context.rehearsal_questions,
        )

    def _merge_reports(self, job: NodeUpgradeJob) -> None:
        """Merge the job's pending reports, unless the job cannot be written now or is being deleted."""
        uid = job.metadata.uid
        if uid not in self._updates.postponed and not job.metadata.deletion_timestamp:
            self._context.merged[uid] = merged_entries(job, self._updates.reports.get(uid, {}), self._context.now)

    def _plan_part(self, _job: NodeUpgradeJob) -> None:
        """Plan the current job up to its next pause. After an exception, nothing is left of it."""
        planning, self._unfinished = self._unfinished, None
        for _ in islice(planning or (), 1):
            self._unfinished = planning

    def _plan_job(self, job: NodeUpgradeJob) -> Iterator[None]:
        """Compute the job's next status if its reports were merged, since the write acknowledges all of them."""
        uid = job.metadata.uid
        if uid not in self._context.merged:
            return
        status = yield from next_status(job, self._context)
        if status != job.status:
            self._statuses[uid] = status

    def _claim_running(self, job: NodeUpgradeJob) -> None:
        """Claim the nodes that the job has, or may have, InProgress.

        A deleted job claims nothing once Beehive's finalizer is removed, however long other finalizers keep it.
        """
        if not job.metadata.deletion_timestamp or kind_of(job).finalizer in (job.metadata.finalizers or ()):
            _claim(self._context.taken, self._nodes_in(IN_PROGRESS, job), job)

    def _claim_pending(self, job: NodeUpgradeJob) -> None:
        """Register the job's interest in its Pending nodes or, before Init, in the nodes that it would select.

        A job that waits for a window or for its workloads claims nothing, so that an urgent job need not wait too. Nor
        does a job that does not disrupt its nodes, or one that waits for the hosts that it has changed to recover.
        """
        if awaits_recovery(job.status):
            return
        if job.spec.suspend or job.spec.abort or job.metadata.deletion_timestamp or not kind_of(job).disrupts:
            return
        names = selected(job.spec, self._context.nodes) if begins(job) else self._nodes_in(PENDING, job)
        if job.spec.windows and not begins(job):
            names = [name for name in names if self._is_in_window(job, name)]
        if job.spec.wait_for:
            held_up = held_up_nodes(job, names, self._context)
            names = [name for name in names if name not in held_up]
        _claim(self._context.wanted, names, job)

    def _is_in_window(self, job: NodeUpgradeJob, node: str) -> bool:
        """Return whether the node's window is open, and plan again when it closes."""
        state = window_of(job, self._context.nodes.get(node), self._context.now)
        if state.is_open and state.changes_at < math.inf:
            self._context.requeue_times.append(state.changes_at)
        return state.is_open

    def _nodes_in(self, phase: str, job: NodeUpgradeJob) -> list[str]:
        """Return the nodes in this phase, according to the stored status or any unanswered write."""
        statuses = (job.status, *self._updates.unanswered.get(job.metadata.uid, ()))
        still_open = (status for status in statuses if status.phase not in (COMPLETED, FAILURE))
        return [entry.node_name for status in still_open for entry in entries_of(status) if entry.phase == phase]

    def _collect_starts(self, job: NodeUpgradeJob) -> None:
        """Collect the stored assignments, except those that this plan or an unanswered write withdraws."""
        uid = job.metadata.uid
        if job.spec.abort or job.metadata.deletion_timestamp or job.status.phase != IN_PROGRESS:
            return

        # `later` are the statuses that may replace the stored one. An assignment is closed if one of them has ended or
        # requeued it, or if its host has already reported success.
        later = [*self._updates.unanswered.get(uid, ())]
        if uid in self._statuses:
            later.append(self._statuses[uid])
        closed = {
            (entry.node_name, entry.attempt)
            for status in later
            for entry in entries_of(status)
            if entry.phase != IN_PROGRESS or entry.reason_code in AFTER_SUCCESS
        }
        for entry in entries_of(job.status):
            adopted = entry.attempt > 0  # otherwise another controller assigned it, and it must be adopted first
            unfinished = entry.phase == IN_PROGRESS and entry.reason_code not in AFTER_SUCCESS
            if unfinished and adopted and (entry.node_name, entry.attempt) not in closed:
                start = Start(uid, entry.node_name, entry.attempt)
                if not job.spec.windows or self._is_in_window(job, entry.node_name):
                    self._start.append(start)
                else:
                    self._outside_window.append(start)


def _claim(holders: dict[str, Holder], names: Iterable[str], job: NodeUpgradeJob) -> None:
    """Claim for the job each of these nodes that no earlier job has claimed."""
    holder = Holder(job.metadata.uid, job.metadata.name, kind_of(job).disrupts)
    for name in names:
        holders.setdefault(name, holder)

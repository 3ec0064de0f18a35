"""Act on the stored assignments: take each node through the preparation steps, and then start or cancel it.

A node is assigned when its entry is stored as InProgress. Its owner is the job and the attempt of that entry. The
preparation steps, such as the cordon and the drain, are listed in `features/table.py`.
"""

from collections.abc import Mapping, Sequence
from itertools import chain

from beehive.api.objects.kinds import disrupts
from beehive.api.objects.nodeupgradejob import IN_PROGRESS, NodeEntry, NodeUpgradeJob
from beehive.messages.kubernetes import Rejected
from beehive.messages.tasks import StartTask
from modules.taskmanager.cloud.features.base import Feature, PreparationStep
from modules.taskmanager.cloud.rules.auto_suspension import is_auto_suspended, needs_auto_suspension
from modules.taskmanager.cloud.rules.commands import start_task
from modules.taskmanager.cloud.rules.entries import attempt_of
from modules.taskmanager.cloud.rules.model import End, Plan, PreparationProgress, Start, Wait
from modules.taskmanager.cloud.rules.ownership import Owner
from modules.taskmanager.cloud.term import Term


class Assignments:
    """The assigned nodes of one leader term. A node passes the steps in order, and is started after the last one."""

    def __init__(self, term: Term, features: Sequence[Feature]) -> None:
        self._term = term
        self._cache = term.cache
        self._features = features
        self._steps = [feature for feature in features if isinstance(feature, PreparationStep)]
        self._needed_steps = self._steps
        """The steps that apply to at least one job with work left, or all steps if there is no such job."""
        self._unprepared: set[str] = set()
        """The assigned nodes that have yet to pass all steps."""
        self._prepared_at: dict[str, float] = {}
        """The wall-clock time at which this leader finished preparing each node."""
        self._startable: dict[str, Start] = {}
        """By node, the stored assignment that the last plan has confirmed."""

    def find_owners(self) -> None:
        """Recompute from the stored statuses which job and attempt owns each node.

        A job that Beehive suspends automatically owns only the nodes that are already cordoned for it. It keeps
        those because, while KubeEdge's CRD is installed, even a running job looks as if it needed to be suspended.
        """
        cache = self._cache
        former = self._cache.owners
        now = self._term.environment.now()
        suspended = {
            uid
            for uid, state in cache.unsettled.items()
            if is_auto_suspended(state.job) or needs_auto_suspension(state.job, now)
        }
        jobs = [state.job for state in cache.unsettled.values()]
        # Without any job, every step still runs, so that each sees that no node is assigned any more.
        self._needed_steps = [step for step in self._steps if not jobs or any(map(step.applies_to, jobs))]
        cache.owners = {
            entry.node_name: Owner(
                state.job.metadata.name,
                state.uid,
                attempt_of(entry, state.job.status),
                entry.historic_version,
                disrupts(state.job.spec, cache.nodes.get(entry.node_name)),
            )
            for state, entry in cache.in_flight()
            if not state.deleting
            if state.uid not in suspended or cache.cordon_for(entry.node_name, state.uid)
        }

        # Forget the nodes that are no longer assigned. A node with a new owner must be prepared again.
        self._prepared_at = {node: at for node, at in self._prepared_at.items() if node in cache.owners}
        self._unprepared &= cache.owners.keys()
        self._unprepared.update(
            node for node, owner in cache.owners.items() if former.get(node) != owner and not self._is_prepared(node)
        )

    def progress(self) -> PreparationProgress:
        """Return the state of the preparations for the planner."""
        progress = PreparationProgress(self._unprepared, self._prepared_at)
        for node, obstacle in chain.from_iterable(step.obstacles() for step in self._steps):
            owner = self._cache.owners.get(node)
            match obstacle:
                case Wait() if owner and not self._is_prepared(node):
                    progress.delays[node] = obstacle
                case Rejected():
                    progress.rejections[node] = obstacle.reason
                case End() if owner:
                    progress.ended[Start(owner.uid, node, owner.attempt)] = obstacle
        return progress

    async def prepare(self) -> None:
        """Advance every assigned node through the steps, and undo the steps, last first, on all other nodes."""
        owners = self._cache.owners
        for step in self._needed_steps:
            step.prepare(owners)
            # Only the nodes that have passed this step go on to the next.
            owners = {node: owner for node, owner in owners.items() if step.is_ready(node, owner)}
            await self._term.yielder.after(len(self._cache.owners))
        for node in self._unprepared & owners.keys():
            self._record_prepared(node)
        for step in reversed(self._steps):
            step.release(self._cache.owners)

    async def dispatch(self, plan: Plan) -> None:
        """Start the prepared nodes. Cancel those that are withdrawn, and those of aborted and deleted jobs."""
        dispatcher = self._term.dispatcher
        withdrawn = dict.fromkeys(plan.outside_window, "the maintenance window has closed")
        for feature in self._features:
            withdrawn.update(feature.withdraw(plan.start))
        self._startable = {start.node: start for start in plan.start if start not in withdrawn}
        dispatcher.keep(self._startable)
        unstarted = [
            node
            for node, start in self._startable.items()
            if not dispatcher.has_started(node, start.uid, start.attempt)
        ]
        async for node in self._term.yielder.between(filter(self._is_prepared, unstarted)):
            await self._start(node)
        await self._cancel(withdrawn)

    async def advance(self, node: str, step: PreparationStep) -> None:
        """Continue with a node that may just have completed `step`.

        If all steps are complete, start the node at once. If further steps remain, request a reconcile to begin
        them.
        """
        if self._is_prepared(node):
            self._record_prepared(node)
            await self._start(node)
        elif node in self._cache.owners and step.is_ready(node, self._cache.owners[node]):
            self._term.timer.soon()

    def _is_prepared(self, node: str) -> bool:
        owner = self._cache.owners.get(node)
        return owner is not None and all(step.is_ready(node, owner) for step in self._needed_steps)

    def _record_prepared(self, node: str) -> None:
        if node in self._unprepared:
            self._unprepared.remove(node)
            self._prepared_at[node] = self._term.environment.now()

    async def _start(self, node: str) -> None:
        """Send a start to a prepared node, if the plan and the stored status still agree on its assignment."""
        owner = self._cache.owners[node]
        state = self._cache.job_of(node)
        if state is None or state.stopped:
            return
        entry = state.entry(node)
        if entry is None or entry.phase != IN_PROGRESS or entry.attempt != owner.attempt:
            return
        if self._startable.get(node) != Start(owner.uid, node, owner.attempt):
            return
        # A new session may be another agent's. Its first inventory causes a reconcile.
        if not self._cache.fleet().can_run(node, state.job.spec):
            return
        command = None
        with self._term.guarding(state):
            command = self._build_start(state.job, entry)
        if command is not None:
            await self._term.dispatcher.start(state, entry, command)

    def _build_start(self, job: NodeUpgradeJob, entry: NodeEntry) -> StartTask | None:
        """Return the node's start command as the features amend it, or None if one of them postpones it."""
        node = self._cache.nodes.get(entry.node_name)
        command = start_task(job, entry, self._term.environment.now(), node)
        for feature in self._features:
            amended = feature.amend_start(command, job, entry.node_name)
            if amended is None:
                return None
            command = amended
        return command

    async def _cancel(self, withdrawn: Mapping[Start, str]) -> None:
        for start, why in withdrawn.items():
            if (state := self._cache.states.get(start.uid)) and (entry := state.entry(start.node)):
                await self._term.dispatcher.cancel(state, entry, why)
        for state in self._cache.unsettled.values():
            if state.stopped:
                why = "the job is being deleted" if state.deleting else "the job was aborted"
                for entry in state.in_flight():
                    await self._term.dispatcher.cancel(state, entry, why)

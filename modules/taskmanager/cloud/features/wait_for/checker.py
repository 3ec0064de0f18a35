"""Check a job's `waitFor` in the background while one of its nodes waits for nothing else.

Each job asks each of its sources at most once in a period, however many nodes wait. An entry that refers to the node is
evaluated for a limited number of them, and if none of those may start, the next period takes the next ones.
"""

from functools import partial

from beehive.api.objects.nodeupgradejob import NodeUpgradeJob, NodeUpgradeJobSpec
from beehive.messages.workloads import ListObjects, RunQuery
from modules.clients.expressions.evaluation import NodeVariable
from modules.taskmanager.cloud.features.base import Feature
from modules.taskmanager.cloud.features.wait_for.check import Sources, check, refers_to_node
from modules.taskmanager.cloud.features.wait_for.other_jobs import end_deleted, is_long_over, recall_deleted
from modules.taskmanager.cloud.features.wait_for.rules import WorkloadAnswer, WorkloadFacts
from modules.taskmanager.cloud.job_state import JobState
from modules.taskmanager.cloud.lookup import Lookup
from modules.taskmanager.cloud.rules.model import Plan
from modules.taskmanager.cloud.rules.result import Ok, Result

PERIOD_SECONDS = 10.0
_MIN_NODES = 20
_MAX_NODES = 200
_MAX_CONCURRENT_CHECKS = 2
"""Each may run a child process."""


class WorkloadChecker(Feature):
    """The latest answers for the jobs that have `waitFor`."""

    asks = (ListObjects, RunQuery)

    def set_up(self) -> None:
        self._answers = Lookup[str, WorkloadAnswer](
            self._term,
            lambda uid: uid in self._cache.unsettled,
            PERIOD_SECONDS,
            ok_for=PERIOD_SECONDS,
            max_concurrent=_MAX_CONCURRENT_CHECKS,
        )
        self._existing: dict[str, JobState] | None = None
        """The jobs of the last pass, or None before the first."""
        self._deleted: list[NodeUpgradeJob] = []
        self._longest_pause = 0
        response = self._term.requests.response
        self._sources = Sources(
            lambda selection: response(ListObjects(selection=selection)), lambda query: response(RunQuery(query=query))
        )

    def observe(self) -> WorkloadFacts:
        answers = {uid: result.value for uid, result in self._answers.results() if isinstance(result, Ok)}
        self._remember_deleted()
        return WorkloadFacts(answers, self._deleted)

    def _remember_deleted(self) -> None:
        """Keep each deleted job for as long as the pause of any job that this leader has seen could follow it."""
        now = self._term.environment.now()
        former = self._inherit(now) if self._existing is None else self._existing
        self._existing = {uid: state for uid, state in self._cache.states.items() if not state.deleting}
        for uid in self._existing.keys() - former.keys():
            self._longest_pause = max(self._longest_pause, self._existing[uid].job.spec.pause_seconds or 0)
        for uid in former.keys() - self._existing.keys():
            with self._term.guarding(former[uid]):
                self._deleted.append(end_deleted(former[uid].job, now))
        self._deleted = [job for job in self._deleted if not is_long_over(job, self._longest_pause, now)]

    def _inherit(self, now: float) -> dict[str, JobState]:
        """Recall the jobs that were deleted under earlier leaders, and return the stored ones."""
        states = dict(self._cache.states)
        self._deleted = list(filter(None, (recall_deleted(node, states, now) for node in self._cache.nodes.values())))
        jobs = (*self._deleted, *(state.job for state in states.values()))
        self._longest_pause = max((job.spec.pause_seconds or 0 for job in jobs), default=0)
        return states

    async def act(self, plan: Plan) -> None:
        """Begin the checks that are due. A node that has finished makes the next one due at once."""
        for uid, question in plan.workload_questions.items():
            state = self._cache.states.get(uid)
            if state is None:
                continue
            if question.is_urgent:
                self._answers.expire(uid)
            self._answers.get(uid, partial(self._check, uid, state.job.spec, question.nodes))

    async def _check(self, uid: str, spec: NodeUpgradeJobSpec, waiting: list[str]) -> Result[WorkloadAnswer]:
        """Check the job's `waitFor` entries once, for some of the `waiting` nodes.

        The entries that do not refer to a node come first, because one of them that fails holds up every node.
        """
        asked_at = self._term.environment.now()
        conditions = spec.wait_for or ()
        nodes = self._next_nodes(uid, spec, waiting)
        by_node: dict[str, str | None] | None = None
        for condition in sorted(conditions, key=refers_to_node):
            obstacles = await check(condition, nodes, self._sources)
            if refers_to_node(condition):
                nodes = nodes[: len(obstacles)]
                # Each node keeps the first obstacle that any entry has found for it.
                earlier = by_node or {}
                by_node = {node.name: earlier.get(node.name) or why for node, why in zip(nodes, obstacles, strict=True)}
                continue
            (obstacle,) = obstacles
            if obstacle:
                return Ok(WorkloadAnswer(asked_at, self._term.environment.now(), obstacle))
        return Ok(WorkloadAnswer(asked_at, self._term.environment.now(), None, by_node))

    def _next_nodes(self, uid: str, spec: NodeUpgradeJobSpec, waiting: list[str]) -> list[NodeVariable]:
        """Return the nodes to check now, beginning after those that the last check has found held up."""
        previous = self._answers.peek(uid)
        checked = (previous.value.by_node if isinstance(previous, Ok) else None) or {}
        held_up = [name for name, obstacle in checked.items() if obstacle]
        first = waiting.index(held_up[-1]) + 1 if held_up and held_up[-1] in waiting else 0
        count = min(_MAX_NODES, max(_MIN_NODES, spec.concurrency))
        names = (*waiting[first:], *waiting[:first])[:count]
        nodes = self._cache.nodes
        return [NodeVariable(name, dict(nodes[name].metadata.labels or {})) for name in names if name in nodes]

"""Run the queries that rollouts need in the background, and keep their latest results."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping

import anyio
from anyio.abc import TaskGroup
from anyio.lowlevel import checkpoint_if_cancelled

from beehive.environment import Environment
from beehive.errors import UnavailableError
from beehive.module_metrics import ModuleMetrics
from modules.rollout import metrics as declared
from modules.rollout.plan.model import CheckResult

Query = Callable[[str], Awaitable[tuple[str, ...]]]
"""Runs a query as `prometheus.list_series` does."""
_MAX_CONCURRENT_QUERIES = 8
_MIN_DELAY = 0.01


class Checks:
    """One polling task for each query of each rollout. `on_result` is called after each result."""

    def __init__(
        self,
        query: Query,
        interval: float,
        environment: Environment,
        metrics: ModuleMetrics,
        group: TaskGroup,
        on_result: Callable[[], None],
    ) -> None:
        self._query = query
        self._interval = interval
        self._environment = environment
        self._metrics = metrics
        self._group = group
        self._on_result = on_result
        self._slots = asyncio.Semaphore(_MAX_CONCURRENT_QUERIES)
        self._tasks: dict[str, dict[tuple[str, float], anyio.TaskHandle[None]]] = {}
        """By UID of a rollout, and then by query and end of the soak, the polling task. A new end restarts the task."""
        self._results: dict[str, dict[str, CheckResult]] = {}
        """By UID of a rollout and by query, the latest result."""
        self._judged: dict[str, Mapping[str, CheckResult]] = {}

    def results(self, uid: str) -> Mapping[str, CheckResult]:
        """Return the latest result of each of the rollout's queries."""
        return dict(self._results.get(uid, {}))

    def want(self, uid: str, queries: Collection[str], soak_end: float, judged: Mapping[str, CheckResult]) -> None:
        """Poll these queries for the rollout, and forget its others. Its stored status reflects the `judged` ones."""
        self._judged[uid] = judged
        tasks = self._tasks.setdefault(uid, {})
        results = self._results.setdefault(uid, {})
        wanted = {(query, soak_end) for query in queries}
        for query, former_end in tasks.keys() - wanted:
            tasks.pop((query, former_end)).cancel()
            results.pop(query, None)
        for query, _ in wanted - tasks.keys():
            tasks[query, soak_end] = self._group.create_task(self._poll(uid, query, soak_end, results))

    def keep(self, uids: Collection[str]) -> None:
        """Stop the queries of all other rollouts."""
        for uid in self._tasks.keys() - set(uids):
            self.want(uid, (), 0.0, {})
            del self._tasks[uid], self._results[uid], self._judged[uid]

    async def _poll(self, uid: str, query: str, soak_end: float, results: dict[str, CheckResult]) -> None:
        """Run the query at each interval, and once more when the soak ends.

        A result with a series stays until a pass has stored its verdict, so that a later one cannot hide a failure.
        """
        while True:
            result = await self._ask(query)
            await checkpoint_if_cancelled()  # The result of a forgotten query must not be stored.
            results[query] = result
            self._metrics.add(declared.CHECKS, _outcome_of(result))
            self._on_result()
            delay = self._interval
            if result.asked_at < soak_end:
                until_soak_end = max(_MIN_DELAY, soak_end - self._environment.now())
                delay = min(delay, until_soak_end)
            await asyncio.sleep(delay)
            while result.series and self._judged.get(uid, {}).get(query) is not result:  # noqa: ASYNC110
                await asyncio.sleep(self._interval)

    async def _ask(self, query: str) -> CheckResult:
        async with self._slots:
            asked_at = self._environment.now()
            try:
                return CheckResult(asked_at, series=await self._query(query))
            except UnavailableError as error:
                return CheckResult(asked_at, error=error.reason)


def _outcome_of(result: CheckResult) -> str:
    """Return the result's label in the metric of checks."""
    if result.series:
        return "failed"
    return "unavailable" if result.error else "passed"

"""What all parts of the controller share during one leader term."""

import logging
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

from anyio.abc import TaskGroup

from beehive.environment import Environment
from beehive.error_boundary import ErrorBoundary
from beehive.messages.etcd import QuorumEvaluated
from beehive.module import Endpoint
from beehive.module_metrics import ModuleMetrics
from modules.taskmanager.cloud.cache import ClusterCache
from modules.taskmanager.cloud.dispatcher import Dispatcher
from modules.taskmanager.cloud.job_state import JobState
from modules.taskmanager.cloud.metrics import ERRORS
from modules.taskmanager.cloud.requests import AsyncRequests
from modules.taskmanager.cloud.requeue import RequeueTimer
from modules.taskmanager.cloud.rules.model import Start
from modules.taskmanager.cloud.yielder import Yielder
from modules.taskmanager.config import CloudConfig


@dataclass(slots=True)
class LastingState:
    """What the controller keeps from one term to the next, because no list would bring it back."""

    quorum: QuorumEvaluated | None = None
    """The latest verdict on etcd's quorum, which also says which Nodes run etcd."""
    is_api_reachable: bool = True
    has_cloudcore: bool = False
    upstream_starts: set[Start] = field(default_factory=set)
    """The starts that an upstream EdgeCore may have received. A restored etcd may have lost these assignments."""


class Term:
    """The cache, the clocks and the means of communication of one leader term."""

    def __init__(
        self,
        number: int,
        endpoint: Endpoint,
        group: TaskGroup,
        config: CloudConfig,
        environment: Environment,
        metrics: ModuleMetrics,
        leads: Callable[[], bool],
        lasting: LastingState,
    ) -> None:
        self.number = number
        self.endpoint = endpoint
        self.config = config
        self.environment = environment
        self.metrics = metrics
        self.lasting = lasting
        self.cache = ClusterCache(config)
        self.timer = RequeueTimer(environment.now)
        self.yielder = Yielder(leads)
        self.requests = AsyncRequests(number, endpoint, group, config.request_timeout)
        self.dispatcher = Dispatcher(endpoint, self.cache, environment, metrics, self.yielder, lasting.upstream_starts)
        self.cleanups: list[Callable[[], None]] = []
        """Functions that run at the start of each reconcile, to forget what is no longer needed."""
        self._boundary = ErrorBoundary("the plan of a job", environment, logging.getLogger(__name__))

    def reconcile_when_writable(self, state: JobState | None) -> None:
        """Schedule a reconcile for the job's next write. The response to a running write causes one anyway."""
        if state is not None and not state.write.is_in_flight:
            self.timer.batch(state.write.next_at(self.timer.now, ends_job=state.may_end()))

    @contextmanager
    def guarding(self, state: JobState) -> Iterator[None]:
        """Quarantine the job until its spec changes if the block raises, so that the other jobs continue.

        The block must not await, or this would also catch the LeadershipLostError that ends a term.
        """
        with self._boundary.guarding(job=state.job.metadata.name) as guard:
            yield
        if guard.incident and not state.is_quarantined:
            state.quarantined_generation = state.job.metadata.generation
            state.incident = guard.incident
            self.metrics.add(ERRORS, "plan")
            self.timer.soon()

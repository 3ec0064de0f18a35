"""Look up image digests for jobs that are about to start. The results are stored only in the job's Init status."""

from collections.abc import Mapping

from beehive.api.nodeupgradejob import RegistryAPI
from beehive.backoff import doubling
from beehive.messages.images import Digests, LookUpDigests, NoDigests
from beehive.messages.kubernetes import RecordEvent, Unreachable
from modules.taskmanager.cloud.cache import ClusterCache
from modules.taskmanager.cloud.features.images.rules import registry_to_query
from modules.taskmanager.cloud.job_state import JobErrorBoundary, JobState
from modules.taskmanager.cloud.requests import AsyncRequests, DigestsFound
from modules.taskmanager.cloud.requeue import RequeueTimer
from modules.taskmanager.config import CloudConfig

_TRIES = 5
"""How often a lookup is tried while it fails with transient errors. After that, the job fails with the last error."""


class _Lookup:
    """The state of one job's digest lookup."""

    def __init__(self, config: CloudConfig) -> None:
        self.found: Mapping[str, str] | str | None = None
        self.tries = 0
        self.at = 0.0
        """The earliest time of the next try, on the event loop's clock."""
        self.running = False
        self.delays = doubling(config.initial_backoff, config.max_backoff)


class DigestResolver:
    """The digest lookups of one leader term."""

    def __init__(
        self,
        cache: ClusterCache,
        requests: AsyncRequests,
        timer: RequeueTimer,
        boundary: JobErrorBoundary,
        config: CloudConfig,
    ) -> None:
        self._cache = cache
        self._requests = requests
        self._timer = timer
        self._boundary = boundary
        self._config = config
        self._lookups: dict[str, _Lookup] = {}

    def reconcile(self) -> dict[str, Mapping[str, str] | str]:
        """Start the lookups that are due. Return the finished ones by job UID, each as digests or an error message."""
        found = (
            (state, self._registry_of(state)) for state in self._cache.unsettled.values() if not state.is_quarantined
        )
        wanting = {state.uid: (state, registry) for state, registry in found if registry}
        self._lookups = {uid: self._lookups.get(uid) or _Lookup(self._config) for uid in wanting}
        for uid, lookup in self._lookups.items():
            if lookup.found is not None or lookup.running:
                continue
            if lookup.at > self._timer.now:
                self._timer.soon(lookup.at)
            else:
                self._start(*wanting[uid], lookup)
        return {uid: one.found for uid, one in self._lookups.items() if one.found is not None}

    def _registry_of(self, state: JobState) -> RegistryAPI | None:
        registry = None
        with self._boundary.job(state):
            registry = registry_to_query(state.job)
        return registry  # noqa: RET504 - the error boundary may swallow an exception

    def _start(self, state: JobState, registry: RegistryAPI, lookup: _Lookup) -> None:
        spec, uid, term = state.job.spec, state.uid, self._requests.term
        lookup.running, lookup.tries = True, lookup.tries + 1
        request = LookUpDigests(host=registry.host, token=registry.token, image=spec.image, version=spec.version)

        def then(answer: Digests | NoDigests | Unreachable, _: float) -> DigestsFound:
            found = NoDigests(answer.reason, may_pass=True) if isinstance(answer, Unreachable) else answer
            return DigestsFound(term=term, uid=uid, answer=found)

        self._requests.ask(request, then)

    def handle_response(self, result: DigestsFound) -> None:
        """Handle the response to a lookup."""
        lookup = self._lookups.get(result.uid)
        if lookup is None:
            return
        lookup.running = False
        match result.answer:
            case Digests(by_architecture=digests):
                lookup.found = digests
            case NoDigests(reason=why, may_pass=True) if lookup.tries >= _TRIES:
                lookup.found = f"{why}; gave up after {lookup.tries} tries"
            case NoDigests(reason=why, may_pass=True):
                lookup.at = self._timer.now + next(lookup.delays)
                self._record_delay(result.uid, f"{why}; retrying")
            case NoDigests(reason=why):
                lookup.found = why

    def _record_delay(self, uid: str, why: str) -> None:
        """Emit an Event that explains why the job's start is delayed."""
        if state := self._cache.states.get(uid):
            name = state.job.metadata.name
            note = f"waiting for the image's digests: {why}"
            event = RecordEvent(
                kind="NodeUpgradeJob", name=name, uid=uid, warning=True, reason="DigestsAwaited", note=note
            )
            self._requests.record_events((event,))

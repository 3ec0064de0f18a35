"""Look up image digests for jobs that are about to start. The results are stored only in the job's Init status."""

from collections.abc import Mapping
from functools import partial

from beehive.api.objects.nodeupgradejob import KIND, NodeUpgradeJobSpec, RegistryAPI
from beehive.messages.images import Digests, LookUpDigests
from beehive.messages.kubernetes import RecordEvent, Unreachable
from modules.taskmanager.cloud.features.base import Feature
from modules.taskmanager.cloud.features.images.rules import DigestFacts, registry_to_query
from modules.taskmanager.cloud.lookup import Lookup
from modules.taskmanager.cloud.rules.result import Failed, Ok, Pending, Result

_TRIES = 5
"""How often a lookup is tried while it fails with transient errors. After that, the job fails with the last error."""


class DigestResolver(Feature):
    """The digest lookups, by job UID."""

    asks = (LookUpDigests,)

    def set_up(self) -> None:
        self._lookups = Lookup[str, Mapping[str, str]](
            self._term,
            lambda uid: uid in self._cache.beginning,
            retry_after=self._term.config.initial_backoff,
            max_retry_after=self._term.config.max_backoff,
            max_tries=_TRIES,
            on_result=self._report_delay,
        )

    def observe(self) -> DigestFacts:
        digests = {}
        for uid, state in self._cache.beginning.items():
            with self._term.guarding(state):
                if registry := registry_to_query(state.job):
                    digests[uid] = self._lookups.get(uid, partial(self._fetch, registry, state.job.spec))
        return DigestFacts(digests)

    async def _fetch(self, registry: RegistryAPI, spec: NodeUpgradeJobSpec) -> Result[Mapping[str, str]]:
        request = LookUpDigests(host=registry.host, token=registry.token, image=spec.image, version=spec.version)
        answer = await self._term.requests.response(request)
        if isinstance(answer, Digests):
            return Ok(answer.by_architecture)
        return Pending(answer.reason) if isinstance(answer, Unreachable) or answer.may_pass else Failed(answer.reason)

    def _report_delay(self, uid: str, result: Result[object]) -> None:
        """Emit an Event for each try that delays the job's start."""
        if isinstance(result, Pending) and (state := self._cache.states.get(uid)):
            name = state.job.metadata.name
            note = f"waiting for the image's digests: {result.reason}; retrying"
            event = RecordEvent(kind=KIND, name=name, uid=uid, warning=True, reason="DigestsAwaited", note=note)
            self._term.requests.record_events((event,))
        self._timer.soon()

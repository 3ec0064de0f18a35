"""Look up image digests for jobs that are about to start. The results are stored only in the job's Init status."""

from collections.abc import Mapping

from beehive.api.nodeupgradejob import RegistryAPI
from beehive.backoff import doubling
from beehive.messages.images import Digests, LookUpDigests, NoDigests
from beehive.messages.kubernetes import RecordEvent, Unreachable
from modules.taskmanager.cloud.cache import ClusterCache
from modules.taskmanager.cloud.job_state import JobState
from modules.taskmanager.cloud.plan import registry_to_ask
from modules.taskmanager.cloud.quarantine import JobErrorBoundary
from modules.taskmanager.cloud.requests import AsyncRequests
from modules.taskmanager.cloud.requeue import RequeueTimer
from modules.taskmanager.cloud.results import DigestsFound
from modules.taskmanager.config import CloudConfig

_TRIES = 5
"""How often a lookup is tried while it fails with transient errors. After that, the job fails with the last error."""


class _Question:
    """The state of one job's digest lookup."""

    def __init__(self, config: CloudConfig) -> None:
        self.found: Mapping[str, str] | str | None = None
        self.tries = 0
        self.at = 0.0
        """The earliest time of the next try, on the event loop's clock."""
        self.asked = False
        self.delays = doubling(config.initial_backoff, config.max_backoff)


class DigestResolver:
    """The digest lookups of one leader term."""

    def __init__(
        self,
        books: ClusterCache,
        background: AsyncRequests,
        alarm: RequeueTimer,
        aside: JobErrorBoundary,
        config: CloudConfig,
    ) -> None:
        self._books = books
        self._background = background
        self._alarm = alarm
        self._aside = aside
        self._config = config
        self._questions: dict[str, _Question] = {}

    def look(self) -> dict[str, Mapping[str, str] | str]:
        """Start the lookups that are due. Return the finished ones by job UID, each as digests or an error message."""
        found = ((desk, self._registry_of(desk)) for desk in self._books.desks.values() if not desk.is_aside)
        wanting = {desk.uid: (desk, registry) for desk, registry in found if registry}
        self._questions = {uid: self._questions.get(uid) or _Question(self._config) for uid in wanting}
        for uid, question in self._questions.items():
            if question.found is not None or question.asked:
                continue
            if question.at > self._alarm.now:
                self._alarm.soon(question.at)
            else:
                self._ask(*wanting[uid], question)
        return {uid: one.found for uid, one in self._questions.items() if one.found is not None}

    def _registry_of(self, desk: JobState) -> RegistryAPI | None:
        registry = None
        with self._aside.job(desk):
            registry = registry_to_ask(desk.job)
        return registry  # noqa: RET504 - the error boundary may swallow an exception

    def _ask(self, desk: JobState, registry: RegistryAPI, question: _Question) -> None:
        spec, uid, term = desk.job.spec, desk.uid, self._background.term
        question.asked, question.tries = True, question.tries + 1
        request = LookUpDigests(host=registry.host, token=registry.token, image=spec.image, version=spec.version)

        def then(answer: Digests | NoDigests | Unreachable, _: float) -> DigestsFound:
            found = NoDigests(answer.reason, may_pass=True) if isinstance(answer, Unreachable) else answer
            return DigestsFound(term=term, uid=uid, answer=found)

        self._background.ask(request, then)

    def answered(self, note: DigestsFound) -> None:
        """Handle the response to a lookup."""
        question = self._questions.get(note.uid)
        if question is None:
            return
        question.asked = False
        match note.answer:
            case Digests(by_architecture=digests):
                question.found = digests
            case NoDigests(reason=why, may_pass=True) if question.tries >= _TRIES:
                question.found = f"{why}; asked {question.tries} times"
            case NoDigests(reason=why, may_pass=True):
                question.at = self._alarm.now + next(question.delays)
                self._tell(note.uid, f"{why}; it is asked again")
            case NoDigests(reason=why):
                question.found = why

    def _tell(self, uid: str, why: str) -> None:
        """Emit an Event that explains why the job's start is delayed."""
        if desk := self._books.desks.get(uid):
            name = desk.job.metadata.name
            note = f"the start waits for the image's digests: {why}"
            event = RecordEvent(
                kind="NodeUpgradeJob", name=name, uid=uid, warning=True, reason="DigestsAwaited", note=note
            )
            self._background.tell((event,))

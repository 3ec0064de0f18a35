"""One job, and what is pending for it: words that no status holds yet, and writes of which it is not known whether they
stand."""

from collections import deque
from collections.abc import Callable

from msgspec import Struct
from msgspec.structs import replace

from beehive.api.node import Node
from beehive.api.nodeupgradejob import (
    COMPLETED,
    FAILURE,
    FINALIZER,
    IN_PROGRESS,
    NEW,
    JobStatus,
    NodeEntry,
    NodeUpgradeJob,
)
from beehive.backoff import doubling
from beehive.messages.fleet import Heard
from beehive.messages.tasks import TaskReport
from modules.taskmanager.cloud.plan import begins
from modules.taskmanager.cloud.plan.phases import is_retried
from modules.taskmanager.cloud.plan.rate_limit import Bucket
from modules.taskmanager.config import CloudConfig

MOST_SAID = 64
"""Unwritten words kept for one node of one job; what is more is not acknowledged, so the node repeats it."""
SET_BACK = "it is older in the API server than it was, as when etcd was restored; everything is read anew"


class PendingReport(Struct, frozen=True):
    """A report that stands in no status yet, and what it came in."""

    report: TaskReport
    heard: Heard


class JobState:
    """One job, and what is pending for it."""

    def __init__(self, job: NodeUpgradeJob, config: CloudConfig, now: float) -> None:
        self.job = job
        self.bucket = Bucket(config.burst, config.flush, now)
        self.not_before = 0.0
        """On the loop's clock: no write before that, because the last one was not answered."""
        self.base = job.status
        """What stood when the last write began; the watch may show it before its answer comes."""
        self.decided_on = ""
        """resourceVersion that the last write was decided on; the watch may show a newer one before the answer."""
        self.writing = False
        """A write is under way; the job is not planned until its answer is in."""
        self.unanswered: list[JobStatus] = []
        """Statuses that may stand in the API server, or not; of tries that differ only in their times, the last."""
        self.said: dict[str, deque[PendingReport]] = {}
        self.in_write: dict[str, int] = {}
        """Node -> how many of its words the write under way holds."""
        self.denied: JobStatus | None = None
        """What the API server refused for good: it is not asked to take the same again."""
        self.trouble = ""
        """Why the last write did not stand, as far as somebody should look; empty when it did."""
        self.aside = -1
        """Generation for which the plan failed; -1: none."""
        self.incident = ""
        """Where the log tells how."""
        self.releasing = False
        """This leader has tried to remove the finalizer since the job finished."""
        self.released = False
        """This leader removed the finalizer after the job finished. It does not do so twice: KubeEdge's controller, if
        it still runs, adds the same finalizer back, and both would write without end."""
        self._config = config
        self._delays = doubling(config.retry_first, config.retry_cap)
        self._refusal = ""
        self._places: dict[str, int] | None = None

    @property
    def uid(self) -> str:
        return self.job.metadata.uid

    @property
    def deleting(self) -> bool:
        return self.job.metadata.deletion_timestamp is not None

    @property
    def stopped(self) -> bool:
        """It was aborted or deleted: nobody is started any more, marked or not."""
        return self.deleting or self.job.spec.abort

    @property
    def is_ours(self) -> bool:
        """It carries our finalizer."""
        return FINALIZER in (self.job.metadata.finalizers or ())

    @property
    def is_aside(self) -> bool:
        """Its plan failed, and its spec is still the same."""
        return self.aside == self.job.metadata.generation

    @property
    def is_stuck(self) -> bool:
        """Nobody is to wait for it: it is set aside, refused for good, or cannot even be begun."""
        return self.is_aside or self.denied is not None or (bool(self.trouble) and begins(self.job))

    @property
    def open(self) -> bool:
        return self.job.status.phase not in (COMPLETED, FAILURE)

    @property
    def active(self) -> bool:
        """The job is open, or a retry is about to reopen it. It needs the finalizer before it is planned."""
        return self.open or is_retried(self.job)

    @property
    def is_foreign(self) -> bool:
        """It is under way by a status that is not as we write it: by KubeEdge's controller, or read under a definition
        that lacks fields. No attempt in it tells anything until we have written it."""
        return self.open and self.job.status.phase != NEW and not self.job.status.observed_generation

    def entry(self, node: str) -> NodeEntry | None:
        """The node's entry as it stands."""
        entries = self.job.status.node_status or ()
        if self._places is None:
            self._places = {entry.node_name: index for index, entry in enumerate(entries)}
        place = self._places.get(node)
        return None if place is None else entries[place]

    def in_flight(self) -> list[NodeEntry]:
        """Its entries in flight, as they stand."""
        entries = self.job.status.node_status or () if self.open else ()
        return [entry for entry in entries if entry.phase == IN_PROGRESS]

    def adopt(self, job: NodeUpgradeJob) -> bool:
        """Take the object if it is not older than what we have."""
        if is_older(job, self.job):
            return False
        if job.status.node_status is not self.job.status.node_status:
            self._places = None
        self.job = job
        return True

    def hear(self, said: PendingReport) -> bool:
        """Keep it until it is written; False when there is no room. A repetition takes the place of the first: one
        acknowledgement is enough for both, and an outage of hours costs no memory."""
        words = self.said.setdefault(said.heard.node, deque())
        for index, one in enumerate(words):
            if one.report == said.report and not (one.heard.ticket or said.heard.ticket):
                words[index] = said
                return True
        if len(words) >= MOST_SAID:
            return False
        words.append(said)
        return True

    def reports(self) -> dict[str, tuple[TaskReport, ...]]:
        """What the nodes said and no status holds."""
        return {node: tuple(one.report for one in words) for node, words in self.said.items()}

    def begin_write(self, status: JobStatus, planned: bool = True) -> None:
        """The write of this status is under way; a `planned` one holds everything that was heard so far."""
        self.begin()
        self.base = self.job.status
        self.in_write = {node: len(words) for node, words in self.said.items()} if planned else {}
        if self.unanswered and is_alike(self.unanswered[-1], status):
            self.unanswered.pop()
        self.unanswered.append(status)

    def begin(self) -> None:
        """A write is under way, of the status or of something else."""
        self.writing, self.decided_on = True, self.job.metadata.resource_version

    def is_news(self, job: NodeUpgradeJob) -> bool:
        """Is it another one than the last write was decided on? The same version reads otherwise once Beehive's
        definition is in the place of one that lacks fields."""
        return job.metadata.resource_version != self.decided_on or job.status != self.job.status

    def written(self) -> list[PendingReport]:
        """The write was answered: it stands. What it held, to be acknowledged."""
        seen = []
        for node, count in self.in_write.items():
            words = self.said[node]
            seen += [words.popleft() for _ in range(count)]
            if not words:
                del self.said[node]
        self._stands()
        return seen

    def found(self) -> bool:
        """Does a write stand that was never answered? Its words are still here: `take_standing` finds them."""
        if self.writing or not self._is_unanswered():
            return False
        self._stands()
        return True

    def _is_unanswered(self) -> bool:
        """What stands is what one of the unanswered tries wrote."""
        status = self.job.status
        return status in self.unanswered or (
            status is not self.base and any(is_alike(one, status) for one in self.unanswered)
        )

    def _stands(self) -> None:
        self.settled()
        self.denied, self._refusal, self.trouble = None, "", ""
        self._delays = doubling(self._config.retry_first, self._config.retry_cap)

    def settled(self) -> None:
        """What the last writes came to is known."""
        self.writing = False
        self.in_write = {}
        self.unanswered = []

    def overtaken(self) -> None:
        """The last write came too late: what stands is somebody else's, or one of ours that was never answered."""
        stands = self._is_unanswered()
        self.settled()
        if stands:
            self.unanswered = [self.job.status]

    def unknown(self, now: float) -> None:
        """It is not known whether the last write stands: try again later."""
        self.writing = False
        self.in_write = {}
        self.not_before = now + next(self._delays)

    def refused(self, now: float, why: str, for_good: bool) -> bool:
        """The last write was refused. True when it is the first time that this is said."""
        self.denied = self.unanswered[-1] if self.unanswered and for_good else None
        self.settled()
        self.not_before = now + next(self._delays)
        news, self._refusal = why != self._refusal, why
        return news

    def take_standing(self, stands: Callable[[PendingReport], bool]) -> tuple[PendingReport, ...]:
        """Take out the words that the status holds; of each node in order, up to the first that it does not."""
        seen: list[PendingReport] = []
        for node, words in list(self.said.items()):
            while words and stands(words[0]):
                seen.append(words.popleft())
            if not words:
                del self.said[node]
        return tuple(seen)

    def drop_said(self) -> list[PendingReport]:
        """Everything unwritten, which nobody will write any more."""
        everything = [one for words in self.said.values() for one in words]
        self.said = {}
        self.in_write = {}
        return everything


def is_older(one: NodeUpgradeJob | Node, other: NodeUpgradeJob | Node) -> bool:
    """By resourceVersion, where both are numbers; otherwise the newcomer is believed, and a 409 would tell."""
    return went_back(one, other.metadata.resource_version)


def went_back(one: NodeUpgradeJob | Node, theirs: str) -> bool:
    """It is older than this resourceVersion, such as the one that a write was decided on."""
    mine = one.metadata.resource_version
    return mine.isdecimal() and theirs.isdecimal() and int(mine) < int(theirs)


def is_alike(one: JobStatus, other: JobStatus) -> bool:
    """The same but for times."""
    return one.done == other.done and _timeless(one) == _timeless(other)


def _timeless(status: JobStatus) -> JobStatus:
    entries = tuple(replace(entry, since="") for entry in status.node_status or ())
    said = tuple(replace(one, last_transition_time="") for one in status.conditions or ())
    return replace(status, start_time=None, completion_time=None, node_status=entries, conditions=said)

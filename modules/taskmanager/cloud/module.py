"""The controller's message loop, which tracks leadership, fills the cache and triggers reconciles.

Slow calls run in the background, and their responses return as messages to this module (`results.py`). The controller
acts only within the leader lease from the last `LeadershipChanged`. Each new leader term starts by listing all jobs,
nodes and sessions again.
"""

import asyncio
import contextlib

from beehive.backoff import doubling
from beehive.environment import Environment
from beehive.errors import PeerFailedError, RequestTimeoutError, UndeliverableError
from beehive.message import Lagged, Message
from beehive.messages.etcd import QuorumEvaluated
from beehive.messages.fleet import ListOnline, NodeMessage, NodeOffline, NodeOnline, PostResult, SendToNode
from beehive.messages.images import LookUpDigests
from beehive.messages.kubernetes import (
    JobChanged,
    JobGone,
    LeadershipChanged,
    ListJobs,
    ListNodes,
    NodeChanged,
    NodeGone,
    PatchJob,
    PatchJobStatus,
    PatchNode,
    RecordEvent,
    StoreRestored,
)
from beehive.module import Endpoint
from beehive.module_metrics import ModuleMetrics
from beehive.router import Kinds
from modules.taskmanager.cloud import metrics as shown
from modules.taskmanager.cloud.reconciler import Reconciler
from modules.taskmanager.cloud.results import DigestsFound, JobWritten, LookedUp, NodeWritten, StatusWritten
from modules.taskmanager.cloud.yielder import LeadershipLostError
from modules.taskmanager.config import CloudConfig

_NOTES = (StatusWritten, JobWritten, NodeWritten, LookedUp, DigestsFound)


class CloudTaskManager:
    """The NodeUpgradeJob controller. It assigns nodes in a job's status, then cordons them, then starts them."""

    accepts: Kinds = (
        JobChanged, JobGone, NodeChanged, NodeGone, LeadershipChanged, NodeOnline, NodeOffline, NodeMessage,
        QuorumEvaluated, StoreRestored, Lagged, *_NOTES,
    )  # fmt: skip
    sends: Kinds = (SendToNode, PostResult, RecordEvent, *_NOTES)
    asks: Kinds = (ListJobs, ListNodes, ListOnline, PatchJobStatus, PatchJob, PatchNode, LookUpDigests)

    def __init__(self, config: CloudConfig, world: Environment) -> None:
        self._config = config
        self._world = world
        self._number = 0
        self._term: Reconciler
        self._until = 0.0
        """The end of the leader lease, on the event loop's clock."""
        self._read_at: float | None = None
        """When to list all jobs, nodes and sessions, on the event loop's clock. It is None while the cache is in
        sync.
        """
        self._fresh = True
        self.figures = ModuleMetrics(*shown.ALL)
        for metric, labels in shown.FROM_THE_START:
            self.figures.begin(metric, *labels)

    @property
    def warning(self) -> str:
        """A description of the job and Node writes that are failing, or an empty string."""
        if not self._number:
            return ""
        desks = tuple(self._term.books.desks.values())
        jobs = [(desk.job.metadata.name, desk.trouble) for desk in desks if desk.trouble]
        kinds = {"job": jobs, "node": self._term.node_troubles()}
        return "; ".join(_unwritten(kind, troubles) for kind, troubles in kinds.items() if troubles)

    async def run(self, endpoint: Endpoint) -> None:
        self._endpoint = endpoint
        self._loop = asyncio.get_running_loop()
        async with asyncio.TaskGroup() as self._group:
            self._begin()
            endpoint.ready()
            async for envelope in endpoint.messages(until=self._alarm):
                with contextlib.suppress(LeadershipLostError):
                    if envelope is not None:
                        await self._take(envelope.body)
                    if self._leads() and self._term.alarm.is_due():
                        await self._look()
            self._term.background.end()

    # ---- leadership --------------------------------------------------------------------------------------------

    def _leads(self) -> bool:
        return self._until > self._loop.time()

    def _alarm(self) -> float | None:
        return self._term.alarm.next() if self._leads() else None

    def _grant(self, until: float) -> None:
        """Extend the current term if the lease was renewed without a gap. Otherwise start a new term."""
        led, self._until = self._leads(), until
        if not (led and self._leads()):
            self._term.background.end()
            self._begin()
        self._term.alarm.soon()

    def _begin(self) -> None:
        """Start a new term with an empty cache, and schedule a full list."""
        legacy_told = self._term.telling.legacy_told if self._number else set()
        self._number += 1
        self._term = Reconciler(
            self._number, self._endpoint, self._group, self._config, self._world, self.figures, self._leads
        )
        self._term.telling.legacy_told = legacy_told  # a restored etcd may have lost these assignments
        if not self._endpoint.may_hear(QuorumEvaluated):
            self._term.books.judge(())
        self._delays = doubling(self._config.initial_backoff, self._config.max_backoff)
        self._read_at, self._fresh = self._loop.time(), True

    def _begin_again(self) -> None:
        """Start a new term after an etcd restore, keeping only what did not come from the API server."""
        former = self._term
        former.background.end()
        self._begin()
        self._term.books.critical = former.books.critical

    # ---- messages ----------------------------------------------------------------------------------------------

    async def _take(self, body: Message) -> None:
        if isinstance(body, LeadershipChanged):
            self._grant(body.until)
        elif self._leads():
            await self._take_as_leader(body)
        elif isinstance(body, NodeMessage):
            await self._term.telling.not_yet(body)

    async def _take_as_leader(self, body: Message) -> None:
        match body:
            case StatusWritten() | JobWritten() | NodeWritten() | LookedUp() | DigestsFound():
                if body.term == self._number:
                    await self._term.take(body)
            case NodeMessage():
                await self._hear(body)
            case NodeChanged(node=node):
                self._term.node_changed(node)
            case JobChanged(job=job):
                self._term.job_changed(job)
            case QuorumEvaluated(critical_nodes=critical):
                if self._term.books.judge(critical):
                    self._term.alarm.soon()
            case Lagged():
                self._read_at = self._loop.time()
                self._term.alarm.soon()
            case _:
                await self._take_news(body)
                self._term.alarm.soon()

    async def _hear(self, heard: NodeMessage) -> None:
        if self._read_at is not None:
            self._term.alarm.soon()
            if not await self._read():
                await self._term.telling.not_yet(heard)
                return
        await self._term.hear(heard)

    async def _take_news(self, body: Message) -> None:
        books, wall = self._term.books, self._world.now()
        match body:
            case JobGone(uid=uid):
                if uid in books.desks:
                    await self._term.gone(books.desks[uid])
            case NodeGone(name=name, uid=uid):
                books.drop_node(name, uid)
            case NodeOnline():
                books.went_online(body, wall)
            case NodeOffline():
                books.went_offline(body, wall)
            case StoreRestored():
                self._begin_again()

    # ---- listing and reconciling ------------------------------------------------------------------------------------

    async def _look(self) -> None:
        if self._read_at is not None and not await self._read():
            return
        if not self._term.books.open_since:
            await self._see_hub()
        if self._leads():
            await self._term.look()

    async def _read(self) -> bool:
        """List all jobs, nodes and sessions, at the start of a term or after missed events.

        Return False if the list failed or is backing off. A retry is scheduled in both cases.
        """
        if self._read_at is not None and self._read_at > self._loop.time():
            self._term.alarm.began()
            self._term.alarm.soon(self._read_at)
            return False
        try:
            jobs = await self._endpoint.ask(ListJobs(fresh=self._fresh), self._config.request_timeout)
            nodes = await self._endpoint.ask(ListNodes(), self._config.request_timeout)
            online = await self._endpoint.ask(ListOnline(), self._config.request_timeout)
        except (RequestTimeoutError, PeerFailedError, UndeliverableError) as error:
            self.figures.add(shown.ERRORS, "unread")
            self._read_at = self._loop.time() + next(self._delays)
            self._term.alarm.began()
            self._term.alarm.soon(self._read_at)
            self._endpoint.waiting_for(f"the list of jobs, nodes and sessions: {error}")
            return False
        books = self._term.books
        listed = {job.metadata.uid for job in jobs.items}
        for uid in [uid for uid in books.desks if uid not in listed]:
            await self._term.gone(books.desks[uid])
        for job in jobs.items:
            books.adopt_job(job, self._loop.time())
        books.replace_nodes(nodes.items)
        books.replace_sessions(online, self._world.now())
        if self._fresh:
            await self._term.inherit()
        self._read_at, self._fresh = None, False
        self._endpoint.ready()
        return True

    async def _see_hub(self) -> None:
        """Poll CloudHub until it accepts connections, which it does once it leads. No node is offline before that."""
        with contextlib.suppress(RequestTimeoutError, PeerFailedError, UndeliverableError):
            online = await self._endpoint.ask(ListOnline(), 5.0)
            self._term.books.replace_sessions(online, self._world.now())
        if not self._term.books.open_since:
            self._term.alarm.soon(self._loop.time() + 1.0)


def _unwritten(kind: str, troubles: list[tuple[str, str]]) -> str:
    name, why = troubles[0]
    more = f" (and {len(troubles) - 1} more)" if len(troubles) > 1 else ""
    return f"{kind} {name} cannot be written{more}: {why}"

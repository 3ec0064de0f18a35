"""The controller's message loop, which tracks leadership and hands each message to the current term's reconciler.

Slow calls run in the background, and their responses return as messages to this module (`requests.py`). The controller
acts only within the leader lease from the last `LeadershipChanged`. Each new leader term starts by listing all jobs,
nodes and sessions again.
"""

from itertools import chain
from typing import cast, get_args

import anyio

from beehive.bus.router import Kinds
from beehive.environment import Environment
from beehive.message import Lagged, Message
from beehive.messages.apiserver import CloudCoreDetected
from beehive.messages.etcd import QuorumEvaluated
from beehive.messages.fleet import (
    InventoryReported,
    ListOnline,
    NodeMessage,
    NodeOffline,
    NodeOnline,
    NodesRefused,
    PostResult,
    PresenceChanged,
    SendToNode,
)
from beehive.messages.kubernetes import (
    ApiReachabilityChanged,
    DeleteJob,
    JobChanged,
    JobGone,
    LeadershipChanged,
    ListJobs,
    ListNodes,
    NodeChanged,
    NodeGone,
    OtherJobChanged,
    PatchJob,
    PatchJobStatus,
    RecordEvent,
    StoreRestored,
)
from beehive.messages.leadership import Leadership, Transition
from beehive.module import Endpoint
from beehive.module_metrics import ModuleMetrics
from modules.taskmanager.cloud.features.table import FEATURES
from modules.taskmanager.cloud.metrics import ALL, INITIAL_SERIES
from modules.taskmanager.cloud.reconciler import Reconciler
from modules.taskmanager.cloud.requests import NodeWritten, Response
from modules.taskmanager.cloud.term import LastingState, Term
from modules.taskmanager.cloud.yielder import LeadershipLostError
from modules.taskmanager.config import CloudConfig

_RESPONSES = get_args(Response)
_FREQUENT = (NodeMessage, NodeChanged, NodeWritten)


class CloudTaskManager:
    """The controller of all kinds of job. It assigns nodes in a job's status, prepares them, and starts them."""

    accepts: Kinds = (
        JobChanged,
        OtherJobChanged,
        JobGone,
        NodeChanged,
        NodeGone,
        LeadershipChanged,
        NodeOnline,
        NodeOffline,
        NodesRefused,
        InventoryReported,
        PresenceChanged,
        NodeMessage,
        QuorumEvaluated,
        StoreRestored,
        ApiReachabilityChanged,
        CloudCoreDetected,
        Lagged,
        *_RESPONSES,
    )
    sends: Kinds = (SendToNode, PostResult, RecordEvent, *_RESPONSES)

    def __init__(self, config: CloudConfig, environment: Environment) -> None:
        own = (ListJobs, ListNodes, ListOnline, PatchJobStatus, PatchJob, DeleteJob)
        self.asks: Kinds = tuple(dict.fromkeys(chain(own, *(feature.asks for feature in FEATURES))))
        self._config = config
        self._environment = environment
        self._leadership = Leadership()
        self._lasting = LastingState()
        self._terms = 0
        """How many terms have begun. Before the first, there is neither a term nor a reconciler."""
        self.metrics = ModuleMetrics(*ALL)
        for metric, labels in INITIAL_SERIES:
            self.metrics.begin(metric, *labels)

    @property
    def warning(self) -> str:
        """A description of the job and Node writes that are failing, or an empty string."""
        return self._reconciler.describe_errors() if self._terms else ""

    async def run(self, endpoint: Endpoint) -> None:
        self._endpoint = endpoint
        async with anyio.create_task_group() as self._group:
            self._begin_term()
            endpoint.ready()
            try:
                await self._receive()
            finally:
                self._term.requests.end()

    async def _receive(self) -> None:
        leads = self._leadership.is_held
        async for envelope in self._endpoint.messages(until=lambda: self._term.timer.next() if leads() else None):
            try:
                if envelope is not None:
                    await self._handle(envelope.body)
                if self._term.timer.is_due() and leads():
                    await self._sync_and_reconcile()
            except LeadershipLostError:
                continue

    async def _sync_and_reconcile(self) -> None:
        is_in_sync = await self._reconciler.sync()
        if is_in_sync and self._leadership.is_held():  # The lease may have ended during a list.
            await self._reconciler.reconcile()

    def _begin_term(self) -> None:
        """End the current term, and start another with an empty cache."""
        if self._terms:
            self._term.requests.end()
        self._term: Term = Term(
            self._terms + 1,
            self._endpoint,
            self._group,
            self._config,
            self._environment,
            self.metrics,
            self._leadership.is_held,
            self._lasting,
        )
        self._reconciler: Reconciler = Reconciler(self._term)
        self._terms += 1

    async def _handle(self, body: Message) -> None:
        """Pass the message on if this process leads, unless it is a response from an earlier term."""
        kind = type(body)  # Comparing it costs less than `isinstance`, and there are ten messages for each node.
        if kind in _RESPONSES and cast("Response", body).term != self._term.number:
            return
        if kind is QuorumEvaluated and body == self._lasting.quorum:
            return
        if kind not in _FREQUENT:
            self._track(body)
        if self._leadership.is_held():
            await self._reconciler.handle(body)
        elif isinstance(body, NodeMessage):
            await self._term.dispatcher.defer(body)

    def _track(self, body: Message) -> None:
        """Start a new leader term if the message calls for one, and record the facts that outlast a term."""
        match body:
            case LeadershipChanged(until=until):
                transition = self._leadership.update(until)
                if transition is not Transition.RENEWED:
                    self._begin_term()
            case StoreRestored() if self._leadership.is_held():
                self._begin_term()
            case ApiReachabilityChanged(reachable=reachable):
                self._lasting.is_api_reachable = reachable
            case Lagged():  # The end of an outage may be among the lost events, which would pause deadlines forever.
                self._lasting.is_api_reachable = True
            case CloudCoreDetected(present=present):
                self._lasting.has_cloudcore = present
            case QuorumEvaluated():
                self._lasting.quorum = body

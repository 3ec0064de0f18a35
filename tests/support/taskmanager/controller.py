"""A harness for the controller on a real bus. A `Store` fakes the API server; the test acts as the hub and nodes."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

import msgspec

from beehive.api.nodes.inventory import Inventory, encoded, inventory_of
from beehive.api.nodes.node import CORDON, HISTORY, NodeCondition, NodeInfo, NodeStatus
from beehive.api.objects.meta import ObjectMeta
from beehive.api.objects.nodeupgradejob import JobStatus, NodeEntry, NodeUpgradeJob, NodeUpgradeJobSpec
from beehive.bus.router import Kinds
from beehive.config import Duration
from beehive.environment import Environment, rfc3339
from beehive.message import Request
from beehive.messages.drain import ListReplicas
from beehive.messages.fleet import (
    InventoryReported,
    ListOnline,
    NodeMessage,
    NodeOffline,
    NodeOnline,
    Online,
    PostResult,
    SendToNode,
    Session,
)
from beehive.messages.kubernetes import (
    DeleteJob,
    GetNodeLease,
    JobChanged,
    JobGone,
    Jobs,
    LeadershipChanged,
    ListJobs,
    ListNodes,
    ListPods,
    NodeChanged,
    Nodes,
    Patched,
    PatchJob,
    PatchJobStatus,
    PatchNode,
    RecordEvent,
    SwapTurn,
    Unreachable,
)
from beehive.messages.tasks import FEATURES, CancelTask, LeaseRequest, ReportAck, StartTask, TaskReport
from modules.taskmanager.cloud.module import CloudTaskManager
from modules.taskmanager.config import CloudConfig
from tests.support.fakes.jobs import AGENT, NEW, OLD
from tests.support.fakes.kubernetes import Store
from tests.support.fakes.peers import Peers, alone
from tests.support.tools.waiting import until

WRITES = (PatchJobStatus, PatchJob, PatchNode)
CONFIG = CloudConfig(offline_after=Duration(2))
Write = PatchJobStatus | PatchJob | PatchNode


class ControllerHarness:
    """The cluster state that survives controller restarts, with helpers to change and inspect it."""

    def __init__(self, environment: Environment, *nodes: str) -> None:
        self.environment = environment
        self.store = Store(environment)
        for name in nodes:
            self.store.add_node(name, OLD)
        self.sessions: dict[str, Session] = {}
        self.open_since = environment.now() - 3600
        self.intercept: Callable[[Write], Any] | None = None
        """A hook that sees each write first. A result other than None replaces the API server's response."""
        self.lists: Callable[[ListJobs], Any] | None = None
        self.peers: Peers
        self.sent_to_nodes: list[tuple[str, object]] = []
        """The node and body of every message sent to a node, across all runs of the controller."""
        self.dead_at: int | None = None
        """How many messages the controller had sent when it was killed. Later ones are ignored."""
        self.most_in_flight = 0
        self.manager: CloudTaskManager
        """The controller of the current run."""
        self._epoch = 0
        self._read = 0

    # ---- running the controller -------------------------------------------------------------------------------------

    @asynccontextmanager
    async def run_controller(
        self, config: CloudConfig = CONFIG, *, leads: bool = True, inbox: int = 1024, left_out: Kinds = ()
    ) -> AsyncIterator[None]:
        """Run a new controller for the duration of the block."""
        self.manager = CloudTaskManager(config, self.environment)
        async with alone(self.manager, environment=self.environment, inbox=inbox, left_out=left_out) as self.peers:
            self._read, self.dead_at, self._over = 0, None, asyncio.Event()
            for kind in WRITES:
                self.peers.answer(kind, self._write)
            self.peers.answer(DeleteJob, self.store.deleted)
            self.peers.answer(ListJobs, self._list_jobs)
            self.peers.answer(ListNodes, lambda _: Nodes(tuple(self.store.nodes.values())))
            self.peers.answer(ListOnline, lambda _: Online(tuple(self.sessions.values()), self.open_since))
            self.peers.answer(GetNodeLease, lambda request: request.node in self.store.leases)
            self.peers.answer(SwapTurn, self.store.swap_turn)
            self.peers.answer(ListPods, self.store.list_pods)
            self.peers.answer(ListReplicas, lambda _: None)
            if leads:
                self.lead()
            try:
                yield
            finally:
                self.collect_sent()
                self._over.set()

    async def kill(self) -> object:
        """Simulate SIGKILL during a write. Nothing that the controller sends from now on has any effect."""
        self.collect_sent()
        self.dead_at = len(self.peers.sent)
        await self._over.wait()
        return unreachable(None)

    def lead(self, seconds: float = 1e9) -> None:
        """Give the controller a leader lease of this length. 0 ends the lease."""
        until = asyncio.get_running_loop().time() + seconds if seconds else 0.0
        self.peers.publish(LeadershipChanged(until=until))

    def _list_jobs(self, request: ListJobs) -> Jobs:
        answer = self.lists(request) if self.lists else None
        return answer if answer is not None else Jobs(tuple(self.store.jobs.values()))

    async def _write(self, request: Write) -> object:
        if self.dead_at is not None:
            return await self.kill()
        answer = self.intercept(request) if self.intercept else None
        if asyncio.iscoroutine(answer):
            answer = await answer
        return self.commit(request) if answer is None else answer

    def commit(self, request: Write) -> object:
        """Apply a write as the API server would, and publish the watch event."""
        answer = self.store.patched(request)
        for job in self.store.jobs.values():
            self.most_in_flight = max(self.most_in_flight, job.status.in_progress)
        if isinstance(answer, Patched):
            self._watch(answer.object, request)
        return answer

    def _watch(self, changed: object, request: Write) -> None:
        if isinstance(changed, NodeUpgradeJob) and request.name not in self.store.jobs:
            self.peers.publish(JobGone(name=request.name, uid=request.uid))
        elif isinstance(changed, NodeUpgradeJob):
            self.peers.publish(JobChanged(job=changed))
        else:
            self.peers.publish(NodeChanged(node=self.store.nodes[request.name]))

    # ---- operator actions -------------------------------------------------------------------------------------------

    def apply(self, *nodes: str, name: str = "north", **spec: Any) -> NodeUpgradeJob:
        """Create a job, like `kubectl apply`, and publish the watch event."""
        job = self.store.add_job(name, NodeUpgradeJobSpec(version=spec.pop("version", NEW), node_names=nodes, **spec))
        self.peers.publish(JobChanged(job=job))
        return job

    def edit(self, name: str, event_delay: float = 0.0, **changes: Any) -> None:
        """Edit a job's spec, like `kubectl edit`. The watch event follows after `event_delay` seconds."""
        job = self.store.jobs[name]
        meta = msgspec.structs.replace(
            job.metadata, generation=job.metadata.generation + 1, resource_version=self.store.next()
        )
        job = msgspec.structs.replace(job, spec=msgspec.structs.replace(job.spec, **changes), metadata=meta)
        self.store.jobs[name] = job
        if event_delay:
            asyncio.get_running_loop().call_later(event_delay, self.peers.publish, JobChanged(job=job))
        else:
            self.peers.publish(JobChanged(job=job))

    def delete(self, name: str = "north") -> None:
        """Delete a job, like `kubectl delete`. The job remains until its finalizers are removed."""
        job = self.store.jobs[name]
        if not job.metadata.finalizers:
            del self.store.jobs[name]
            self.peers.publish(JobGone(name=name, uid=job.metadata.uid))
            return
        self.delete_quietly(job)
        self._put(self.store.jobs[name])

    def delete_quietly(self, job: NodeUpgradeJob) -> None:
        """Set a job's deletionTimestamp without publishing a watch event."""
        meta = msgspec.structs.replace(
            job.metadata, deletion_timestamp=rfc3339(self.environment.now()), resource_version=self.store.next()
        )
        self.store.jobs[job.metadata.name] = msgspec.structs.replace(job, metadata=meta)

    def _put(self, job: NodeUpgradeJob) -> None:
        self.store.jobs[job.metadata.name] = job
        self.peers.publish(JobChanged(job=job))

    def change_node(self, name: str, **changes: Any) -> None:
        """Edit a Node's annotations, labels or spec fields, and publish the watch event."""
        node = self.store.nodes[name]
        meta = {field: changes.pop(field) for field in ("annotations", "labels") if field in changes}
        metadata: ObjectMeta = msgspec.structs.replace(node.metadata, resource_version=self.store.next(), **meta)
        node = msgspec.structs.replace(node, metadata=metadata, spec=msgspec.structs.replace(node.spec, **changes))
        self.store.nodes[name] = node
        self.peers.publish(NodeChanged(node=node))

    def report_node(self, name: str, version: str, *, ready: bool = True) -> None:
        """Update a Node's status and Lease, as its kubelet or the node controller would."""
        self.store.leases.add(name)
        condition = NodeCondition(type="Ready", status=str(ready), last_transition_time=rfc3339(self.environment.now()))
        status = NodeStatus(conditions=(condition,), node_info=NodeInfo(kubelet_version=f"v1.30.7-kubeedge-{version}"))
        self.store.nodes[name] = msgspec.structs.replace(self.store.nodes[name], status=status)
        self.change_node(name)

    # ---- the hub and the nodes ---------------------------------------------------------------------------------

    def connect(self, *nodes: str, legacy: bool = False, agent: str | None = AGENT, reports: bool = True) -> None:
        """Start a new session for each node. `agent` is the agent's version, or None for the first release's."""
        features = () if legacy or agent is None else FEATURES
        for node in nodes:
            self._epoch += 1
            self.sessions[node] = Session(node, self._epoch, self.environment.now(), legacy, features)
            if hasattr(self, "peers"):
                self.peers.publish(NodeOnline(node=node, epoch=self._epoch, legacy=legacy, features=features))
            if features and reports:
                self.report_agent(node, agent)

    def report_agent(self, node: str, agent: str = AGENT) -> None:
        """Have the node's session report the inventory that its Node has, with this version of the agent."""
        stored = inventory_of(self.store.nodes[node]) if node in self.store.nodes else None
        inventory = encoded(msgspec.structs.replace(stored or Inventory(), agent_version=agent))
        session = self.sessions[node] = msgspec.structs.replace(self.sessions[node], inventory=inventory)
        if hasattr(self, "peers"):
            self.peers.publish(InventoryReported(node=node, epoch=session.epoch, inventory=inventory))

    def disconnect(self, *nodes: str) -> None:
        for node in nodes:
            session = self.sessions.pop(node)
            self.peers.publish(NodeOffline(node=node, epoch=session.epoch))

    async def deliver(self, node: str, body: TaskReport | LeaseRequest, message_id: str = "m", ticket: int = 0) -> None:
        """Deliver a message from a node to the controller."""
        epoch = self.sessions[node].epoch if node in self.sessions else 0
        await self.peers.send(NodeMessage(node=node, epoch=epoch, body=body, message_id=message_id, ticket=ticket))

    # ---- inspecting -------------------------------------------------------------------------------------------------

    def collect_sent(self) -> None:
        """Add the controller's new messages to nodes to `sent_to_nodes`."""
        end = len(self.peers.sent) if self.dead_at is None else self.dead_at
        for body in self.peers.sent[self._read : end]:
            if isinstance(body, SendToNode):
                self.sent_to_nodes.append((body.node, body.body))
        self._read = max(self._read, end)

    def started(self) -> list[str]:
        """Return the start commands sent so far, in order, as node#attempt."""
        self.collect_sent()
        return [f"{node}#{body.attempt}" for node, body in self.sent_to_nodes if isinstance(body, StartTask)]

    def cancelled(self) -> list[str]:
        self.collect_sent()
        return [f"{node}#{body.attempt}" for node, body in self.sent_to_nodes if isinstance(body, CancelTask)]

    def acknowledged(self) -> list[str]:
        """Return the acknowledged reports, as node#attempt.revision."""
        self.collect_sent()
        return [
            f"{node}#{body.attempt}.{body.revision}" for node, body in self.sent_to_nodes if isinstance(body, ReportAck)
        ]

    def answers(self) -> list[tuple[int, str]]:
        """Return the ticket and outcome of each answered POST."""
        return [(one.ticket, one.outcome) for one in self.peers.all_of(PostResult)]

    def events(self, kind: str = "NodeUpgradeJob") -> list[str]:
        return [one.reason for one in self.peers.all_of(RecordEvent) if one.kind == kind]

    def status(self, name: str = "north") -> JobStatus:
        return self.store.jobs[name].status

    def entry(self, node: str, name: str = "north") -> NodeEntry:
        return next(one for one in self.status(name).node_status or () if one.node_name == node)

    def is_cordoned(self, node: str) -> bool:
        return self.store.nodes[node].spec.unschedulable

    def holds_annotation(self, node: str) -> bool:
        return CORDON in (self.store.nodes[node].metadata.annotations or {})

    def history(self, node: str) -> str:
        return (self.store.nodes[node].metadata.annotations or {}).get(HISTORY, "")

    def writes(self, kind: type[Request[Any]] = PatchJobStatus) -> int:
        """Count the successful writes of this kind."""
        return sum(one.startswith(kind.__name__ + " ") for one in self.store.writes)

    async def until(self, holds: Callable[[], object], what: str, limit: float = 600.0) -> None:
        """Advance virtual time until the condition holds. Fail after `limit` seconds."""
        await until(holds, what, limit, seen=lambda: {name: job.status for name, job in self.store.jobs.items()})

    async def advance(self, seconds: float = 5.0) -> None:
        """Advance virtual time so that pending work can finish."""
        await asyncio.sleep(seconds)


def unreachable(_: object) -> Unreachable:
    """Return the response for an unreachable API server."""
    return Unreachable("the API server at 127.0.0.1 refuses connections")

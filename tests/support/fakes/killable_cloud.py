"""A cloud that can be killed just before or after any of its writes or messages.

The real informer and controller run in virtual time against the embedded API server, with scripted hosts on an
in-memory wire. The API server and the hosts survive a kill.
"""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from datetime import UTC, datetime
from typing import Any

import msgspec

from beehive.api.crd.upgrade_job_crd import crd
from beehive.api.nodes.node import HISTORY
from beehive.config import Duration
from beehive.environment import Environment
from beehive.messages import wire
from beehive.messages.fleet import SendToNode
from beehive.messages.tasks import CancelTask, ReportAck, StartTask, TaskReport
from beehive_demo.apiserver import builtin
from beehive_demo.apiserver.application import Application
from beehive_demo.apiserver.kinds import from_crd
from modules.clients.kube.client import Client
from modules.clients.kube.connection import Connection
from modules.informer.config import Config, Lease
from modules.informer.module import Informer
from modules.taskmanager.cloud.module import CloudTaskManager
from modules.taskmanager.config import CloudConfig
from tests.support.contracts.api_fixture import JOBS, NODES, Object
from tests.support.fakes.edges import edge_node
from tests.support.fakes.jobs import NEW, rolled_back, success
from tests.support.fakes.memory_api import MemoryClient
from tests.support.fakes.simulation import SimulatedProcess
from tests.support.fakes.wire import MemoryHub, Wire

ADDRESS = "http://127.0.0.1:1"


class Timing(msgspec.Struct, frozen=True):
    """The timing of a scenario, in seconds."""

    work: float = 3.0
    late: float = 0.0
    """The duration of the last node's upgrade, if it takes longer than the others."""
    repeat: float = 5.0
    look: float = 0.5
    flush: float = 1.0
    offline_after: float = 90.0
    """How long a new leader waits before any node can time out."""


class ScriptedHost:
    """A fake node that runs an attempt once and repeats its final report until that is acknowledged."""

    def __init__(self, node: str, wire_: Wire, fails: bool, pace: Timing) -> None:
        self.node, self.wire, self.fails, self.pace = node, wire_, fails, pace
        self.work = pace.work
        self.epoch = 0
        self.runs: list[str] = []
        self.final_reports: dict[tuple[str, int], TaskReport] = {}
        self.unseen: set[tuple[str, int]] = set()
        self.running = False
        self.on_start: Callable[[str], None] = lambda node: None
        self.on_seen: Callable[[str], None] = lambda node: None

    def opened(self) -> None:
        """Ignore the start of a session."""

    def closed(self) -> None:
        """Ignore the end of a session."""

    def hear(self, frame: bytes) -> None:
        body = wire.from_cloud(frame).body
        if isinstance(body, CancelTask | StartTask | ReportAck):
            key = (body.uid, body.attempt)
            if isinstance(body, ReportAck):
                self.unseen.discard(key)
                self.on_seen(self.node)
            elif isinstance(body, StartTask):
                self._start(key, body.job)

    def _start(self, key: tuple[str, int], job: str) -> None:
        if key in self.final_reports:
            self.unseen.add(key)
            self._repeat()
        elif f"{key[0]}#{key[1]}" not in self.runs:
            self.runs.append(f"{key[0]}#{key[1]}")
            self.running = True
            self.on_start(self.node)
            asyncio.get_running_loop().call_later(self.work, self._end, key, job)

    def _end(self, key: tuple[str, int], job: str) -> None:
        make = rolled_back if self.fails else success
        self.final_reports[key] = make(4, job=job, uid=key[0], attempt=key[1])
        self.unseen.add(key)
        self.running = False
        self._repeat()

    def _repeat(self) -> None:
        if not self.unseen:
            return
        hub, environment = self.wire.hub, self.wire.environment
        if hub and self.epoch:
            for key in self.unseen:
                hub.hear(
                    self.node, self.epoch, wire.to_cloud(self.final_reports[key], self.node, "m", environment.now())
                )
        asyncio.get_running_loop().call_later(self.pace.repeat, self._repeat)


class EffectLog:
    """The log of one cloud's external effects. The cloud is killed at number `kill_at` of those that `counts`."""

    def __init__(self, kill_at: int, after: bool, counts: Callable[[str], bool] = lambda _: True) -> None:
        self.kill_at, self.after, self.counts = kill_at, after, counts
        self._counted = 0
        self.done: list[str] = []
        self.killed = asyncio.Event()

    def begins(self, what: str) -> bool:
        """Record an effect, and return whether it is the one at which the cloud is killed."""
        self.done.append(what)
        if not self.counts(what):
            return False
        self._counted += 1
        return self._counted == self.kill_at

    async def request(self, method: str, path: str, carry_out: Callable[[], Awaitable[None]]) -> None:
        """Perform an API request unless the cloud is killed first. This is a guard for `MemoryClient`."""
        if self.killed.is_set():
            await asyncio.Event().wait()
        if method == "GET":
            await carry_out()
        elif self.begins(f"{method} {path}"):
            if self.after:
                await carry_out()
            self.killed.set()
            await asyncio.Event().wait()
        else:
            await carry_out()


class KillableHub(MemoryHub):
    """A MemoryHub that sends nothing once the cloud is killed."""

    def __init__(self, wire_: Wire, effects: EffectLog) -> None:
        super().__init__(wire_)
        self._effects = effects

    def _tell(self, tell: SendToNode) -> None:
        if self._effects.killed.is_set():
            return
        last = self._effects.begins(f"{type(tell.body).__name__} {tell.node}")
        if not last or self._effects.after:
            super()._tell(tell)
        if last:
            self._effects.killed.set()


class CloudHarness:
    """An API server and hosts, against which one cloud process after another is run."""

    def __init__(
        self,
        environment: Environment,
        nodes: tuple[str, ...],
        failing: tuple[str, ...] = (),
        pace: Timing | None = None,
    ) -> None:
        self.environment, self.pace = environment, pace or Timing()
        self.wire = Wire(environment)
        self.hosts = {node: ScriptedHost(node, self.wire, node in failing, self.pace) for node in nodes}
        self.hosts[nodes[-1]].work = self.pace.late or self.pace.work
        self.wire.uplinks.update(self.hosts)  # type: ignore[arg-type]
        self.reach = Config(server=ADDRESS)
        self.admin = self._open()
        self.lives = 0
        self.most_running = 0
        for host in self.hosts.values():
            host.on_start, host.on_seen = self._started, lambda node: self._check(self._must_be_stored(node))
        self.early: list[str] = []
        """The nodes that were started before being assigned and cordoned, or acknowledged before their report was
        stored.
        """
        self._checks: set[asyncio.Task[None]] = set()

    def _check(self, look: Coroutine[Any, Any, None]) -> None:
        task = asyncio.create_task(look)
        self._checks.add(task)
        task.add_done_callback(self._checks.discard)

    async def _entry(self, node: str) -> Object:
        status = (await self.get(f"{JOBS}/north")).get("status", {})
        return next((one for one in status.get("nodeStatus", ()) if one["nodeName"] == node), {})

    async def _must_be_stored(self, node: str) -> None:
        entry = await self._entry(node)
        if entry.get("phase") not in ("Successful", "Failure") and entry.get("reasonCode") != "Verifying":
            self.early.append(node)

    async def _must_be_marked_and_cordoned(self, node: str) -> None:
        found = await self.get(f"{NODES}/{node}")
        cordoned = found["spec"].get("unschedulable") and "beehive/cordon" in found["metadata"].get("annotations", {})
        if not cordoned or (await self._entry(node)).get("phase") != "InProgress":
            self.early.append(node)

    def _started(self, node: str) -> None:
        self._check(self._must_be_marked_and_cordoned(node))
        self.most_running = max(self.most_running, sum(host.running for host in self.hosts.values()))

    def _open(self) -> Client:
        """Create the in-memory API server and return an administrator's client for it."""
        kinds = [*builtin.KINDS, *(from_crd(one) for one in [crd()])]
        application = Application(kinds, 20_000, 60.0, "", lambda: datetime.fromtimestamp(self.environment.now(), UTC))
        for name in ("default", "kubeedge"):
            application.make_namespace(name)
        self.application = application.asgi()
        return MemoryClient(Connection(self.reach), 30.0, self.application, _plainly)

    def client_of(self, effects: EffectLog) -> Callable[[Connection, float], Client]:
        """Return a factory for the API clients of one cloud process."""
        return lambda connection, timeout: MemoryClient(connection, timeout, self.application, effects.request)

    async def furnish(self, **spec: Any) -> None:
        """Create the Nodes and the job."""
        for node in self.hosts:
            await self._make(NODES, edge_node(node))
        api, kind = "operations.kubeedge.io/v1alpha2", "NodeUpgradeJob"
        body = {"version": NEW, "nodeNames": list(self.hosts), **spec}
        await self._make(JOBS, {"apiVersion": api, "kind": kind, "metadata": {"name": "north"}, "spec": body})

    async def _make(self, path: str, body: Object) -> None:
        reply = await self.admin.create(path, msgspec.json.encode(body))
        assert reply.status == 201, reply

    async def get(self, path: str) -> Object:
        body: Object = msgspec.json.decode((await self.admin.get(path)).body)
        return body

    async def life(self, effects: EffectLog, limit: float = 900.0) -> bool:
        """Run one cloud process until it is killed or the job is over. Return whether the job is over."""
        self.lives += 1
        lease = Lease(identity=f"life-{self.lives}", retry_period=Duration(self.pace.look))
        config = msgspec.structs.replace(self.reach, lease=lease, watch_timeout=Duration(30))
        planner = CloudConfig(flush=Duration(self.pace.flush), offline_after=Duration(self.pace.offline_after))
        modules: dict[str, Any] = {
            "informer": Informer(config, self.environment, self.client_of(effects)),
            "taskmanager": CloudTaskManager(planner, self.environment),
            "cloudhub": KillableHub(self.wire, effects),
        }
        side = SimulatedProcess("cloud", modules, self.environment, None)
        try:
            await side.start()
            end = self.environment.now() + limit
            while not effects.killed.is_set():
                side.must_live()
                if await self.is_over():
                    return True
                assert self.environment.now() < end, f"not over: {await self.get(f'{JOBS}/north')}"
                await asyncio.sleep(self.pace.look)
            return False
        finally:
            await side.kill()

    async def is_over(self) -> bool:
        """Return whether the job ended, all reports are acknowledged, no node is cordoned and all histories are
        written.
        """
        if (await self.get(f"{JOBS}/north")).get("status", {}).get("phase") not in ("Completed", "Failure"):
            return False
        if any(host.unseen or host.running for host in self.hosts.values()):
            return False
        nodes = (await self.get(NODES))["items"]
        with_history = {one["metadata"]["name"] for one in nodes if HISTORY in one["metadata"].get("annotations", {})}
        succeeded = {node for node, host in self.hosts.items() if host.final_reports and not host.fails}
        return with_history >= succeeded and not any(self.is_held(one) for one in nodes)

    @staticmethod
    def is_held(node: Object) -> bool:
        """Return whether the node is unschedulable or has the cordon annotation."""
        return bool(node["spec"].get("unschedulable")) or "beehive/cordon" in node["metadata"].get("annotations", {})


async def _plainly(_method: str, _path: str, carry_out: Callable[[], Awaitable[None]]) -> None:
    await carry_out()

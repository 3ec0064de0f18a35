"""The whole system in one process and in virtual time: one cloud and several nodes that exchange real frames.

Both task managers, the bus and the wire codec are real. The modules that do I/O are replaced by `MemoryInformer`,
`MemoryHub`, `MemoryUplink` and `MemoryUpgrader`. The cloud and each agent can be killed and restarted; the `Store`, the
`Disk` and the journal survive that.
"""

import asyncio
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from beehive.bus import Bus
from beehive.bus.router import Declaration
from beehive.bus.trace import Tracer
from beehive.environment import Environment
from beehive.journal import Journal
from beehive.message import Envelope
from beehive.messages.tasks import TaskReport
from beehive.module import Endpoint, Module
from modules.taskmanager.cloud.module import CloudTaskManager
from modules.taskmanager.config import CloudConfig, EdgeConfig
from modules.taskmanager.edge.module import EdgeTaskManager
from modules.taskmanager.edge.state import Moment
from tests.support.fakes.hosts import Disk, MemoryUpgrader
from tests.support.fakes.kubernetes import MemoryInformer, Store
from tests.support.fakes.wire import MemoryHub, MemoryUplink, Wire


class SimulatedProcess:
    """The modules of one simulated process, on their own bus."""

    def __init__(
        self, name: str, modules: Mapping[str, Module], environment: Environment, tracer: Tracer | None
    ) -> None:
        self.name = name
        declared = [Declaration(one, m.accepts, m.sends, m.asks) for one, m in modules.items()]
        self.bus = Bus(declared, dict.fromkeys(modules, 1024))
        self.bus.trace(tracer)
        self.endpoints = {one: Endpoint(one, self.bus, environment) for one in modules}
        self.modules = modules
        self._tasks: list[asyncio.Task[None]] = []

    async def start(self) -> None:
        """Start the modules in order, waiting for each to be ready."""
        for name, module in self.modules.items():
            task = asyncio.ensure_future(module.run(self.endpoints[name]))
            self._tasks.append(task)
            ready = asyncio.ensure_future(self.endpoints[name].is_ready.wait())
            await asyncio.wait((task, ready), return_when=asyncio.FIRST_COMPLETED)
            ready.cancel()
            if task.done():
                await task

    async def kill(self) -> None:
        """Simulate SIGKILL: cancel all modules without letting them finish or send anything."""
        for task in reversed(self._tasks):
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        for endpoint in self.endpoints.values():
            endpoint.inbox.close()

    async def stop(self) -> None:
        """Close the inboxes in reverse order and wait for the modules. Re-raise any module's exception."""
        for endpoint in reversed(self.endpoints.values()):
            endpoint.inbox.close()
        async with asyncio.timeout(120):
            await asyncio.gather(*self._tasks)

    def must_live(self) -> None:
        """Re-raise the exception of any module that has failed."""
        for task in self._tasks:
            if task.done() and not task.cancelled():
                task.result()


class JobSimulation:
    """One cloud, the nodes by name, and the wire between them."""

    def __init__(
        self, environment: Environment, directory: Path, tracer: Callable[[str], Tracer | None] = lambda _: None
    ) -> None:
        self.environment, self.directory = environment, directory
        self.store, self.wire = Store(environment), Wire(environment)
        self.disks: dict[str, Disk] = {}
        self.sides: dict[str, SimulatedProcess] = {}
        self._tracer = tracer
        self._outboxes: dict[str, dict[tuple[str, int], TaskReport]] = {}
        self.settings = CloudConfig()

    def add_host(self, name: str, version: str, *, crashes_on: str = "", ready: bool = True) -> None:
        """Add a host and its Node object, without starting its agent."""
        self.disks[name] = Disk(version, crashes_on=crashes_on)
        self.store.add_node(name, version, ready=ready)

    async def start_cloud(self) -> None:
        """Start a new cloud process."""
        modules: dict[str, Any] = {
            "informer": MemoryInformer(self.store),
            "taskmanager": CloudTaskManager(self.settings, self.environment),
            "cloudhub": MemoryHub(self.wire),
        }
        await self._start("cloud", modules)

    async def start_edge(self, name: str) -> None:
        """Start a new agent process on this host."""
        moment: Callable[[float], Moment] = lambda wall: Moment(wall, "boot-1", wall)  # noqa: E731
        journal = Journal(self.directory / name)
        modules: dict[str, Any] = {
            "upgrader": MemoryUpgrader(self.disks[name]),
            "taskmanager": EdgeTaskManager(EdgeConfig(), self.environment, journal, moment),
            "edgehub": MemoryUplink(name, self.wire, self._outboxes.setdefault(name, {})),
        }
        await self._start(name, modules)

    async def _start(self, name: str, modules: dict[str, Module]) -> None:
        side = SimulatedProcess(name, modules, self.environment, self._tracer(name))
        self.sides[name] = side
        await side.start()

    async def kill(self, name: str) -> None:
        """Kill the cloud (`cloud`) or the agent of the named host."""
        await self.sides.pop(name).kill()

    async def until(self, holds: Callable[[], bool], what: str, limit: float = 3600) -> None:
        """Advance time until the condition holds. Fail if a module raises or `limit` virtual seconds pass."""
        end = self.environment.now() + limit
        while not holds():
            for side in self.sides.values():
                side.must_live()
            if self.environment.now() > end:
                states = {name: job.status for name, job in self.store.jobs.items()}
                raise AssertionError(f"{what}: not within {limit:g} s; {states}")
            await asyncio.sleep(0.1)

    async def stop(self) -> None:
        """Stop the agents, then the cloud."""
        for name in sorted(self.sides, key=lambda one: one == "cloud"):
            await self.sides.pop(name).stop()


class Transcript:
    """A bus tracer that appends a line for each message."""

    def __init__(self, side: str, lines: list[str], describe: Callable[[str, str, Envelope], str | None]) -> None:
        self._side, self._lines, self._describe = side, lines, describe

    def posted(self, receiver: str, envelope: Envelope) -> None:
        line = self._describe(self._side, receiver, envelope)
        if line is not None:
            self._lines.append(line)

    def delivered(self, receiver: str, envelope: Envelope) -> None:
        """Do nothing. A transcript shows only the sending of a message."""

    def answered(self, envelope: Envelope, answer: object) -> None:
        """Do nothing. Responses are evident from the messages that follow."""

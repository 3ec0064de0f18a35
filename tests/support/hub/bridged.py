"""Separate hubs and controllers as the registry arranges them, each on a bus of its own, with real NATS in between."""

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from beehive.bus import Bus
from beehive.bus.router import Declaration
from beehive.environment import Environment
from beehive.journal import Journal
from beehive.message import Lagged, Request
from beehive.module import Endpoint, ModuleSpec
from beehive.runtime import process as runtime
from modules import bridge, cloudhub
from modules.registry import arranged
from tests.support.fakes.peers import Peers


class Process:
    """The bridge and cloudhub of one process. `peers` stands for the other modules of a controller."""

    def __init__(self, modules: Mapping[str, Any], specs: list[ModuleSpec]) -> None:
        self.modules, self.bridge, self.cloudhub = modules, modules["bridge"], modules["cloudhub"]
        own = runtime.declarations(specs, dict(modules))
        accepted = {kind for one in own for kind in one.accepts}
        sent = {kind for one in own for kind in (*one.sends, *one.asks)}
        given = accepted - sent - {Lagged}
        asked = {kind for kind in given if issubclass(kind, Request)}
        others = Declaration("peers", tuple(sent - accepted), tuple(given - asked), tuple(asked))
        bus = Bus((*own, others), {"peers": 100_000, **{spec.name: spec.inbox for spec in specs}})
        self.endpoints = {name: Endpoint(name, bus) for name in modules}
        self.peers = Peers(Endpoint("peers", bus), self.endpoints["cloudhub"])
        self.tasks: dict[str, asyncio.Task[None]] = {}

    async def stop(self) -> None:
        """Stop the modules in the supervisor's order."""
        for name in reversed(list(self.tasks)):
            self.endpoints[name].inbox.close()
            await asyncio.wait((self.tasks[name],), timeout=30)
            assert self.tasks[name].done(), f"{name} did not end within 30 s after its messages ended"

    async def kill(self) -> None:
        """End the modules without a word to the other processes."""
        for task in self.tasks.values():
            task.cancel()
        await asyncio.wait(self.tasks.values())


@asynccontextmanager
async def process(mode: str, directory: Path, link: bridge.Config, hub: cloudhub.Config) -> AsyncIterator[Process]:
    """Run a process of the mode `cloud` or `hub`."""
    settings = {"bridge": link, "cloudhub": hub}
    specs = runtime.chosen(arranged(settings), mode, tuple(settings))
    journal = Journal(directory / "cloudhub")
    made = Process({one.name: getattr(one, mode)(settings[one.name], Environment(), journal) for one in specs}, specs)
    async with asyncio.TaskGroup() as group:
        group.create_task(made.peers.listen())
        for name, module in made.modules.items():
            made.tasks[name] = group.create_task(module.run(made.endpoints[name]))
        await made.endpoints["bridge"].is_ready.wait()
        try:
            yield made
        finally:
            await made.stop()
            made.peers.endpoint.inbox.close()

"""Run a scenario script and record its transcript."""

import asyncio
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any

from beehive.api.objects.nodeupgradejob import COMPLETED, FAILURE, NodeUpgradeJobSpec
from beehive.environment import Environment
from tests.support.fakes.kubernetes import MemoryInformer
from tests.support.fakes.simulation import JobSimulation, Transcript
from tests.support.scenarios.transcript import line


class ScenarioRunner:
    """The runner of one scenario, which executes its commands and collects the traffic after each."""

    def __init__(self, environment: Environment, directory: Path) -> None:
        self.lines: list[str] = []
        self.simulation = JobSimulation(environment, directory, lambda side: Transcript(side, self.lines, line))
        self._begun = environment.now()

    async def tell(self, command: str) -> list[str]:
        """Execute a command and return the transcript lines that it produced."""
        verb, *arguments = command.split()
        do: Callable[..., Coroutine[Any, Any, None]] = getattr(self, f"do_{verb}")
        await do(*arguments)
        transcript, self.lines[:] = list(self.lines), []
        return transcript

    async def do_host(self, name: str, version: str, *more: str) -> None:
        crashes = next((one.partition("=")[2] for one in more if one.startswith("crashes=")), "")
        self.simulation.add_host(name, version, crashes_on=crashes, ready="notready" not in more)

    async def do_start(self, name: str) -> None:
        await (self.simulation.start_cloud() if name == "cloud" else self.simulation.start_edge(name))
        await asyncio.sleep(1)

    async def do_kill(self, name: str) -> None:
        await self.simulation.kill(name)

    async def do_wait(self, seconds: str) -> None:
        await asyncio.sleep(float(seconds))

    async def do_cut(self, name: str) -> None:
        self.simulation.wire.cut(name)
        await asyncio.sleep(1)

    async def do_connect(self, name: str) -> None:
        self.simulation.wire.connect(name)
        await asyncio.sleep(1)

    async def do_job(self, name: str, version: str, *more: str) -> None:
        nodes = tuple(one for one in more if "=" not in one)
        options = dict(one.split("=") for one in more if "=" in one)
        spec = NodeUpgradeJobSpec(
            version=version, node_names=nodes, concurrency=int(options.get("concurrency", 1)),
            failure_tolerate=options.get("tolerate", "0.1"), on_offline=options.get("onOffline", "Skip"),
        )  # fmt: skip
        job = self.simulation.store.add_job(name, spec)
        informer = self.simulation.sides["cloud"].modules["informer"]
        assert isinstance(informer, MemoryInformer)
        informer.tell(job, name, job.metadata.uid)
        await asyncio.sleep(0.01)

    async def do_until(self, name: str, state: str) -> None:
        store = self.simulation.store

        def holds() -> bool:
            if state == "ended":
                return store.jobs[name].status.phase in (COMPLETED, FAILURE)
            entries = [entry for job in store.jobs.values() for entry in job.status.node_status or ()]
            flow = [one.action for entry in entries if entry.node_name == name for one in entry.action_flow or ()]
            return state in flow or any(entry.node_name == name and entry.phase == state for entry in entries)

        await self.simulation.until(holds, f"{name} {state}")
        await asyncio.sleep(2 if state == "ended" else 0)

    async def do_status(self, name: str) -> None:
        status = self.simulation.store.jobs[name].status
        self.lines.append(f"{name} {status.phase} {status.done} {status.reason}".rstrip())
        self.lines += [
            f"  {entry.node_name} {entry.phase} {entry.reason_code or '-'} {entry.reason}".rstrip()
            for entry in status.node_status or ()
        ]
        for node in self.simulation.store.nodes.values():
            history = (node.metadata.annotations or {}).get("nodeupgradejob.operations.kubeedge.io/history", "-")
            cordoned = "cordoned" if node.spec.unschedulable else "open"
            self.lines.append(f"  node {node.metadata.name}: {cordoned}, history {history}")

    async def do_swaps(self) -> None:
        self.lines += [
            f"{name} runs {disk.version}, was swapped to: {' '.join(disk.swaps) or 'nothing'}"
            for name, disk in self.simulation.disks.items()
        ]

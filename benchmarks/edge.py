"""`make bench NAME=edge`: measure the agent's resource use and the overhead of an upgrade.

The agent runs as a separate process, connected to a real CloudHub in this one. The benchmark measures the time until it
responds on its socket, its resident memory, and how often its threads wake up while idle. It also times one upgrade
without a download on a host in a directory, and subtracts the soak time and the target's own stop and start. The
one-dir build is measured too if `make dist` has produced one.
"""

import asyncio
import os
import statistics
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path

from msgspec import Struct

from beehive.errors import UnavailableError
from benchmarks.measure import table, write
from modules.control.client import call
from modules.control.requests import Hello, Status
from tests.support.fakes.edge_host import NEW, EdgeHost, program
from tests.support.fakes.peers import alone
from tests.support.hub.loopback import hub
from tests.support.upgrader.driver import done, upgrader

ROUNDS = 5
IDLE = 45.0
"""The idle seconds over which wake-ups are counted, after `SETTLE` seconds of settling."""
SETTLE = 5.0
SOAK = 1.0
TOP = Path(__file__).resolve().parents[1]


class Result(Struct):
    """One row of the results table."""

    what: str
    measurement: float
    unit: str
    goal: float
    note: str = ""


@asynccontextmanager
async def agent(command: Sequence[str], directory: Path, server: str) -> AsyncIterator[tuple[int, Path]]:
    """Start an agent and yield its process ID and socket path."""
    place = directory / "control.sock"
    file = directory / "edge.yaml"
    file.write_text(
        f"runtime: {{data: {directory}, admin: {{port: 0}}}}\n"
        f"edgehub: {{servers: ['{server}'], identity: {directory / 'pki'}}}\n"
        f"upgrader: {{root: {directory}, serviceManager: process}}\n"
    )
    with (directory / "agent.log").open("ab") as log:
        process = await asyncio.create_subprocess_exec(
            *command, "--mode", "edge", "--config", str(file), stdout=log, stderr=log, stdin=subprocess.DEVNULL
        )
    try:
        yield process.pid, place
    finally:
        process.terminate()
        await process.wait()


async def until_it_responds(place: Path) -> None:
    """Wait until the agent responds on its socket, which means that its last module is ready."""
    deadline = time.monotonic() + 30
    while True:
        try:
            await asyncio.to_thread(call, place, Hello(nonce=""))
        except UnavailableError:
            if time.monotonic() > deadline:
                raise
            await asyncio.sleep(0.005)
        else:
            return


async def ready_times(command: Sequence[str], directory: Path, server: str) -> tuple[list[float], list[float]]:
    """Return the wall and CPU seconds from exec to the first response. The first, cold-cache round is dropped."""
    took, worked = [], []
    for _ in range(ROUNDS + 1):
        began = time.monotonic()
        async with agent(command, directory, server) as (pid, place):
            await until_it_responds(place)
            took.append(time.monotonic() - began)
            worked.append(cpu_seconds(pid))
    return took[1:], worked[1:]


def cpu_seconds(pid: int) -> float:
    """Return the process's CPU time so far. Unlike wall time, it does not grow on a busy machine."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


async def at_rest(command: Sequence[str], directory: Path, server: str) -> tuple[float, float]:
    """Return a connected agent's resident megabytes and its thread wake-ups per 5 s."""
    async with agent(command, directory, server) as (pid, place):
        await until_it_responds(place)
        # polls another process
        while not ((link := (await asyncio.to_thread(call, place, Status())).link) and link.connected):  # noqa: ASYNC110
            await asyncio.sleep(0.1)
        await asyncio.sleep(SETTLE)
        before = switches(pid)
        await asyncio.sleep(IDLE)
        return resident(pid), (switches(pid) - before) / IDLE * 5


def switches(pid: int) -> int:
    """Return the voluntary context switches of all the process's threads. Each corresponds to one wake-up."""
    return sum(_number(task / "status", "voluntary_ctxt_switches") for task in Path(f"/proc/{pid}/task").iterdir())


def resident(pid: int) -> float:
    """Return the process's resident memory in megabytes."""
    return _number(Path(f"/proc/{pid}/status"), "VmRSS") / 1000


def _number(status: Path, name: str) -> int:
    line = next(line for line in status.read_text().splitlines() if line.startswith(f"{name}:"))
    return int(line.split()[1])


async def upgrade_cost(directory: Path) -> tuple[float, float]:
    """Return an upgrade's seconds without the soak and the target's stop and start, and that stop and start time."""
    host = EdgeHost(directory / "host", soak=SOAK)
    host.offer(program(NEW))
    host.start()
    try:
        began = time.monotonic()
        await asyncio.to_thread(host.host.services.stop, host.host.service)
        await asyncio.to_thread(host.start)
        own = time.monotonic() - began
        async with alone(upgrader(host)) as peers:
            assert (await done(peers, "Check")).ok
            assert (await done(peers, "BackUp")).ok
            began = time.monotonic()
            ended = await done(peers, "Upgrade")
            took = time.monotonic() - began
            assert ended.ok, ended
        return took - SOAK - own, own
    finally:
        await asyncio.to_thread(host.end)


def one_dir_build(dist: Path, directory: Path) -> tuple[str, ...]:
    """Unpack the newest tarball from `make dist` and return its command, or an empty tuple if there is none."""
    made = sorted(dist.glob("beehive-*.tar.gz"), key=lambda path: path.stat().st_mtime)
    if not made:
        return ()
    with tarfile.open(made[-1]) as archive:
        archive.extractall(directory, filter="fully_trusted")
    programs = [path for path in directory.rglob("beehive") if path.is_file() and not path.is_symlink()]
    return (str(min(programs, key=lambda path: len(path.parts))),)


async def measured(directory: Path, dist: Path) -> list[Result]:
    """Run all measurements."""
    cost, own = await upgrade_cost(directory)
    results = [Result("upgrade overhead beyond stop, start and soak", cost, "s", 2, f"own stop and start {own:.2f} s")]
    ways: dict[str, tuple[str, ...]] = {"venv": (str(Path(sys.executable).with_name("beehive")),)}
    built = one_dir_build(dist, directory / "build")
    if built:
        ways["one-dir build"] = built
    goals = {"venv": 0.8, "one-dir build": 0.6}
    for way, command in ways.items():
        place = directory / way
        place.mkdir()
        async with hub(place) as cloud:
            await cloud.lead()
            await cloud.join("edge-7", place / "pki")
            times, worked = await ready_times(command, place, cloud.server)
            spread = f"{min(times):.2f} to {max(times):.2f}, {statistics.median(worked):.2f} s of CPU"
            results.append(Result(f"ready, {way}", statistics.median(times), "s", goals[way], spread))
            memory, wakes = await at_rest(command, place, cloud.server)
            results.append(Result(f"idle RSS, {way}", memory, "MB", 50, "connected"))
            results.append(Result(f"wake-ups in 5 s, {way}", wakes, "", 1, f"connected, over {IDLE:g} s"))
    return results


def main() -> None:
    """Run the benchmark as `python -m benchmarks.edge [DIST]`."""
    dist = Path(sys.argv[1]) if len(sys.argv) > 1 else TOP / "dist"
    with tempfile.TemporaryDirectory(prefix="beehive-bench-") as directory:
        results = asyncio.run(measured(Path(directory), dist))
    rows = [
        (one.what, f"{one.measurement:.2f} {one.unit}".strip(), f"≤ {one.goal:g} {one.unit}".strip(), one.note,
         "" if one.measurement <= one.goal else "MISSED")
        for one in results
    ]  # fmt: skip
    print(table(("what", "figure", "goal", "", ""), rows))
    if not any("one-dir" in one.what for one in results):
        print("the one-dir build was not measured: make dist first")
    write("edge", results)


if __name__ == "__main__":
    main()

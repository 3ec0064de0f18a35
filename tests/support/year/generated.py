"""Small fleets with generated habits, each of which gets one good or bad release.

Nothing here knows a threshold of the product. The judge is this file's own record of what the release has caused.

    python -m tests.support.year.generated [--first SEED] COUNT
"""

import argparse
import asyncio
import json
import math
import signal
import tempfile
from collections import Counter, defaultdict
from dataclasses import asdict, dataclass, field
from pathlib import Path
from random import Random
from typing import NamedTuple

from beehive.api.objects import noderollout as api
from tests.support.fakes.virtual_time import virtual_environment
from tests.support.samples.noderollouts import REST, decoded, manifest
from tests.support.year.agent import TARGET
from tests.support.year.cloud import Cloud
from tests.support.year.host import DAY, HOUR, Build, Host
from tests.support.year.year import NAME, run_in_virtual_time

OLD, NEW = "v1.0.0", "v1.1.0"
EFFECTS = {
    "crash": "crash",
    "signal": "crash",
    "clean exit": "exit",
    "hang": "restart",
    "reboot": "shutdown",
    "power-off": "shutdown",
    "panic": "power cut",
    "lost link": "lost link",
}
"""By effect of a bad release, the kind of event that it causes."""
HABITS = ("exit", "restart", "shutdown", "power cut", "lost link")
_RUNNING_SOAKS = 4
"""A case ends once the stage's hosts have run for so many soaks, or after ten soaks of a bad release, or
after `_LIMIT`."""
_LIMIT = 4 * DAY


def spread(random, low, high):
    return math.exp(random.uniform(math.log(low), math.log(high)))


class Rhythm(NamedTuple):
    """How often something happens, and for how long it takes the host away."""

    interval: float
    is_regular: bool
    length: float

    def draw(self, random):
        return self.interval * (random.uniform(0.7, 1.3) if self.is_regular else random.expovariate(1))


class Fault(NamedTuple):
    effect: str
    delay: float
    rhythm: Rhythm
    share: float


def draw_fault(random, soak, effect):
    length = spread(random, HOUR, 10 * DAY) if effect == "power-off" else spread(random, 20, HOUR)
    rhythm = Rhythm(soak * spread(random, 0.02, 1.5), random.random() < 0.5, length)
    return Fault(effect, spread(random, 10, soak), rhythm, random.choice([1, random.uniform(0.3, 1)]))


class LivingHost(Host):
    """A host that keeps its own record of its running time, and of what has happened to it."""

    def __init__(self, name, world, random):
        clock_error = random.choice([0, random.choice([-1, 1]) * spread(random, 1, 30 * DAY)])
        super().__init__(
            name,
            world,
            Build(first_start_fails=random.random() < 0.3, clock_error=clock_error),
            random,
            world.first_version,
        )
        self.habitual, self.caused = Counter(), Counter()
        self.ran_before = None
        """Its running time when it got the release."""
        self._ran, self._runs_since = 0.0, None
        self._power_needs = self._link_needs = 0

    @property
    def ran(self):
        """For how long its service has run."""
        return self._ran + (0 if self._runs_since is None else self._loop.time() - self._runs_since)

    def _notice(self):
        super()._notice()
        self._note_running()

    def _go_down(self, hub_notices_after):
        super()._go_down(hub_notices_after)
        self._note_running()

    def _note_running(self):
        self._ran = self.ran
        self._runs_since = self._loop.time() if self.is_on and self.service.unit.is_running else None

    async def run_for(self, seconds):
        """Wait until the service has run for so much longer, and runs now."""
        until = self.ran + seconds
        while self.ran < until or self._runs_since is None or self._is_replacing:  # noqa: ASYNC110
            await asyncio.sleep(max(until - self.ran, 1 if self.is_on and self._runs_since else 300))

    async def suffer(self, kind, length, record):
        """Let an event of this kind happen, and count it unless the host is in that state already."""
        record[kind] += self.is_on and (kind != "lost link" or self.has_link)
        if kind in ("crash", "exit"):
            self._end_run(3 if kind == "crash" else 0, False)
        elif kind == "restart":
            self.stop_service(signal.SIGTERM)
            self.start_service()
        elif kind == "lost link":
            self._link_needs += 1
            self.set_link(False)
            await asyncio.sleep(length)
            self._link_needs -= 1
            self.set_link(not self._link_needs)
        else:
            self._power_needs += 1
            self.shut_down() if kind == "shutdown" else self.pull_the_plug()
            await asyncio.sleep(length)
            self._power_needs -= 1
            if not self._power_needs:
                self.power_on()

    async def keep_habit(self, kind, rhythm, random):
        await self.run_for(rhythm.draw(random) * random.random())
        while True:
            await self.suffer(kind, rhythm.length * random.uniform(0.5, 1.5), self.habitual)
            await self.run_for(rhythm.draw(random))

    async def keep_hours(self, random):
        """Close every evening, in any time zone."""
        kind, night = random.choice(["shutdown", "power cut"]), random.uniform(6, 18) * HOUR
        await asyncio.sleep(random.uniform(0, DAY))
        while True:
            length = night + random.uniform(-0.5, 0.5) * HOUR
            await self.suffer(kind, length, self.habitual)
            await asyncio.sleep(DAY - length)

    async def show_fault(self, fault, random):
        await self.run_for(fault.delay * random.uniform(0.7, 1.3))
        while self.program.version == NEW:
            if fault.effect == "signal":
                self.caused["crash"] += 1
                self._cancel("service")
                self.service.unit.die_of(random.choice([signal.SIGHUP, signal.SIGPIPE, signal.SIGSEGV]), restarts=False)
                self._notice()
            elif fault.effect == "hang":  # A cron job of the user's restarts it.
                self.caused["restart"] += 1
                self.service.unit.kill_after_stop_timeout()
                self.start_service()
            else:
                await self.suffer(EFFECTS.get(fault.effect, fault.effect), fault.rhythm.length, self.caused)
            await self.run_for(fault.rhythm.draw(random))

    def is_harmed(self, soak):
        """Whether the release has caused a crash, or two interruptions for each soak and three times the habit."""
        running = self.ran - self.ran_before
        return bool(self.caused["crash"]) or any(
            count >= max(2, 2 * running / soak, 3 * running * self.habitual[kind] / self.ran)
            for kind, count in self.caused.items()
        )


class _IdleHub:
    """Gives the hosts their sessions while they gather their past, in which the cloud has nothing to do."""

    opened = 0.0

    def open(self, name):
        return -1

    def close(self, name, epoch):
        pass

    def report_inventory(self, name, inventory):
        pass


@dataclass
class Outcome:
    seed: int
    effect: str | None
    has_past: bool
    failure: str | None = None
    rewound: list[str] = field(default_factory=list)
    passed_with_harm: list[str] = field(default_factory=list)
    """The stages that passed although more of their hosts were harmed than are tolerated."""
    soaks_needed: float | None = None
    """When the first stage passed, for how many soaks its host with the least running time had run."""
    installed: int = 0
    waiting: str = ""


class GeneratedFleet:
    """One seeded fleet. It lives for a while, and then gets a release with this effect, or with None a good one."""

    is_registry_up = True
    first_version = OLD
    idle_interval = HOUR
    size = None
    """The number of hosts, unless it is one more than the canaries."""

    def __init__(self, seed, directory, effect=None):
        self.seed, self.directory, self.faults = seed, directory, {}
        random = self.random = Random(f"{seed} {effect}")
        self.soak = int(spread(random, 600, 6 * HOUR))
        self.fault = draw_fault(random, self.soak, effect) if effect else None
        self.canaries = random.randint(1, 4)
        self.percent = random.choice([0, 10, 34, 50])
        has_past = random.random() < 0.85
        self.past = max(2 * DAY, self.soak * random.uniform(15, 40)) if has_past else 600
        self.outcome = Outcome(seed, effect, has_past)
        self._members = defaultdict(list)
        self._tasks = []

    def run(self):
        run_in_virtual_time(self._live())
        return self.outcome

    def start(self, coroutine):
        self._tasks.append(asyncio.create_task(coroutine))

    async def _live(self):
        self.cloud = Cloud(virtual_environment())
        self.cloud.on_rollout = self._note_status
        for number in range(self.size or self.canaries + 1):
            self._add_host(f"edge-{number}")
        self.cloud.hub = _IdleHub()
        await asyncio.sleep(self.past)
        for host in self.cloud.hosts.values():
            host.lose_session()
        await self.cloud.start_leader()
        await asyncio.sleep(120)
        self.start(self._interrupt_cloud(Random(self.seed)))
        await self.roll_out()
        for task in self._tasks:
            task.result() if task.done() else task.cancel()
        if self.cloud.hub:
            await self.cloud.kill_leader()

    def _add_host(self, name):
        random = Random(self.random.random())
        self.cloud.register_node(name)
        host = self.cloud.hosts[name] = LivingHost(name, self, Random(random.random()))
        host.power_on()
        if random.random() < 0.4:
            self.start(host.keep_hours(Random(random.random())))
        for kind in HABITS:
            if random.random() < 0.3:
                interval = spread(random, max(900, self.soak / 10), 100 * self.soak)
                rhythm = Rhythm(interval, random.random() < 0.5, spread(random, 20, min(interval, 6 * HOUR)))
                self.start(host.keep_habit(kind, rhythm, Random(random.random())))

    async def _interrupt_cloud(self, random):
        while True:
            await asyncio.sleep(random.expovariate(1 / (3 * self.soak)))
            await self.cloud.kill_leader()
            await asyncio.sleep(spread(random, 2, 300))
            await self.cloud.start_leader()

    async def roll_out(self):
        """Create the rollout, and return once it has ended or its hosts have had their time."""
        template = {"version": NEW, "target": TARGET, "concurrency": 4, "failureTolerate": f"{self.percent}%"}
        stages = [{"name": "canary", "size": self.canaries, "soakSeconds": self.soak}, REST]
        self.cloud.create_rollout(decoded(manifest(NAME, template=template, stages=stages, onFailure="RollBack")))
        for _ in range(int((10 * self.soak if self.fault else _LIMIT) / 600)):
            await asyncio.sleep(600)
            status = self.cloud.rollouts[NAME].status
            self.outcome.waiting = status.waiting
            if status.failure or status.phase == api.COMPLETED or self._least_soaks("canary") > _RUNNING_SOAKS:
                return

    # ---- the judge --------------------------------------------------------------------------------------------------

    def _least_soaks(self, stage):
        return min((host.ran - host.ran_before for host in self._members[stage]), default=0) / self.soak

    def note_install(self, host, origin):
        if host.program.version != NEW:
            return
        host.ran_before = host.ran
        self._members[origin.stage].append(host)
        self.outcome.installed += 1
        random = Random(f"{self.seed} {host.name}")
        if self.fault and random.random() < self.fault.share:
            self.start(host.show_fault(self.fault, random))

    def note_rewind(self, host, version):
        self.outcome.rewound.append(host.name)

    def _note_status(self, old, new):
        if new.status.failure:
            self.outcome.failure = self.outcome.failure or new.status.failure.message
        before = {row.name for row in (old and old.status.stages) or () if row.phase == api.PASSED}
        for row in new.status.stages or ():
            if row.phase != api.PASSED or row.name in before:
                continue
            if sum(host.is_harmed(self.soak) for host in self._members[row.name]) > row.total * self.percent // 100:
                self.outcome.passed_with_harm.append(row.name)
            if row.name == "canary":
                self.outcome.soaks_needed = self._least_soaks(row.name)


def run_case(seed, *, is_bad):
    with tempfile.TemporaryDirectory() as name:
        return GeneratedFleet(seed, Path(name), list(EFFECTS)[seed % len(EFFECTS)] if is_bad else None).run()


def measure(seeds):
    """Run a bad and a good release for each seed. Return the numbers of cases, and the cases that miss a goal."""
    bad = [run_case(seed, is_bad=True) for seed in seeds]
    good = [run_case(seed, is_bad=False) for seed in seeds]
    with_past = [case for case in good if case.has_past]
    return {
        "cases": len(bad),
        "with a past": len(with_past),
        "bad passed": [asdict(case) for case in bad if case.passed_with_harm],
        "good failed": [asdict(case) for case in good if case.failure or case.rewound],
        "good late": [asdict(case) for case in with_past if case.soaks_needed is None or case.soaks_needed > 3],
    }


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.support.year.generated", description=__doc__)
    parser.add_argument("count", type=int)
    parser.add_argument("--first", type=int, default=0)
    options = parser.parse_args()
    figures = measure(range(options.first, options.first + options.count)).items()
    misses = [f"{goal}: {json.dumps(case)}" for goal, cases in figures if isinstance(cases, list) for case in cases]
    text = "\n".join(
        [*misses, json.dumps({goal: len(cases) if isinstance(cases, list) else cases for goal, cases in figures})]
    )
    print(text.strip())  # noqa: T201


if __name__ == "__main__":
    main()

"""Generated fleets that get one good or bad release, and live on for a week while the notifier runs.

Beyond the habits of `generated`, they have bursts, weekends, shared outages, habitual crashes, probes, checks, windows
and faults that begin late. Half of them have one of the `pasts`. The judge knows only what has happened to the hosts,
and what the chat has received.

    python -m tests.support.year.weeks [--first SEED] COUNT > FILE
    python -m tests.support.year.weeks --compare FILE...
"""

import argparse
import asyncio
import json
import math
import re
import signal
import statistics
import tempfile
from contextlib import ExitStack
from dataclasses import asdict, dataclass, field
from pathlib import Path
from random import Random
from unittest import mock

from beehive.api.nodes.node import is_ready
from beehive.api.objects import noderollout as api
from modules.notifier.config import Config
from modules.notifier.module import Notifier
from modules.rollout import config as rollout_config
from tests.support.samples.noderollouts import REST, decoded, manifest
from tests.support.year import generated, pasts
from tests.support.year.agent import TARGET
from tests.support.year.generated import NEW, GeneratedFleet, LivingHost, Rhythm, draw_fault, spread
from tests.support.year.host import DAY, HOUR
from tests.support.year.unattended import Unattended
from tests.support.year.year import NAME

WEEK = 7 * DAY
AS_BEFORE = "crashes as its predecessor"
OVERLOAD = "overloads the database"
OWN_EFFECTS = (*generated.EFFECTS, "probe", "alert")
EFFECTS = (*OWN_EFFECTS, AS_BEFORE, OVERLOAD)
_FAILURES = ("crash", "probe", "overload")
_NEWS_DELAY = 60
"""A message may be about a host that has only worked for so many seconds."""


@dataclass
class Outcome(generated.Outcome):
    messages: list[str] = field(default_factory=list)
    false_alarms: list[str] = field(default_factory=list)
    """The critical messages that named a host which was working, or no host that had not been named before."""
    failed_by_chance: bool = False
    """Whether the release failed before it had caused a crash, a failed probe, an alert or an exit."""
    had_comparison: bool = False
    """Whether each fault before the failure also showed in its host's past, or was an outage of most other hosts."""
    untold: list[str] = field(default_factory=list)
    """The hosts that were harmed again and again or never got the release, if no warning was sent."""
    past: str | None = None
    completed_silently: bool = False
    """Whether it completed without any warning, although it had failed on a canary beyond that host's habit."""
    told_late: bool = False
    """Whether it kept failing on more hosts than are tolerated, and no warning had been sent a day later."""
    waits: bool = False
    """Whether it had neither passed its stages nor failed at the end."""


class WeekHost(LivingHost):
    """A host with a probe and an alert, whose agent observes less often while it would see nothing new."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.before = None
        """Its habitual events when it got the release."""
        self.alerts = 0
        self._works_since = math.inf
        self._noticed_at = 0.0

    @property
    def works(self):
        is_seen = self.epoch and is_ready(self._cloud.store.nodes[self.name])
        return is_seen and self._loop.time() >= self._works_since + _NEWS_DELAY

    def _note_running(self):
        super()._note_running()
        self._noticed_at = self._loop.time()
        is_serving = self._runs_since is not None and not self.service.unit.probe_faults
        self._works_since = min(self._works_since, self._noticed_at) if is_serving else math.inf

    def _notice(self):
        self._noticed_at = self._loop.time()
        timer = self._timers.get("observation")
        if timer and timer.when() > self._noticed_at + 15:
            self._cancel("observation")
        super()._notice()
        self._alert_until = 0.0

    def _after(self, seconds, purpose, action, *arguments):
        if purpose == "observation" and seconds == 15 and self._works_since == math.inf:
            seconds = max(seconds, (self._loop.time() - self._noticed_at - 1200) / 2)
        super()._after(seconds, purpose, action, *arguments)

    def _observe(self):
        super()._observe()
        if self.service.monitor.interval < 15:  # A fault has yet to be confirmed.
            self._after(self.service.monitor.interval, "observation", self._observe)

    def _observe_idly(self, uptime):
        pause = min(self.world.idle_interval, max(600, uptime))
        self._after(pause, "idle observation", self._observe_idly, uptime + pause)
        self._observe()

    async def suffer(self, kind, length, record):
        if kind in ("probe", "overload"):
            record[kind] += self.is_on
            self.service.unit.probe_faults += 1
            self._notice()
            await asyncio.sleep(length)
            self.service.unit.probe_faults -= 1
            self._notice()
        elif kind == "alert":
            record[kind] += 1
            self.alerts += 1
            await asyncio.sleep(length)
            self.alerts -= 1
        elif kind == "stop":
            self.stop_service(signal.SIGTERM)
            await asyncio.sleep(length)
            self.start_service()
        else:
            await super().suffer(kind, length, record)

    async def keep_bursts(self, kind, random):
        interval = spread(random, 2 * DAY, 20 * DAY)
        while True:
            await self.run_for(random.expovariate(1 / interval))
            for _ in range(random.randint(3, 6)):
                await self.suffer(kind, random.uniform(5, 30), self.habitual)
                await self.run_for(random.uniform(20, 60))

    async def keep_weekends(self, first):
        await asyncio.sleep(first)
        while True:
            await self.suffer("shutdown", 2.5 * DAY, self.habitual)
            await asyncio.sleep(4.5 * DAY)

    def is_harmed(self, soak):
        return bool(self.caused["probe"] or self.caused["alert"]) or super().is_harmed(soak)

    def has_failed_beyond_habit(self, times):
        """Whether the release has made it fail so many times, and five times as often as it does by habit."""
        share = (self.ran - self.ran_before) / self.ran
        habits = {"overload": self.habitual["probe"], **self.habitual}
        return any(self.caused[kind] >= max(times, 5 * share * habits.get(kind, 0)) for kind in _FAILURES)

    def keeps_being_harmed(self):
        running = self.ran - self.ran_before
        counts = ((kind, count) for kind, count in self.caused.items() if kind != "alert")  # An alert tells by itself.
        return any(count >= max(10, 5 * running * self.habitual[kind] / self.ran) for kind, count in counts)


class WeekFleet(GeneratedFleet):
    """One seeded fleet. A bad release's case ends a day after the first warning, or an hour after its failure."""

    idle_interval = DAY
    host_class = WeekHost

    def __init__(self, seed, directory, effect=None):
        super().__init__(seed, directory, effect)
        random = self.random
        self.soak = int(spread(random, 1800, DAY))
        self.canaries = random.randint(1, 3)
        self.size = self.canaries + 2
        self.past = random.uniform(8, 14) * DAY if self.outcome.has_past else 600
        self.outcome = Outcome(seed, effect, self.outcome.has_past)
        if effect:
            self.fault = draw_fault(random, self.soak, effect)
            if effect == "alert":
                self.fault = self.fault._replace(rhythm=self.fault.rhythm._replace(length=HOUR))
            if random.random() < 0.3:
                self.fault = self.fault._replace(delay=self.soak + spread(random, HOUR, 2 * DAY))
        self._crash_interval = spread(random, DAY, 20 * DAY) if random.random() < 0.3 else None
        self._weekend = random.uniform(0, WEEK)
        self._has_check = effect == "alert" or random.random() < 0.25
        self._window = random.randrange(20) if random.random() < 0.25 else None
        self._named = set()
        self._warned_at = math.inf
        self._failing_since = math.inf
        self._is_overloaded = False
        self._wakeups = set()

    def draw_past(self):
        """Give half of the fleets a troubled past, and return the fleet."""
        random = Random(f"{self.seed} {self.outcome.effect} past")
        self.outcome.past = random.choice(pasts.PASTS) if random.random() < 0.5 else None
        if self.outcome.effect == AS_BEFORE:
            self.outcome.past = random.choice([pasts.BAD_RELEASE, pasts.WITHDRAWN])
            rhythm = pasts.draw_crashes(self.seed)
            self.fault = generated.Fault("crash", rhythm.draw(random), rhythm, 1)
        return self

    def run(self):
        """Run with fewer polls and without threads, which would take most of the CPU time."""

        async def in_place(function, *arguments):
            return function(*arguments)

        config = rollout_config.Config(prometheus=rollout_config.Prometheus(interval=1800))
        replacements = {
            "asyncio.to_thread": in_place,
            "modules.rollout.plan.soaks.evidence.RENEWAL_INTERVAL": 6 * HOUR,
            "tests.support.year.cloud.RolloutConfig": lambda: config,
        }
        with ExitStack() as stack:
            for name, value in replacements.items():
                stack.enter_context(mock.patch(name, value))
            return super().run()

    def _add_host(self, name):
        if not self.cloud.hosts:
            self._set_up()
        random = Random(self.random.random())
        self.cloud.register_node(name)
        host = self.cloud.hosts[name] = self.host_class(name, self, Random(random.random()))
        host.service.unit.has_probe = True
        host.power_on()
        if self.outcome.past:
            self.start(pasts.live_through(self.outcome.past, host, self.seed, self.past))
        if random.random() < 0.15:
            self.start(host.keep_hours(Random(random.random())))
        if random.random() < 0.15:
            self.start(host.keep_weekends(self._weekend))
        for kind in ("lost link", "restart"):
            if random.random() < 0.3:
                self.start(host.keep_bursts(kind, Random(random.random())))
        for kind in (*generated.HABITS, "stop"):
            if random.random() < 0.15:
                rhythm = Rhythm(spread(random, DAY, 20 * DAY), random.random() < 0.5, spread(random, 20, HOUR))
                self.start(host.keep_habit(kind, rhythm, Random(random.random())))
        if self._crash_interval:
            self.start(host.keep_habit("crash", Rhythm(self._crash_interval, False, 0), Random(random.random())))

    def _set_up(self):
        self._objects = Unattended(self)
        self._objects.policies.clear()
        self._notifier = None
        self.cloud.further_modules = self._modules
        self.cloud.query = self._query
        self.cloud.on_event = self._wake_notifier
        if self.random.random() < 0.25:
            self.start(self._keep_outages(Random(self.random.random())))

    def _modules(self):
        config = Config(urls_file=str(self.directory / "urls"))
        self._notifier = Notifier(config, self.cloud.environment, send=self._receive)
        self._notifier._loop._period = 2 * HOUR
        return {"objects": self._objects, "notifier": self._notifier}

    def _wake_notifier(self):
        """Run those of the notifier's passes, every 30 s, that follow a change or the end of its patience."""
        loop = asyncio.get_running_loop()
        now = loop.time()
        times = {(now // 30 + 1) * 30, (now // 30 + 3) * 30 + 1, (now // 600 + 2) * 600} if self._notifier else set()
        for time in times - self._wakeups:
            loop.call_at(time, lambda: self._notifier._loop.wake())  # noqa: PLW0108 - the leader may change
        self._wakeups |= times

    async def _query(self, _):
        return tuple(f'ALERTS{{node="{host.name}"}}' for host in self.cloud.hosts.values() if host.alerts)

    async def _keep_outages(self, random):
        interval = spread(random, 2 * DAY, 30 * DAY)
        while True:
            await self._lose_database(random.expovariate(1 / interval), spread(random, 30, 900))

    async def _lose_database(self, delay, length):
        await asyncio.sleep(delay)
        await asyncio.gather(*(host.suffer("probe", length, host.habitual) for host in self.cloud.hosts.values()))

    async def _overload_database(self, fault, random):
        """Make the probes of all hosts fail while any has the release, either again and again or all the time."""
        hosts = self.cloud.hosts.values()
        is_lasting = random.random() < 0.3
        await asyncio.sleep(fault.delay)
        while any(host.program.version == NEW for host in hosts):
            if is_lasting:
                await self._overload_until_undone(hosts)
            else:
                length = spread(random, 60, 900)
                await asyncio.gather(*(host.suffer("overload", length, host.caused) for host in hosts))
                await asyncio.sleep(fault.rhythm.draw(random))

    async def _overload_until_undone(self, hosts):
        for host in hosts:
            host.caused["overload"] += 1
            host.service.unit.probe_faults += 1
            host._notice()
        while any(host.program.version == NEW for host in hosts):  # noqa: ASYNC110
            await asyncio.sleep(60)
        for host in hosts:
            host.service.unit.probe_faults -= 1
            host._notice()

    async def _interrupt_cloud(self, random):
        for delay in (random.uniform(0, 2 * self.soak), random.uniform(0, WEEK)):
            await asyncio.sleep(delay)
            await self.cloud.kill_leader()
            await asyncio.sleep(spread(random, 2, 300))
            await self.cloud.start_leader()

    def _create_rollout(self):
        random = self.random
        template = {"version": NEW, "target": TARGET, "concurrency": 4, "failureTolerate": f"{self.percent}%"}
        canary = {"name": "canary", "size": self.canaries, "soakSeconds": self.soak}
        if self._window is not None:
            template["windows"] = [{"start": f"{self._window:02}:00", "end": f"{self._window + 4:02}:00"}]
        if self._has_check:
            canary["checks"] = [{"name": "alerts", "query": "ALERTS"}]
            if random.random() < 0.4:  # The last release's alert still fires.
                host = random.choice(list(self.cloud.hosts.values()))
                self.start(host.suffer("alert", spread(random, 300, HOUR), host.habitual))
        if random.random() < 0.2:
            self.start(self._lose_database(random.uniform(300, self.soak), spread(random, 30, 900)))
        self.cloud.create_rollout(
            self._decode(manifest(NAME, template=template, stages=[canary, REST], onFailure="RollBack"))
        )

    def _decode(self, rollout):
        return decoded(rollout)

    async def roll_out(self):
        self._create_rollout()
        loop = asyncio.get_running_loop()
        end = loop.time() + self.soak + WEEK
        while loop.time() < end:
            await asyncio.sleep(600)
            status = self.cloud.rollouts[NAME].status
            if self.fault:
                self._note_failing(loop.time())
                is_over = status.failure or status.updated == status.total
                end = min(end, self._warned_at + (HOUR if is_over else min(DAY, 4 * self.soak)))
        self.outcome.waiting = status.waiting
        self.outcome.waits = bool(status.stage) and not status.failure
        self.outcome.told_late = min(self._warned_at, loop.time()) > self._failing_since + DAY
        if self._warned_at == math.inf:
            self.outcome.untold = self._list_neglected(status)

    # ---- the judge --------------------------------------------------------------------------------------------------

    def _note_failing(self, now):
        upgraded = (host for host in self.cloud.hosts.values() if host.program.version == NEW)
        if sum(host.has_failed_beyond_habit(3) for host in upgraded) > self.size * self.percent // 100:
            self._failing_since = min(self._failing_since, now)

    async def _expect_warning(self):
        await asyncio.sleep(HOUR / 2)  # The cloud may be away for a while.
        self.outcome.completed_silently = self._warned_at == math.inf

    def _list_neglected(self, status):
        hosts = self.cloud.hosts.values()
        harmed = [host.name for host in hosts if host.program.version == NEW and host.keeps_being_harmed()]
        if len(harmed) > self.size * self.percent // 100:
            return harmed
        last_install = max((host.installed_at for host in hosts if host.before is not None), default=0)
        is_advancing = status.phase != api.COMPLETED and asyncio.get_running_loop().time() < last_install + 4 * DAY
        return [] if is_advancing else [host.name for host in hosts if host.program.version != NEW]

    def _receive(self, _url, title, body, type_, *_):
        self.outcome.messages.append(title)
        has_harmed = any(host.caused for host in self.cloud.hosts.values())
        if type_ == "warning" or (type_ == "failure" and has_harmed):
            self._warned_at = min(self._warned_at, asyncio.get_running_loop().time())
        if type_ == "failure":
            text = re.sub(r"upgraded \S+ at", "", title + body)  # A suspected canary is not said to be broken.
            named = {name for name in self.cloud.hosts if name in text}
            new = named - self._named
            if not new or any(self.cloud.hosts[name].works for name in new):
                self.outcome.false_alarms.append(f"{title}: {body}")
            self._named = named
        elif "Rollout" not in title:
            self._named = set()
        return True

    def note_install(self, host, origin):
        if host.program.version == NEW:
            host.before = host.habitual.copy()
            host.installed_at = asyncio.get_running_loop().time()
            del host.caused["overload"]
        if self.outcome.effect != OVERLOAD:
            super().note_install(host, origin)
            return
        with mock.patch.object(self, "fault", None):  # The fault is not in the host.
            super().note_install(host, origin)
        if not self._is_overloaded:
            self._is_overloaded = True
            self.start(self._overload_database(self.fault, Random(f"{self.seed} overload")))

    def _note_status(self, old, new):
        if new.status.failure and not self.outcome.failure:
            upgraded = [host for host in self.cloud.hosts.values() if host.before is not None]
            kinds = (*_FAILURES, "alert", "exit")
            self.outcome.failed_by_chance = not any(host.caused[kind] for host in upgraded for kind in kinds)
            self.outcome.had_comparison = all(
                self._is_known(host, kind)
                for host in upgraded
                for kind in ("crash", "probe")
                if host.habitual[kind] > host.before[kind]
            )
        has_completed = old and old.status.stage and not new.status.stage and not new.status.failure
        if has_completed and any(host.has_failed_beyond_habit(1) for host in self._members["canary"]):
            self.start(self._expect_warning())
        super()._note_status(old, new)

    def _is_known(self, host, kind):
        others = [other for other in self.cloud.hosts.values() if other.before is None and other.epoch]
        is_outage = kind == "probe" and 2 * sum(bool(other.habitual[kind]) for other in others) > len(others)
        return bool(host.before[kind]) or is_outage


def run_case(seed, *, is_bad, is_troubled=True, fleet_class=WeekFleet):
    """Run one fleet. Unless it `is_troubled`, it has none of the `pasts`, and a release harms only its own hosts."""
    effects = EFFECTS if is_troubled else OWN_EFFECTS
    with tempfile.TemporaryDirectory() as name:
        fleet = fleet_class(seed, Path(name), effects[seed % len(effects)] if is_bad else None)
        return asdict((fleet.draw_past() if is_troubled else fleet).run())


def summarise(cases, stopped_by_chance=()):
    """Return the measures of these outcomes. The reach of bad releases leaves out the seeds `stopped_by_chance`."""
    bad = [case for case in cases if case["effect"]]
    good = [case for case in cases if not case["effect"]]
    messages = [len(case["messages"]) for case in good]
    return {
        "good": len(good),
        "bad": len(bad),
        "false critical messages": sum(len(case["false_alarms"]) for case in cases),
        "good failed": sum(bool(case["failure"]) for case in good),
        "good failed despite a comparison": sum(case["had_comparison"] for case in good),
        "bad passed a stage": sum(case["soaks_needed"] is not None for case in bad),
        "bad passed a stage that it had harmed": sum(bool(case["passed_with_harm"]) for case in bad),
        "bad failed by chance": sum(case["failed_by_chance"] for case in bad),
        "hosts that bad reached": sum(case["installed"] for case in bad if case["seed"] not in stopped_by_chance),
        "bad completed without a warning": sum(case["completed_silently"] for case in bad),
        "bad not told within a day": sum(case["told_late"] for case in bad),
        "good wait for a person": sum(case["waits"] for case in good),
        "nobody told": sum(bool(case["untold"]) for case in cases),
        "median messages per good release": statistics.median(messages),
        "most messages per good release": max(messages),
    }


def compare(paths):
    """Return the measures of several runs. The first decides which bad releases were stopped by chance."""
    runs = [[json.loads(line) for line in path.read_text().splitlines() if '"seed"' in line] for path in paths]
    by_chance = {case["seed"] for case in runs[0] if case["effect"] and case["failed_by_chance"]}
    figures = [summarise(cases, by_chance) for cases in runs]
    return "\n".join(f"{measure}: {[column[measure] for column in figures]}" for measure in figures[0])


def main(run=run_case):
    parser = argparse.ArgumentParser(prog="python -m tests.support.year.weeks", description=__doc__)
    parser.add_argument("count", type=int, nargs="?", default=100)
    parser.add_argument("--compare", type=Path, nargs="+", help="print the measures of these earlier outputs")
    parser.add_argument("--first", type=int, default=0)
    options = parser.parse_args()
    if options.compare:
        print(compare(options.compare))  # noqa: T201
        return
    cases = []
    for seed in range(options.first, options.first + options.count):
        for is_bad in (False, True):
            cases.append(run(seed, is_bad=is_bad))
            print(json.dumps(cases[-1]), flush=True)  # noqa: T201
    print(json.dumps(summarise(cases)))  # noqa: T201


if __name__ == "__main__":
    main()

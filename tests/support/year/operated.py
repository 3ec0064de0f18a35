"""Generated weeks in which an operator runs jobs and rollouts, retries, undoes and deletes them, and agents stay away.

They test the sentence "Nothing needs a person". The judge knows only what has really happened to the hosts.

    python -m tests.support.year.operated [--first SEED] COUNT
"""

import argparse
import asyncio
import contextlib
import json
import tempfile
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path
from random import Random

from msgspec.structs import replace

from beehive.api.objects.kinds import UPGRADES, decode_spec
from beehive.errors import RejectedError
from beehive.messages.kubernetes import DeleteJob
from beehive.messages.rollouts import RolloutsChanged
from beehive_cli.job import actions as job_actions
from beehive_cli.rollout import actions
from tests.support.fakes.jobs import a_report, result, with_spec
from tests.support.samples.noderollouts import REST, decoded, manifest
from tests.support.year import views
from tests.support.year.agent import TARGET
from tests.support.year.generated import spread
from tests.support.year.host import DAY, HOUR, _about
from tests.support.year.weeks import WEEK, WeekFleet, WeekHost

CRASHES, DIES, FAILS = "crashes every hour", "dies permanently", "fails, and so does its rollback"
_STEP = 300.0
_LIMIT = 1200.0
"""Seconds for which a fault may be knowable before something must need a person."""
_CALM = 2 * HOUR
"""The chat tells the end of a problem that has come and gone only after an hour."""


@dataclass
class Outcome:
    seed: int
    episodes: list[str] = field(default_factory=list)
    faults: dict[str, int] = field(default_factory=Counter)
    """By kind, how many faults have lasted for long enough to be judged."""
    silences: list[str] = field(default_factory=list)
    false_alarms: list[str] = field(default_factory=list)
    disagreements: list[str] = field(default_factory=list)


class OperatedHost(WeekHost):
    """A host whose agent can die, and whose service a release can leave down."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.is_agent_dead = self.is_dead = self.was_faulty = False
        self.crashes = 0
        """The crashes under its present version."""
        self.changed_at = self.left_at = None
        self.absences = []
        """The end and the length of each time without a session."""

    @property
    def away_for(self):
        return 0 if self.left_at is None else self._loop.time() - self.left_at

    @property
    def longest_absence(self):
        return max((length for _, length in self.absences), default=0)

    def _start_agent(self):
        if not self.is_agent_dead:
            super()._start_agent()

    def kill_agent(self):
        self.is_agent_dead = True
        self._disconnect(0.0)
        self._has_agent = False
        for purpose in ("observation", "idle observation", "connection"):
            self._cancel(purpose)

    def revive_agent(self):
        self.is_agent_dead = False
        if self.is_on and not self._has_agent:
            self._start_agent()

    def lose_session(self):
        if self.epoch:
            self.left_at = self._loop.time()
        super().lose_session()

    def _connect(self):
        super()._connect()
        if self.epoch and self.left_at is not None:
            self.absences.append((self._loop.time(), self._loop.time() - self.left_at))
            self.left_at = None

    def start_service(self):
        super().start_service()
        if self.is_dead:
            self._after(1, "service", self.die)

    def die(self):
        self.is_dead = True
        self._cancel("service")
        if self.is_on and self.service.unit.is_running:
            self.service.unit.exit(3, restarts=False)
            self._notice()

    def repair_service(self):
        self.is_dead = False
        self.start_service()

    async def _replace(self, task):
        spec = getattr(task, "spec", None)
        if spec is None or self.world.effects.get(spec.version) != FAILS or self is not self.world.victim:
            await super()._replace(task)
            return
        self.changed_at = self._loop.time()
        self._is_replacing = True
        self._observe()
        self.die()
        self._send_new(a_report(action="Upgrade", wait_seconds=3600, **_about(task)))
        await asyncio.sleep(self.world.attempt_length)
        self._is_replacing = False
        self.service.record_change(self.program.version, spec.version, has_failed=True)
        self._observe()
        steps = (result("Check"), result("BackUp"), result("Upgrade", ok=False), result("RollBack", ok=False))
        failure = {"code": "RollbackFailed", "reason": "the disk is full", "results": steps}
        self._finish(a_report(final=True, action="RollBack", **failure, **_about(task)))


class OperatedFleet(WeekFleet):
    """One seeded fleet. Its week is a row of episodes, after each of which the operator puts everything right."""

    idle_interval = HOUR
    """A real agent saves its history this often. It takes the time from the last save to a power cut for absence."""

    def __init__(self, seed, directory):
        super().__init__(seed, directory)
        self.size = self.random.randint(3, 5)
        self.past = self.random.uniform(8, 14) * DAY
        self.outcome = Outcome(seed)
        self.effects = {}
        """By bad version, what it does."""
        self.version = self.first_version
        self.victim = self._work = self._stray = None
        self.attempt_length = 60
        self._is_waiting_for = set()
        """The hosts that the present work should have changed, and has not."""
        self._alerts = {}
        self._knowable = Counter()
        self._wrong_at = self._alerted_at = 0.0

    @property
    def hosts(self):
        return list(self.cloud.hosts.values())

    @property
    def now(self):
        return asyncio.get_running_loop().time()

    def _add_host(self, name):
        if not self.cloud.hosts:
            self._set_up()
            (self.directory / "urls").write_text("opsgenie://alerts")  # It hears of every end.
        random = Random(self.random.random())
        self.cloud.register_node(name)
        host = self.cloud.hosts[name] = OperatedHost(name, self, Random(random.random()))
        host.power_on()
        if random.random() < 0.2:
            self.start(host.keep_hours(Random(random.random())))
        elif random.random() < 0.15:
            self.start(host.keep_weekends(self._weekend))
        if random.random() < 0.3:
            self.start(host.keep_bursts("lost link", Random(random.random())))

    async def _keep_outages(self, _random):
        """Whether a failure is shared is the subject of `weeks`."""

    def _note_status(self, old, new):
        """The judge asks the hosts."""

    def note_rewind(self, host, version):
        """The judge asks the hosts."""

    def note_install(self, host, origin):
        host.changed_at = self.now
        host.crashes = 0
        host.repair_service()
        if self.effects.get(host.program.version) in (CRASHES, DIES):
            self.start(self._show_effect(host, host.program.version))

    async def _show_effect(self, host, version):
        await host.run_for(spread(host.random, 600, 8 * HOUR))
        while host.program.version == version:
            if self.effects[version] == DIES:
                host.die()
                return
            host.crashes += 1
            await host.suffer("crash", 0, host.caused)
            await host.run_for(HOUR * host.random.uniform(0.7, 1.3))

    # ---- the operator -----------------------------------------------------------------------------------------------

    async def roll_out(self):
        self.start(self._observe())
        episodes = (self._good, self._skip, self._bad, self._bad, self._fail, self._lose_agents, self._join_wrongly)
        end = self.now + WEEK
        while self.now < end:
            episode = self.random.choice((*episodes, self._switch_off))
            self.outcome.episodes.append(episode.__name__.lstrip("_"))
            await episode()
            await self._wait(1, 6)

    async def _wait(self, least, most):
        await asyncio.sleep(self.random.uniform(least, most) * HOUR)
        while self.cloud.hub is None:  # noqa: ASYNC110
            await asyncio.sleep(60)

    def _release(self, effect=None, *, is_job=None):
        """Publish the next version by a plain job or by a rollout."""
        number = int(self.version.split(".")[1]) + 1
        self.version, self._work = f"v1.{number}.0", f"release-{number}"
        if effect:
            self.effects[self.version] = effect
        template = {"version": self.version, "target": TARGET, "concurrency": 5}
        if self.random.random() < 0.5 if is_job is None else is_job:
            spec = {**template, "onOffline": "Skip", "failureTolerate": "50%", "labelSelector": {}}
            self._tell(self.cloud.store.add_job(self._work, decode_spec(UPGRADES, spec)))
        else:
            stages = [{"name": "canary", "size": 1, "soakSeconds": 600}, REST]
            self.cloud.create_rollout(decoded(manifest(self._work, template=template, stages=stages)))
        self._is_waiting_for = set(self.cloud.hosts)

    def _tell(self, job):
        self.cloud._informer.tell(job, job.metadata.name, job.metadata.uid)

    def _retry(self):
        with contextlib.suppress(RejectedError):
            if rollout := self.cloud.rollouts.get(self._work):
                self.cloud.annotate(self._work, actions.retry(rollout)["metadata"]["annotations"])
            elif job := self.cloud.store.jobs.get(self._work):
                job = with_spec(job, **job_actions.retry(job))
                job = replace(job, metadata=replace(job.metadata, resource_version=self.cloud.store.next()))
                self.cloud.store.jobs[self._work] = job
                self._tell(job)

    def _delete_work(self):
        """Delete the job, or the rollout and its jobs."""
        store = self.cloud.store
        if self.cloud.rollouts.pop(self._work, None):
            self.cloud._publish(RolloutsChanged())
        for name, job in list(store.jobs.items()):
            store.deleted(DeleteJob(name=name, uid=job.metadata.uid, resource_version=job.metadata.resource_version))
            self._tell(store.jobs.get(name, job))
        self._work, self._is_waiting_for = None, set()

    async def _good(self):
        self._release()
        await self._wait(2, 12)
        self._delete_work()

    async def _skip(self):
        host = self.random.choice(self.hosts)
        self.start(host.suffer("shutdown", 3 * HOUR, host.habitual))
        await self._wait(0.5, 1)
        self._release(is_job=True)
        await self._wait(4, 12)
        if self.random.random() < 0.5:
            self._retry()
            await self._wait(1, 3)
        self._delete_work()

    async def _bad(self):
        self._release(self.random.choice((CRASHES, DIES)))
        await self._wait(1, 2)
        if self.random.random() < 0.4:
            self._delete_work()
        await self._wait(10, 24)
        if rollout := self.cloud.rollouts.get(self._work):
            self.cloud.annotate(self._work, actions.undo(rollout)["metadata"]["annotations"])
            self._is_waiting_for = set()
            await self._wait(2, 6)
        self._delete_work()
        await self._wait(0.2, 1)
        await self._fix()

    async def _fix(self):
        """Give a good version to the hosts that run a bad one, as each of them is there."""
        while any(host.program.version in self.effects for host in self.hosts):
            self._release(is_job=True)
            await self._wait(2, 8)
            self._delete_work()
            await self._wait(0.1, 0.2)

    async def _fail(self):
        self.victim, self.attempt_length = self.random.choice(self.hosts), 60
        self._release(FAILS)
        await self._wait(1, 3)
        self.attempt_length = 2700
        self._retry()
        await self._wait(1, 3)
        self._delete_work()
        await self._wait(1, 8)
        del self.effects[self.version]
        self.victim.repair_service()

    async def _lose_agents(self):
        hosts = self.hosts if self.random.random() < 0.4 else [self.random.choice(self.hosts)]
        for host in hosts:
            host.kill_agent()
        await self._wait(3, 72)
        for host in hosts:
            host.revive_agent()

    async def _join_wrongly(self):
        self._stray = "short-name"
        for _ in range(self.random.randint(12, 100)):
            if self.cloud.hub and self._stray not in self.cloud.hub.sessions:
                self.cloud.hub.open(self._stray)
                self.cloud.on_event()
            await asyncio.sleep(60)
        await self._wait(0, 0)
        self.cloud.hub.close(self._stray)
        self._stray = None

    async def _switch_off(self):
        host = self.random.choice(self.hosts)
        await host.suffer(self.random.choice(("shutdown", "power cut")), self.random.uniform(2, 48) * HOUR, Counter())

    # ---- the judge --------------------------------------------------------------------------------------------------

    def _receive(self, _url, title, _body, type_, subject):
        if type_ in ("warning", "failure") and not subject.endswith(("/ended", "/completed", "/undone")):
            self._alerts[subject] = title
            self._alerted_at = self.now
        else:
            self._alerts.pop(subject, None)
        return True

    def _list_faults(self):
        """Yield each fault that must be reported, and whether the cloud can see it now."""
        for host in self.hosts:
            if host.is_dead:
                # Until its first result, a change may still succeed.
                is_first_attempt = host._is_replacing and self.attempt_length == 60
                yield ("out of service", host.name), bool(host.epoch) and not is_first_attempt
            if host.crashes >= 5:
                yield ("keeps crashing", host.name), bool(host.epoch)
            if host.is_agent_dead and host.left_at is not None:
                is_unusual = host.away_for > 2 * host.longest_absence
                was_seen = host.left_at >= self.past  # The past runs without a cloud, so no Node records it.
                yield ("agent away", host.name), host.is_reachable and is_unusual and was_seen
            job = self.cloud.store.jobs.get(self._work)
            if job and job.status.completion_time and host.program.version != self.version:
                yield ("left behind", host.name), bool(host.epoch)
        if self._stray:
            yield ("no Node", self._stray), True

    def _is_anything_wrong(self):
        """Also count what may be reported: work that waits or has met a bad release, and a doubtful absence."""
        lacking = [host for host in self.hosts if host.name in self._is_waiting_for and not self._is_served(host)]
        absent = [host for host in self.hosts if not host.epoch]
        return bool(
            any(self._list_faults())
            or any(host.crashes or self._is_doubtful(host) or self._is_gone(host) for host in self.hosts)
            or len(absent) == self.size
            or lacking
            or (self._work in self.cloud.rollouts and self._is_waiting_for and (absent or self.version in self.effects))
            or (self._work and any(host.program.version in self.effects for host in self.hosts))
        )

    def _is_served(self, host):
        return host.program.version == self.version

    def _is_doubtful(self, host):
        """Return whether it has left soon after a change, for longer than its nights or weekends before that."""
        if host.left_at is None or host.changed_at is None or host.left_at > host.changed_at + 2 * HOUR:
            return False
        usual = sorted(length for end, length in host.absences if end < host.changed_at)[-2:-1]
        return host.away_for > max(usual, default=0)

    def _is_gone(self, host):
        """Return whether it has been away for three days, and for longer than ever before."""
        return host.away_for > max(3 * DAY, host.longest_absence)

    async def _observe(self):
        compared = set()
        quiet_since = self.now
        while True:
            await asyncio.sleep(_STEP)
            if self.cloud.hub is None:
                continue
            problems = views.ask_status(self.cloud, self._objects)
            self._judge(problems)
            has_stray = self._stray or any(kind == "Agent" for kind, _, _ in problems)
            if compared - problems or (self._alerts and not problems) or has_stray:
                self._notifier._loop.wake()  # It has no periodic passes here, to save CPU time.
            if problems - compared:
                compared = await self._compare(problems)
            compared &= problems
            quiet_since = self.now if problems else quiet_since
            # A problem may have begun and ended since the last look, and its end gets two minutes too.
            if self._alerts and self.now > max(quiet_since + _CALM, self._alerted_at + _STEP + 120):
                self._note(self.outcome.disagreements, f"only the chat has {sorted(self._alerts.values())}")

    def _judge(self, problems):
        faults = dict(self._list_faults())
        self._knowable = Counter({fault: self._knowable[fault] + _STEP * can_see for fault, can_see in faults.items()})
        for (kind, name), seconds in self._knowable.items():
            # The fault may have begun just before it was first counted.
            self.outcome.faults[kind] += faults[kind, name] and seconds == _LIMIT + _STEP
            if seconds > _LIMIT and not problems:
                self._note(self.outcome.silences, f"{kind}: {name}")
        if self._is_anything_wrong() or any(
            host.left_at is not None and host.left_at < self._wrong_at and host.was_faulty for host in self.hosts
        ):
            self._wrong_at = self.now
        elif problems and self.now > self._wrong_at + 2 * _STEP:
            self._note(self.outcome.false_alarms, str(sorted(problems)))
        for host in self.hosts:
            is_faulty = any(name == host.name for _, name in faults) or bool(host.crashes)
            host.was_faulty = is_faulty or (host.was_faulty and not host.epoch)

    async def _compare(self, problems):
        """Run the notifier's passes, and ask every view about the problems that have lasted.

        The first pass comes after half a minute. The manual then gives further hosts two minutes to join a message.
        """
        leader = self.cloud.hub
        for _ in range(5):
            await asyncio.sleep(30.5)
            self._notifier._loop.wake()
            problems = problems & views.ask_status(self.cloud, self._objects)
        await asyncio.sleep(1)
        if self.cloud.hub is not leader:
            return set()
        current = views.ask_status(self.cloud, self._objects)
        for view, lacking in (
            await views.find_lacking(problems & current, self.cloud, self._objects, self._alerts)
        ).items():
            self._note(self.outcome.disagreements, f"{view} lacks {sorted(lacking)}")
        return problems

    def _note(self, notes, text):
        if not any(note.endswith(text) for note in notes):
            notes.append(f"hour {(self.now - self.past) / HOUR:.1f}, in {self.outcome.episodes[-1]}: {text}")


def run_case(seed):
    with tempfile.TemporaryDirectory() as name:
        return vars(OperatedFleet(seed, Path(name)).run())


def summarise(cases):
    """Return how many faults were judged, and how many fleets have missed each goal."""
    goals = {goal: sum(bool(case[goal]) for case in cases) for goal in ("silences", "false_alarms", "disagreements")}
    return {"fleets": len(cases), **goals, "faults": dict(sum((Counter(case["faults"]) for case in cases), Counter()))}


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.support.year.operated", description=__doc__)
    parser.add_argument("count", type=int)
    parser.add_argument("--first", type=int, default=0)
    options = parser.parse_args()
    cases = []
    for seed in range(options.first, options.first + options.count):
        cases.append(run_case(seed))
        print(json.dumps(cases[-1]), flush=True)  # noqa: T201
    print(json.dumps(summarise(cases)))  # noqa: T201


if __name__ == "__main__":
    main()

"""Generated fleets that each live through one case, and whose operator reads only the chat.

The judge knows only what has really happened to the hosts. No host may be out of service or gone untold, and no message
may be false, including the last one about each host and each undo.

    python -m tests.support.year.chat [--first SEED] COUNT
"""

import argparse
import asyncio
import json
import math
import re
import tempfile
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path
from random import Random

from msgspec.structs import replace

from beehive.api.nodes.node import HOLD
from beehive.api.objects.kinds import REBOOTS, UPGRADES, decode_spec
from beehive_cli.rollout import actions
from tests.support.fakes.jobs import a_job
from tests.support.year.agent import TARGET
from tests.support.year.generated import spread
from tests.support.year.host import DAY, HOUR, Host
from tests.support.year.operated import OperatedFleet, OperatedHost

MINUTE = 60
GOOD_CASES = ("depot", "new_van", "new_fleet", "undo_at_night")
"""Those in which a good release meets nothing but ordinary life."""
CASES = (*GOOD_CASES, "gone", "new_address", "cloudcore", "verification", "cupboard", "crash_loop", "boot_loop")
_PERIOD = 10 * MINUTE
"""Seconds between two passes of the notifier without an event. Its own period would take most of the CPU time."""
_LIMIT = HOUR + 3 * _PERIOD
"""Seconds for which a fault may be untold. New hosts are gathered for an hour."""
_EVICTION = 340
"""Seconds from a kubelet's last sign of life until Kubernetes evicts its Pods."""


@dataclass
class Outcome:
    seed: int
    case: str
    messages: list[str] = field(default_factory=list)
    faults: int = 0
    """How many have lasted for long enough to be judged."""
    untold: list[str] = field(default_factory=list)
    false: list[str] = field(default_factory=list)


class ChatHost(OperatedHost):
    """A host whose kubelet can keep a dead socket until its next boot."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.is_looping = self.is_held = False
        self.failed_at = -math.inf
        """When it was last out of service."""
        self.changed_by = ""

    @property
    def is_out_of_service(self):
        return self.is_dead or self._is_kubelet_broken

    def _observe_idly(self, uptime):
        """A real agent observes every 15 seconds, so it also saves a run of a few minutes between two power cuts."""
        Host._observe_idly(self, uptime)

    def repair_service(self):
        self.failed_at = self._loop.time() if self.is_dead else self.failed_at
        super().repair_service()

    def repair_kubelet(self):
        self.failed_at = self._loop.time()
        self._is_kubelet_broken = False
        self._update_node()

    async def _reboot(self, task):
        self.is_reboot_pending = True  # The scripted reboot is one with `ifRequired`.
        await super()._reboot(task)
        self.repair_kubelet()

    async def drive(self, random):
        """Make some trips a day, each of which ends with the ignition cutting the power."""
        while True:
            dawn = self._loop.time() + DAY
            for _ in range(random.randint(3, 5)):
                await asyncio.sleep(spread(random, 20 * MINUTE, 2 * HOUR))
                await self.suffer("power cut", spread(random, 20 * MINUTE, 90 * MINUTE), self.habitual)
            await asyncio.sleep(HOUR)
            await self.suffer("power cut", max(8 * HOUR, dawn - self._loop.time()), self.habitual)


class ChatFleet(OperatedFleet):
    """One seeded fleet, in which every release is good unless the case says otherwise."""

    def __init__(self, seed, directory):
        super().__init__(seed, directory)
        self.outcome = Outcome(seed, CASES[seed % len(CASES)])
        self.size = self.random.randint(5, 8)
        self.past = 600 if self.outcome.case == "new_fleet" else self.random.uniform(3, 5) * DAY
        self._claims = {}
        """By subject, the hosts of which the chat's last word is that they have a problem."""
        self._told_at = {}
        self._last_body = self._last_undo = ""
        self._fault_times = {}

    def _add_host(self, name):
        if not self.cloud.hosts:
            self._set_up()
        random = Random(self.random.random())
        self.cloud.register_node(name)
        host = self.cloud.hosts[name] = ChatHost(name, self, Random(random.random()))
        host.build = host.build._replace(first_start_fails=False)
        host.power_on()
        if len(self.cloud.hosts) == self.size and self.outcome.case != "new_fleet":  # No case picks this host.
            self.start(host.keep_hours(Random(random.random())))
        if random.random() < 0.3:
            self.start(host.keep_bursts("lost link", Random(random.random())))

    def _modules(self):
        modules = super()._modules()
        self._notifier._loop._period = _PERIOD
        return modules

    def note_install(self, host, origin):
        super().note_install(host, origin)
        host.changed_by = self._work

    def note_reboot(self, host, *, has_booted):
        host.changed_by = "nrj/remedy"

    async def roll_out(self):
        self.start(self._observe())
        await getattr(self, f"_{self.outcome.case}")()
        await self._wait(2.5, 2.5)
        for subject, names in self._claims.items():
            if not (subject.endswith("/HostsBehind") and names <= self._lacking):  # A job skips a host that is off.
                self.outcome.false.append(f"the last word about {subject} still names {sorted(names)}")
        if "in part" in self._last_undo:
            self.outcome.false.append(f"the last word is: {self._last_undo}")

    # ---- the cases --------------------------------------------------------------------------------------------------

    def _pick(self, count):
        return self.random.sample(self.hosts[:-1], count)

    async def _complete(self):
        self._release(is_job=False)
        while self.cloud.rollouts[self._work].status.phase != "Completed":  # noqa: ASYNC110
            await asyncio.sleep(_PERIOD)

    async def _watch_closely(self, seconds):
        """Run the notifier as often as it really runs."""
        for _ in range(int(seconds / 30)):
            await asyncio.sleep(30)
            self._notifier._loop.wake()

    async def _unpack(self):
        """Complete a rollout, and then let a host without any history catch up."""
        (box,) = self._pick(1)
        box.pull_the_plug()
        box.reimage(self.first_version, keeps_node=True)
        await self._wait(0.2, 0.3)
        await self._complete()
        box.power_on()
        while box.program.version != self.version:  # noqa: ASYNC110
            await asyncio.sleep(MINUTE)
        box.absences.clear()  # The time before its first start is no habit.
        return box

    def _delete_work(self):
        """The person who deletes a rollout or a job knows that its problems have ended."""
        super()._delete_work()
        self._claims = {subject: names for subject, names in self._claims.items() if subject.startswith("hosts")}

    async def _start_afresh(self):
        """Give the hosts another release, because one under which they have failed stays suspect for days."""
        await self._wait(0.5, 0.5)
        self._delete_work()
        await self._wait(0.1, 0.1)
        self._release(is_job=True)

    async def _depot(self):
        box = await self._unpack()
        await self._wait(0.1, 0.8)
        await box.suffer("power cut", self.random.uniform(0.5, 2.5) * DAY, Counter())

    async def _new_van(self):
        van = await self._unpack()
        self.start(van.drive(Random(self.random.random())))
        for number in (2, 3):
            await self._wait(36, 60)
            self.version = f"v1.{number}.0"
            self.cloud.edit_template(self._work, version=self.version)
        await self._wait(36, 48)

    async def _new_fleet(self):
        await self._complete()
        night = self.random.uniform(8, 14) * HOUR
        await self._wait(2, 6)
        for _ in range(5):
            lengths = ((host, night * self.random.uniform(0.95, 1.05)) for host in self.hosts)
            await asyncio.gather(*(host.suffer("power cut", length, host.habitual) for host, length in lengths))
            await asyncio.sleep(DAY - night)

    async def _undo_at_night(self):
        nightly = self.hosts[-1]
        await self._complete()
        while nightly.program.version != self.version or len(nightly.absences) < 2:  # noqa: ASYNC110
            await asyncio.sleep(_PERIOD)
        await self._wait(24, 24)
        while not 0 < nightly.away_for < HOUR or nightly.is_on:  # noqa: ASYNC110
            await asyncio.sleep(_PERIOD)
        await self._wait(0.1, 2)
        self.cloud.annotate(self._work, actions.undo(self.cloud.rollouts[self._work])["metadata"]["annotations"])
        await self._wait(24, 24)

    async def _gone(self):
        held, *others = self._pick(self.random.randint(2, self.size - 2))
        for host in (held, *others):
            host.pull_the_plug()
            await self._wait(0, 6)
        await self._wait(80, 100)
        self._hold(held)
        for host in others:
            host.power_on()
            await self._wait(0, 2)

    def _hold(self, host):
        node = self.cloud.store.nodes[host.name]
        meta = replace(node.metadata, annotations=node.metadata.annotations | {HOLD: "retired"})
        self.cloud.store.nodes[host.name] = replace(node, metadata=meta)
        self.cloud.set_condition(host.name, node.status.conditions[0])  # This publishes the Node.
        host.is_held = True

    async def _new_address(self):
        if self.random.random() < 0.5:
            await self._complete()
        await self._wait(1, 48)
        (host,) = self._pick(1)
        leader = self.cloud.hub
        host.break_kubelet()
        await self._watch_closely(_EVICTION - MINUTE)
        if not self._is_told(host) and self.cloud.hub is leader and host.epoch:
            self.outcome.untold.append(f"{host.name} is not told a minute before its Pods are evicted")
        await self._wait(2, 4)
        if f"beehive node reboot --nodes {host.name} --allow-not-ready" not in self._last_body:
            self.outcome.untold.append(f"{host.name} has no remedy")
            host.repair_kubelet()
            return
        spec = decode_spec(REBOOTS, {"nodeNames": [host.name], "allowNotReady": True, "onOffline": "Wait"})
        self.cloud.create_job(replace(a_job(name="remedy"), kind=REBOOTS.name, spec=spec))

    async def _cloudcore(self):
        await self._complete()
        await self._wait(1, 12)
        count = len(self.outcome.messages)
        for host in self.hosts:
            host.break_kubelet()
        await self._wait(2, 5)
        told = [title for title in self.outcome.messages[count:] if "broken" in title]
        if told:
            self.outcome.false.append(f"the cloud's outage is held against hosts: {told}")
        for host in self.hosts:
            host.repair_kubelet()

    async def _verification(self):
        (host,) = self._pick(1)
        for name, verify in (("earlier", {}), ("next", {"minReadySeconds": 3600, "timeoutSeconds": 3 * 3600})):
            await self._wait(1, 6)
            self._work = name
            version = "v1.2.0" if verify else "v1.1.0"
            spec = {"version": version, "target": TARGET, "nodeNames": [host.name], "onOffline": "Wait"}
            self._tell(self.cloud.store.add_job(name, decode_spec(UPGRADES, {**spec, "verify": verify})))
        while host.changed_by != "next":  # noqa: ASYNC110
            await asyncio.sleep(MINUTE)
        await self._wait(0.1, 0.5)
        host.break_kubelet()
        await self._wait(1.7, 2)
        host.repair_kubelet()
        await self._wait(2, 2)
        self._delete_work()

    async def _cupboard(self):
        await self._complete()
        first, second, *others = self._pick(4)
        for host in (first, second):
            host.die()
        for host in (*others, others[0]):
            await self._wait(0.2, 30)
            host.die()
            await self._wait(2, 6)
            host.repair_service()
        await self._wait(2, 6)
        for host in (first, second):
            host.repair_service()
        await self._start_afresh()

    async def _crash_loop(self):
        await self._complete()
        (host,) = self._pick(1)
        for _ in range(self.random.randint(3, 6)):
            host.die()
            await self._watch_closely(self.random.uniform(3, 20) * MINUTE)
            host.repair_service()
            await self._watch_closely(self.random.uniform(2, 8) * MINUTE)
        await self._start_afresh()

    async def _boot_loop(self):
        van = await self._unpack()
        for _ in range(self.random.randint(0, 3)):
            await self._wait(1.1, 2)
            await van.suffer("power cut", self.random.uniform(1, 10) * HOUR, van.habitual)
        van.is_looping = True
        end = self.now + 4 * HOUR
        while self.now < end:
            await asyncio.sleep(self.random.uniform(4, 10) * MINUTE)
            await van.suffer("power cut", self.random.uniform(20, 60), van.caused)
        van.is_looping = False
        await self._start_afresh()

    # ---- the judge --------------------------------------------------------------------------------------------------

    @property
    def _lacking(self):
        return {host.name for host in self.hosts if host.program.version != self.version}

    def _is_told(self, host):
        return any(host.name in names for names in self._claims.values())

    def _needs_person(self, host):
        is_gone = host.away_for > max(3 * DAY, 2 * host.longest_absence)
        return not host.is_held and (is_gone or host.is_looping or (host.is_out_of_service and host.is_on))

    async def _observe(self):
        while True:
            await asyncio.sleep(_PERIOD / 2)
            faulty = [host for host in self.hosts if self._needs_person(host)]
            self._fault_times = {host: self._fault_times.get(host, self.now) for host in faulty}
            for host, since in self._fault_times.items():
                self.outcome.faults += _LIMIT <= self.now - since < _LIMIT + _PERIOD / 2
                note = f"{host.name} since hour {(since - self.past) / HOUR:.1f}"
                if self.now >= since + _LIMIT and not self._is_told(host) and note not in self.outcome.untold:
                    self.outcome.untold.append(note)
            held = {host.name for host in self.hosts if host.is_held}  # The person who has held it knows.
            self._claims = {subject: names - held for subject, names in self._claims.items() if not names <= held}

    def _receive(self, _url, title, body, type_, subject):
        self.outcome.messages.append(title)
        if subject.endswith("/undone"):
            self._last_undo = title
        if subject.endswith(("/begun", "/completed", "/ended", "/undoing", "/undone")):
            return True
        earlier = self._claims.pop(subject, set())
        if title.startswith("Resolved"):
            ended = self._find_hosts(title.partition(":")[0]) or earlier
            names = earlier - ended if type_ != "success" else set()
            is_true = not any(self._still_has(subject, name) for name in ended)
        else:
            self._last_body = body
            names = self._find_hosts(title + re.sub(r"Resolved: [^.]*\.", "", body))
            names = set(self.cloud.hosts) if subject.startswith("Fleet/") else names
            is_true = self._is_true(title, body, [self.cloud.hosts[name] for name in names])
        if not is_true:
            self.outcome.false.append(f"{title}: {body}")
        if earlier and names and self.now < self._told_at[subject] + HOUR - MINUTE:
            self.outcome.false.append(f"a second message within an hour: {title}")
        if names:
            self._claims[subject], self._told_at[subject] = names, self.now
        return True

    def _find_hosts(self, text):
        return set(re.findall(r"edge-\d+", text))

    def _still_has(self, subject, name):
        host = self.cloud.hosts[name]
        if subject.endswith("/HostsAway"):
            return self._lacking and host.away_for > self.now - self._told_at[subject]
        has_just_failed = host.is_out_of_service or self.now < host.failed_at + 9 * MINUTE
        return host.is_looping or (has_just_failed and subject.startswith(("hosts", "Fleet/")))

    def _is_true(self, title, body, hosts):
        for work in re.findall(r"beehive (?:job rollback|rollout undo) ([\w/-]+)", body):
            if not any(host.changed_by == work for host in hosts):
                return False
        if re.search("broken|has not returned", title):
            return all(host.is_out_of_service or self.now < host.failed_at + MINUTE for host in hosts)
        if re.search("keeps? failing|unsteady", title):
            return all(host.caused or host.failed_at > 0 or host.is_dead for host in hosts)
        if "not Ready" in title:
            return all(host.is_out_of_service for host in hosts)
        if "for days" in title:
            return all(host.away_for >= 3 * DAY - HOUR for host in hosts)
        if "waits for absent hosts" in title and not self._lacking:
            return False
        if re.search("No agent|not undone|absent", title):
            return all(host.away_for > host.longest_absence for host in hosts)
        return self.outcome.case not in GOOD_CASES


def run_case(seed):
    with tempfile.TemporaryDirectory() as name:
        return vars(ChatFleet(seed, Path(name)).run())


def summarise(cases):
    """Return how many faults were judged, how many fleets have missed each goal, and the messages of good releases."""
    messages = Counter()
    for case in cases:
        messages[case["case"]] += len(case["messages"])
    return {
        "fleets": len(cases),
        "faults": sum(case["faults"] for case in cases),
        **{goal: sum(bool(case[goal]) for case in cases) for goal in ("untold", "false")},
        "messages": {name: messages[name] for name in GOOD_CASES},
    }


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.support.year.chat", description=__doc__)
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

"""The fleets of `weeks`, enlarged, whose operator sets nothing but a version and a selector.

Each release arrives once as a job and once as a rollout. The judge knows only what has happened to the hosts.

    python -m tests.support.year.defaults [--first SEED] COUNT
"""

import argparse
import asyncio
import json
import math
import tempfile
from collections import Counter, defaultdict
from pathlib import Path
from random import Random

from beehive.api.objects.meta import ObjectMeta
from beehive.api.objects.nodeupgradejob import LabelSelector, NodeUpgradeJob, NodeUpgradeJobSpec
from tests.support.samples.noderollouts import decoded, manifest
from tests.support.year.generated import NEW, draw_fault
from tests.support.year.host import DAY, HOUR
from tests.support.year.weeks import WeekFleet
from tests.support.year.year import NAME

EFFECTS = ("crash", "signal", "probe", "power-off", "panic", "lost link")
_NOTICE = 240
"""Seconds after which anybody who watches the fleet would know that a host is out of service."""
_LOOK = 20


class DefaultFleet(WeekFleet):
    """Twenty hosts, of which the default tolerance allows two to fail."""

    def __init__(self, seed, directory, effect, *, as_job):
        super().__init__(seed, directory, effect)
        self.size = 20
        self.soak = int(HOUR)
        self.fault = draw_fault(Random(f"{seed} fault"), HOUR, effect)._replace(share=1) if effect else None
        self._as_job = as_job
        self._installs = []
        self._harm_times = defaultdict(list)
        """By host, when the release has harmed it."""
        self._out_since = {}
        """By host, since when it has been out of service after such harm."""
        self._known_since = math.inf
        self.result = Counter()

    async def _interrupt_cloud(self, _random):
        """A cloud that is away cannot know anything."""

    def note_install(self, host, origin):
        self._installs.append(host)
        host.ran_before = host.ran
        host.before = host.habitual.copy()
        host.installed_at = asyncio.get_running_loop().time()
        if self.fault:
            self.start(host.show_fault(self.fault, Random(f"{self.seed} {host.name}")))

    def _note_status(self, old, new):
        """The judge of `weeks` is about stages, which nobody has set here."""

    @property
    def _status(self):
        return (self.cloud.store.jobs if self._as_job else self.cloud.rollouts)[NAME].status

    async def roll_out(self):
        if self._as_job:
            spec = NodeUpgradeJobSpec(version=NEW, label_selector=LabelSelector())
            self.cloud.create_job(NodeUpgradeJob(metadata=ObjectMeta(name=NAME), spec=spec))
        else:
            bare = manifest(NAME)
            bare["spec"] = {"selector": {}, "template": {"version": NEW}}
            self.cloud.create_rollout(decoded(bare))
        loop = asyncio.get_running_loop()
        end = loop.time() + (4 * HOUR if self.fault else 7 * DAY)
        while loop.time() < end and self._status.phase not in ("Completed", "Failure", "Failed"):
            await asyncio.sleep(_LOOK if self.fault else 600)
            self._look(loop.time())
        self._judge(loop.time())

    def _look(self, now):
        for host in self._installs:
            times = self._harm_times[host]
            times += [now] * (host.caused.total() - len(times))
            is_serving = host.is_reachable and host.service.unit.is_running and not host.service.unit.probe_faults
            if is_serving:
                self._out_since.pop(host, None)
            elif times and times[-1] == now:
                self._out_since.setdefault(host, now)
        if sum(self._is_plainly_harmed(host, now) for host in self._installs) <= self.size // 10:
            self._known_since = math.inf
        else:
            self._known_since = min(self._known_since, now)
        # An upgrade takes less than two minutes, so a later one has begun after that was known.
        late = (host.installed_at > max(now - _LOOK, self._known_since + 120) for host in self._installs)
        self.result["hosts started although the cloud could know"] += sum(late)

    def _is_plainly_harmed(self, host, now):
        has_just_crashed = self.fault.effect == "crash" if self.fault else False
        has_just_crashed &= any(now - _NOTICE < time < now - 2 * _LOOK for time in self._harm_times[host])
        return has_just_crashed or now - self._out_since.get(host, now) >= _NOTICE

    def _judge(self, now):
        phase = self._status.phase
        result = self.result
        if not self.fault:
            result["good failed"] = phase in ("Failure", "Failed")
            result["good unfinished after a week"] = phase not in ("Completed", "Failure", "Failed")
            result["messages per good release"] = len(self.outcome.messages)
            return
        result["hosts that bad reached"] = len(self._installs)
        result["bad completed"] = phase == "Completed"
        if self._as_job:
            result["bad completed although the cloud could know"] = phase == "Completed" and self._known_since < now
            return
        del result["hosts started although the cloud could know"]
        canary = self._installs[0]
        is_harmed = any(time < canary.installed_at + HOUR - _NOTICE for time in self._harm_times[canary])
        result["bad harmed its canary within the hour"] = is_harmed
        result["of those, reached a second host"] = is_harmed and len(self._installs) > 1


def run_case(seed, *, is_bad, as_job):
    with tempfile.TemporaryDirectory() as name:
        fleet = DefaultFleet(seed, Path(name), EFFECTS[seed % len(EFFECTS)] if is_bad else None, as_job=as_job)
        fleet.run()
        return fleet.result


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.support.year.defaults", description=__doc__)
    parser.add_argument("count", type=int)
    parser.add_argument("--first", type=int, default=0)
    options = parser.parse_args()
    for as_job in (True, False):
        total = Counter()
        for seed in range(options.first, options.first + options.count):
            for is_bad in (False, True):
                result = run_case(seed, is_bad=is_bad, as_job=as_job)
                print(json.dumps({"seed": seed, "job": as_job, **result}), flush=True)  # noqa: T201
                total.update(result)
        print(json.dumps({"jobs" if as_job else "rollouts": options.count, **total}))  # noqa: T201


if __name__ == "__main__":
    main()

"""Publish twelve releases a year to a living fleet, and keep the score from what the hosts have really done."""

import asyncio
import contextlib
import logging
from collections import defaultdict
from dataclasses import dataclass, field
from random import Random
from unittest import mock

from beehive.api.objects import noderollout as api
from beehive.errors import RejectedError
from beehive_cli.rollout import actions
from modules.informer import node_metrics
from modules.informer.failed_nodes import count_failed_nodes
from modules.rollout import metrics
from tests.support.fakes.virtual_time import VirtualLoop, virtual_environment
from tests.support.samples.noderollouts import REST, decoded, manifest
from tests.support.year import life, warehouse
from tests.support.year.agent import TARGET
from tests.support.year.channel import Channel
from tests.support.year.cloud import Cloud
from tests.support.year.host import CRASHES_LATE, CUTS_NETWORK, DAY, HOUR, KEEPS_EXITING, Host
from tests.support.year.unattended import Unattended, kernel_updates

NAME = "fleet"
RELEASES = 12
_OPERATOR_DELAY = 12 * HOUR


@dataclass
class Score:
    """The result of one year."""

    begun: list[str] = field(default_factory=list)
    """The releases that got a revision. One that is replaced while it waits for its turn gets none."""
    completed: list[str] = field(default_factory=list)
    """The good releases that passed all stages before the next one came."""
    stopped_bad: dict[str, int] = field(default_factory=dict)
    """By fault, the number of hosts that got the release."""
    failed_good: dict[str, str] = field(default_factory=dict)
    """By good release that has failed, the first message."""
    rewound_good: list[str] = field(default_factory=list)
    """Each time that a host returned to its data from before a good release."""
    passed_bad: list[str] = field(default_factory=list)
    """The stages that a bad release has passed after it had shown its fault there."""
    commands: list[str] = field(default_factory=list)
    """The commands other than new versions that an operator had to give."""
    behind: list[str] = field(default_factory=list)
    """The hosts that are online at the end, and lack the last release."""
    alerts: list[str] = field(default_factory=list)
    """The series that would keep an alert firing at the end."""
    reboots: int = 0
    """The number of reboots that the policy has caused."""
    lost_to_kernel: list[str] = field(default_factory=list)
    """The hosts that the policy has rebooted into the kernel that does not boot."""
    reboots_pending: list[str] = field(default_factory=list)
    """The hosts that are online at the end, and still ask for a reboot."""
    cordoned: list[str] = field(default_factory=list)
    """The Nodes that are cordoned at the end."""
    messages: list[str] = field(default_factory=list)
    """The notifier's messages, each as its title, a colon and its body."""
    renewals: int = 0
    locked_out: list[str] = field(default_factory=list)
    """The hosts whose agents' certificates have expired. Only a run of several years has certificates."""
    stored: str = ""
    """The host that has returned from 14 months in a warehouse."""


def _create_rollout(year, version, **spec):
    template = {"version": version, "target": TARGET, "concurrency": 10, "failureTolerate": "10%"}
    stages = [
        {"name": "canary", "size": 3, "soakSeconds": year.soak},
        {"name": "early", "size": "20%", "soakSeconds": year.soak},
        REST,
    ]
    year.cloud.create_rollout(decoded(manifest(NAME, template=template, stages=stages, onFailure="RollBack", **spec)))


def set_version(year, version):
    """Publish a release as a commit in Git does."""
    if NAME in year.cloud.rollouts:
        year.cloud.edit_template(NAME, version=version)
    else:
        _create_rollout(year, version)


def move_channel(year, version):
    """Publish a release in the channel that the rollout follows."""
    year.cloud.channel.version = version
    if NAME not in year.cloud.rollouts:
        _create_rollout(year, year.first_version, follow={"channel": "stable"})


def run_in_virtual_time(coroutine):
    loop = VirtualLoop()
    loop._clock_resolution = 1e-6  # After some months, a float no longer resolves asyncio's nanosecond.
    errors = []
    loop.set_exception_handler(lambda _, context: errors.append(context.get("exception") or context["message"]))
    logging.disable(logging.WARNING)
    try:
        # The cloud's clock never jumps here, so the rollout controller need not look at it every minute.
        with mock.patch("modules.rollout.module._MAX_SLEEP", DAY), asyncio.Runner(loop_factory=lambda: loop) as runner:
            runner.run(coroutine)
    finally:
        logging.disable(logging.NOTSET)
    if errors:
        raise AssertionError(f"a simulated host has failed: {errors[0]!r}") from errors[0]


class Year:
    """One seeded year, or several. A shorter one has as many releases and events, and soaks of an hour."""

    first_version = "v1.0.0"
    idle_interval = DAY
    """The longest time between two observations of a host on which nothing happens."""

    def __init__(self, seed, directory, *, hosts=200, days=365, years=1, habits=life.HABITS, publish=None):
        self.seed, self.directory, self._size = seed, directory, hosts
        self._habits = (*habits, kernel_updates)
        self._publish = publish or move_channel
        if years > 1:
            self._habits += warehouse.HABITS
        self.years, self.one_year = years, days * DAY
        self.length = years * self.one_year
        self.soak = 6 * 3600 if days >= 100 else 3600
        self.calm_from = self.length - 3 * DAY
        """From here on nothing new happens, so that every wait can end."""
        self.versions = [f"v1.{number}.0" for number in range(1, RELEASES * years + 1)]
        bad = Random(seed).sample(self.versions[:-1], 3)
        self.faults = dict(zip(bad, (CRASHES_LATE, KEEPS_EXITING, CUTS_NETWORK), strict=True))
        self.is_registry_up = True
        self.score = Score()
        self._stages = {}
        """By host and version, the stage that installed it."""
        self._shown_faults = set()
        self._installed = defaultdict(set)

    @property
    def now(self):
        return asyncio.get_running_loop().time()

    @property
    def rollout(self):
        return self.cloud.rollouts[NAME]

    def run(self):
        run_in_virtual_time(self._live())
        return self.score

    async def _live(self):
        self.cloud = Cloud(virtual_environment())
        self.cloud.on_rollout = self._note_status
        self.cloud.channel = Channel(self) if self._publish is move_channel else None
        self.unattended = Unattended(self)
        self.cloud.further_modules = self.unattended.modules
        for number in range(self._size):
            name, random = f"edge-{number:03}", Random(f"{self.seed} {number}")
            self.cloud.register_node(name)
            self.cloud.hosts[name] = Host(name, self, life.choose_build(random), random, self.first_version)
            self.cloud.hosts[name].power_on()
        self.hosts = list(self.cloud.hosts.values())
        await self.cloud.start_leader()
        async with asyncio.TaskGroup() as group:
            for habit in self._habits:
                group.create_task(habit(self, Random(f"{self.seed} {habit.__name__}")))
            group.create_task(self._release())
            group.create_task(self._operate())
        self._note_end()
        await self.cloud.kill_leader()

    async def _release(self):
        """Publish at any hour. A fix follows a bad release after a fifth of the usual time, once a host has got it."""
        random = Random(f"{self.seed} releases")
        shares = [0.2 if version in self.faults else 1.0 for version in self.versions]
        due = HOUR
        for version, share in zip(self.versions, shares, strict=True):
            await asyncio.sleep(max(0.0, due + random.uniform(0, min(DAY / 2, self.one_year / 200)) - self.now))
            self._publish(self, version)
            while version in self.faults and not self._installed[version] and self.now < self.calm_from:  # noqa: ASYNC110
                await asyncio.sleep(HOUR)
            due += share / sum(shares) * self.calm_from

    async def _operate(self):
        """Look twice a day, and retry a good release that has stopped or has left a host behind."""
        while self.now + _OPERATOR_DELAY <= self.length:
            await asyncio.sleep(_OPERATOR_DELAY)
            if self.cloud.hub:
                self.cloud.check_modules()
            if NAME not in self.cloud.rollouts or self.rollout.status.version in self.faults:
                continue
            status = self.rollout.status
            if status.failure or status.failed or "beehive rollout retry" in status.waiting:
                with contextlib.suppress(RejectedError):
                    self.cloud.annotate(NAME, actions.retry(self.rollout)["metadata"]["annotations"])
                    self.score.commands.append(f"day {self.now // DAY:.0f}: retry: {status.waiting}")

    # ---- the score --------------------------------------------------------------------------------------------------

    def note_install(self, host, origin):
        version = host.program.version
        self._stages[host.name, version] = origin.stage if origin else None
        self._installed[version].add(host.name)

    def note_fault(self, host):
        version = host.program.version
        self._shown_faults.add((version, self._stages[host.name, version]))

    def note_rewind(self, host, version):
        if version not in self.faults:
            self.score.rewound_good.append(f"{host.name} from {version}")

    def note_reboot(self, host, *, has_booted):
        self.score.reboots += 1
        if not has_booted:
            self.score.lost_to_kernel.append(host.name)

    def _note_status(self, old, new):
        status, version = new.status, new.status.version
        if old is None or status == old.status:
            return
        if status.revision != old.status.revision and version in self.versions:
            self.score.begun.append(version)
        if version not in self.faults:
            if status.failure:
                self.score.failed_good.setdefault(version, status.failure.message)
            elif not status.stage and version in self.versions and version not in self.score.completed:
                self.score.completed.append(version)
            return
        passed = {row.name for row in old.status.stages or () if row.phase == api.PASSED}
        for row in status.stages:
            is_new = row.name not in passed or old.status.revision != status.revision
            if row.phase == api.PASSED and is_new and (version, row.name) in self._shown_faults:
                self.score.passed_bad.append(f"{version}, which {self.faults[version]}, passed {row.name}")

    def _note_end(self):
        score = self.score
        score.stopped_bad = {fault: len(self._installed[version]) for version, fault in self.faults.items()}
        score.behind = [host.name for host in self.hosts if host.epoch and host.program.version != self.versions[-1]]
        assert sum(bool(host.epoch) for host in self.hosts) > self._size * 0.9, "the fleet is online at the end"
        score.reboots_pending = [host.name for host in self.hosts if host.epoch and host.is_reboot_pending]
        score.cordoned = [name for name, node in self.cloud.store.nodes.items() if node.spec.unschedulable]
        score.alerts = [
            f"{name}{labels}" for name, series in self._alert_series() for labels in series if series[labels]
        ]

    def _alert_series(self):
        """Yield the series of the alerts about rollouts and hosts, as the modules compute them."""
        rollouts, nodes = [self.rollout], self.cloud.store.nodes
        stopped = (api.FAILED, api.ROLLING_BACK, api.ROLLED_BACK, api.INVALID)
        yield "beehive_rollouts", {key: value for key, value in metrics.by_phase(rollouts).items() if key[0] in stopped}
        yield "beehive_rollouts_held", metrics.obstructed(rollouts)
        states = (labels for node in nodes.values() for labels in node_metrics.health_states(node))
        yield "beehive_target_health_nodes", {labels: 1 for labels in states if labels[1] in ("Down", "Unhealthy")}
        yield "beehive_rollout_nodes_behind", metrics.behind(rollouts)
        yield "beehive_failed_nodes", count_failed_nodes(self.cloud.store.jobs.values(), nodes)
        status = self.unattended.policies["monthly"].status
        yield "beehive_reboot_policies", {(status.phase,): status.phase in ("Stopped", "Invalid")}
        yield "beehive_reboot_policy_hosts", {("stuck",): status.stuck}

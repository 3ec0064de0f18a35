"""A calm fleet with the real cloud modules, notifier and health monitors, to which a test does things."""

import asyncio
from random import Random

from msgspec.structs import replace

from tests.support.samples.noderollouts import REST, decoded, manifest
from tests.support.year.agent import TARGET
from tests.support.year.generated import NEW
from tests.support.year.host import DAY
from tests.support.year.unattended import Unattended
from tests.support.year.weeks import WeekFleet, WeekHost
from tests.support.year.year import NAME

SOAK = 3600


class ScriptedFleet(WeekFleet):
    """Four hosts with wrong clocks and ten days of past. `run` awaits `script(fleet)`."""

    def __init__(self, directory, script):
        super().__init__(0, directory)
        self.size = 4
        self.past = 10 * DAY
        self.messages = self.outcome.messages
        self.last_failure = ""
        self._script = script

    def _add_host(self, name):
        if not self.cloud.hosts:
            self._set_up()
        self.cloud.register_node(name)
        host = self.cloud.hosts[name] = WeekHost(name, self, Random(name))
        host.build = host.build._replace(clock_error=1000 * len(self.cloud.hosts) - 2500)
        host.service.unit.has_probe = True
        host.power_on()

    async def _keep_outages(self, _random):
        """Nothing happens unless the script says so."""

    _interrupt_cloud = _keep_outages

    async def roll_out(self):
        await self._script(self)

    def _receive(self, url, title, body, type_, *rest):
        if type_ == "failure":
            self.last_failure = body
        return super()._receive(url, title, body, type_, *rest)

    @property
    def hosts(self):
        return list(self.cloud.hosts.values())

    @property
    def status(self):
        return self.cloud.rollouts[NAME].status

    async def release(self, template=None, **stage):
        """Create the rollout, and return its canaries after five minutes."""
        template = {"version": NEW, "target": TARGET, "concurrency": 4, **(template or {})}
        stages = [{"name": "canary", "size": 1, "soakSeconds": SOAK, **stage}, REST]
        self.cloud.create_rollout(decoded(manifest(NAME, template=template, stages=stages, onFailure="RollBack")))
        await asyncio.sleep(300)
        return self._members["canary"]

    async def complete(self, template=None):
        await self.release(template)
        await asyncio.sleep(3 * SOAK)
        assert self.status.phase == "Completed"
        self.messages.clear()

    async def cause(self, kind, hosts, *, length=30, times=1, pause=300):
        for _ in range(times):
            await asyncio.gather(*(host.suffer(kind, length, host.habitual) for host in hosts))
            await asyncio.sleep(pause)

    async def change_leader(self):
        await self.cloud.kill_leader()
        await self.cloud.start_leader()


class ScriptedPolicy(ScriptedFleet):
    """The same fleet with a reboot policy, whose pause is `SOAK`."""

    def _set_up(self):
        super()._set_up()
        self.rebooted = []
        self._objects = Unattended(self)
        self.edit_policy()

    def edit_policy(self, **template):
        policy = self._objects.policies["monthly"]
        spec = replace(policy.spec, template={"pauseSeconds": SOAK, **template})
        self._objects.policies["monthly"] = replace(policy, spec=spec)

    def _modules(self):
        return self._objects.modules() | super()._modules()

    @property
    def status(self):
        return self._objects.policies["monthly"].status

    def note_reboot(self, host, *, has_booted):
        self.rebooted.append(host)

"""One host of the fleet: its power, its link, its kubelet, its service and its agent.

The health comes from the agent's own code. Upgrades and reboots are scripted, with the agent's real reports.
"""

import asyncio
from collections import Counter
from typing import NamedTuple

from msgspec.structs import replace

from beehive.api.nodes.inventory import Inventory, TargetInfo, encoded
from beehive.api.nodes.node import NodeCondition, is_ready
from beehive.environment import rfc3339
from beehive.errors import UnavailableError
from beehive.messages.host import RunStep
from beehive.messages.tasks import (
    PrefetchReport,
    PrefetchTask,
    ReportAck,
    RollBackTask,
    StartTask,
    WatchHealth,
)
from modules.taskmanager.edge.reports import final
from modules.taskmanager.edge.state import Attempt
from modules.upgrader.attempt.kind import run_guarded
from modules.upgrader.versions import provenance
from tests.support.fakes.jobs import AGENT, a_report, result, rolled_back, success
from tests.support.rollouts.hosts import BY_ROLLOUT, Program
from tests.support.year.agent import TARGET, ObservedService

HOUR, DAY = 3600.0, 86400.0
CRASHES_LATE, KEEPS_EXITING, CUTS_NETWORK = "crashes late", "keeps exiting with 0", "cuts the network"
_HUB_TIMEOUT, _NODE_GRACE, _RESTART_DELAY = 30.0, 40.0, 10.0
_REBOOT_TIMEOUT = 900.0
_ALERT_TIME = 45.0
"""Seconds for which the agent goes on observing after an event. While nothing happens, it would see nothing new."""


class Build(NamedTuple):
    """How a host's unit restarts by design, and how its boots go."""

    runtime_max: float | None = None
    exits_after: float | None = None
    first_start_fails: bool = False
    clock_error: float = 0.0


class Host:
    """A host. `world` has the cloud, the registry's state, the releases' faults, and the score."""

    def __init__(self, name, world, build, random, version):
        self.name, self.world, self.build, self.random = name, world, build, random
        self._loop, self._cloud = asyncio.get_running_loop(), world.cloud
        self.service = ObservedService(world.directory / name, self._wall_time, self._loop.time)
        self.program = Program(version)
        self.is_on = self._has_agent = self._has_kubelet = False
        self.has_link, self.is_cut_off = True, False
        self.epoch = None
        """The number of the agent's session, or None without one."""
        self._timers = {}
        """By purpose, the pending timers. They end with the power."""
        self._sent, self._alert_until = None, 0.0
        self._attempt = self._worker = None
        self._is_replacing = False
        self._results, self._unacknowledged = {}, set()
        self._revisions = Counter()
        """By attempt, the revision of its last report. The agent's journal keeps that across boots."""
        self._refused = []
        """The tasks that were answered with Busy, until the host has reported that it is free."""
        self.is_reboot_pending = False
        self.keeps_asking = False
        """Whether its sentinel survives a boot."""
        self._is_kubelet_broken = False
        self._is_kernel_bootable = True
        self._is_rebooting = False
        """Whether keadm has rebooted the host, and has yet to report that."""
        self._is_stuck_at_boot = False
        self.is_stored = False
        """Whether it lies in a warehouse, where nothing switches it on."""
        self.certificate = None
        """The beginning and the end of the agent's certificate, or None if the world has no certificates."""

    @property
    def is_reachable(self):
        return self.is_on and self.has_link and not self.is_cut_off

    def _wall_time(self):
        return self._cloud.environment.now() + self.build.clock_error

    def _after(self, seconds, purpose, action, *arguments):
        self._cancel(purpose)
        self._timers[purpose] = self._loop.call_later(seconds, action, *arguments)

    def _cancel(self, purpose):
        if timer := self._timers.pop(purpose, None):
            timer.cancel()

    # ---- power and link ---------------------------------------------------------------------------------------------

    def power_on(self):
        if self.is_on or self._is_stuck_at_boot or self.is_stored:
            return
        self.is_on, self.is_cut_off = True, False
        self.is_reboot_pending = self.keeps_asking
        self.service.boot()
        self._after(self.random.uniform(5, 20), "service", self._start_at_boot)
        self._after(self.random.uniform(20, 30), "agent", self._start_agent)
        self._after(self.random.uniform(25, 150), "kubelet start", self._start_kubelet)

    def shut_down(self):
        if not self.is_on:
            return
        self.service.unit.is_host_stopping = True
        self.service.unit.request_stop()
        if self._has_agent and self.service.stop_agent():
            self._observe()
        self._go_down(hub_notices_after=0.0 if self.is_reachable else _HUB_TIMEOUT)

    def pull_the_plug(self):
        if self.is_on:
            self._go_down(hub_notices_after=_HUB_TIMEOUT)

    def _go_down(self, hub_notices_after):
        for purpose in list(self._timers):
            self._cancel(purpose)
        if self._worker:
            self._worker.cancel()
        # keadm continues at the next boot. Any earlier step needs a new lease.
        if not (self._is_replacing or self._is_rebooting):
            self._attempt = None
        self.is_on = self._has_agent = self._has_kubelet = False
        self._disconnect(hub_notices_after)

    def set_link(self, has_link):
        self.has_link = has_link
        if self.is_reachable:
            self.connect_soon()
            self._loop.call_later(self.random.uniform(5, 60), self._update_node)
        else:
            self._disconnect(_HUB_TIMEOUT)

    def reimage(self, version, *, keeps_node):
        """Replace the disk of a host that is off."""
        self.service.erase()
        self.program = Program(version)
        self._attempt, self._is_replacing = None, False
        self._is_rebooting = False
        self._results, self._unacknowledged = {}, set()
        if not keeps_node:
            self._cloud.register_node(self.name)
            self._update_node()

    def install_kernel(self, *, is_bootable):
        """Install a kernel, which asks for a reboot.

        One that is not bootable harms only Beehive's reboots, so that the score counts only what the policy has cost.
        """
        self._is_kernel_bootable = is_bootable
        self.is_reboot_pending = True
        self._notice()

    def repair(self):
        """Boot a host that its kernel has stopped."""
        if self._is_stuck_at_boot:
            self._is_stuck_at_boot = False
            self.power_on()

    def break_kubelet(self):
        self._is_kubelet_broken = True
        self._loop.call_later(_NODE_GRACE, self._update_node)

    def _start_kubelet(self):
        self._has_kubelet = True
        self._update_node()

    def _update_node(self):
        is_up = self._has_kubelet and self.is_reachable and not self._is_kubelet_broken
        if is_up != is_ready(self._cloud.store.nodes[self.name]):
            now = rfc3339(self._wall_time() if is_up else self._cloud.environment.now())  # The kubelet dates Ready.
            ready = NodeCondition(type="Ready", status="True" if is_up else "Unknown", last_transition_time=now)
            self._cloud.set_condition(self.name, ready)

    # ---- the service ------------------------------------------------------------------------------------------------

    def _start_at_boot(self):
        self.start_service()
        if self.build.first_start_fails:
            self._after(self.random.uniform(1, 30), "service", self._end_run, 1, False)

    def start_service(self):
        """Start a run, and schedule its end."""
        if not self.is_on or self.service.unit.is_running:
            return
        self.service.unit.run()
        fault, build = self.world.faults.get(self.program.version), self.build
        self._cancel("service")
        if fault == CRASHES_LATE:
            self._after(self.random.uniform(0.3, 0.8) * self.world.soak, "service", self._end_run, 3, True)
        elif fault == KEEPS_EXITING:
            self._after(self.random.uniform(120, 400), "service", self._end_run, 0, True)
        elif build.runtime_max:
            self._after(build.runtime_max, "service", self._end_run, None, False)
        elif build.exits_after:
            self._after(build.exits_after, "service", self._end_run, 0, False)
        if fault == CUTS_NETWORK:
            self._after(self.random.uniform(10, 1500), "network", self._cut_network)
        self._notice()

    def stop_service(self, kill_signal):
        if self.is_on and not self._is_replacing:
            self._cancel("service")
            self.service.unit.request_stop(kill_signal)
            self._notice()

    def _end_run(self, code, is_fault):
        """End the run with an exit code, or with None at its time limit."""
        if code is None:
            self.service.unit.reach_time_limit()
        else:
            self.service.unit.exit(code)
        if is_fault:
            self.world.note_fault(self)
        self._after(_RESTART_DELAY, "service", self.start_service)
        self._notice()

    def _cut_network(self):
        self.is_cut_off = True
        self.world.note_fault(self)
        self._disconnect(_HUB_TIMEOUT)

    # ---- the agent --------------------------------------------------------------------------------------------------

    def _start_agent(self):
        self._has_agent = True
        self.service.start_agent()
        if self._attempt:
            resume = self._verify_reboot if self._is_rebooting else self._replace
            self._worker = self._loop.create_task(resume(self._attempt))
        self._after(60, "idle observation", self._observe_idly, 60)
        self._notice()
        self.connect_soon()

    def _observe_idly(self, uptime):
        """Observe less and less often while nothing happens. The agent needs that only to save its counts."""
        pause = min(self.world.idle_interval, uptime / 2)
        self._after(pause, "idle observation", self._observe_idly, uptime + pause)
        self._observe()

    def connect_soon(self):
        if self._has_agent:
            self._after(self.random.uniform(0.5, 10), "connection", self._connect)

    def _connect(self):
        if self.epoch or not (self.is_reachable and self._cloud.hub):
            return
        if self.certificate and self._cloud.environment.now() > self.certificate[1]:
            return
        self.epoch, self._sent = self._cloud.hub.open(self.name), None
        self.service.connect(self._cloud.environment.now() - self._cloud.hub.opened)
        self._observe()
        for key in sorted(self._unacknowledged):
            self._send(self._results[key])

    def lose_session(self):
        if self.epoch and self._has_agent:
            self.service.disconnect()
            self._after(15, "observation", self._observe)
        self.epoch = None

    def _disconnect(self, hub_notices_after):
        epoch = self.epoch
        self.lose_session()
        if epoch:
            self._loop.call_later(hub_notices_after, self._end_session, epoch)
        self._loop.call_later(_NODE_GRACE, self._update_node)

    def _end_session(self, epoch):
        if self._cloud.hub:
            self._cloud.hub.close(self.name, epoch)

    def _notice(self):
        """Have the agent's next observation see what has just happened."""
        self._alert_until = self._loop.time() + _ALERT_TIME
        if self._has_agent and "observation" not in self._timers:
            self._after(self.random.uniform(0, 15), "observation", self._observe)

    def _observe(self):
        self._cancel("observation")
        health = self.service.observe(is_changing=self._is_replacing)
        is_settled = health.state == "Healthy" and health.host == "Up"
        if not is_settled or self._loop.time() < self._alert_until:
            self._after(self.service.monitor.interval, "observation", self._observe)
        state = health, self.program.version, self.is_reboot_pending
        if self.epoch and state != self._sent:
            self._sent = state
            self._cloud.hub.report_inventory(self.name, encoded(self._inventory(health)))

    def _inventory(self, health):
        program = self.program
        target = TargetInfo(
            name=TARGET,
            version=program.version,
            backups=tuple(program.backups),
            installation=provenance.find_installation(program.plans),
            withdrawn=provenance.find_withdrawn(program.plans, program.version),
            health=health,
        )
        inventory = Inventory(
            agent_version=AGENT,
            targets=(target,),
            default_target=TARGET,
            allows_reboot=True,
            reboot_pending=self.is_reboot_pending,
        )
        if self.certificate:
            begins, ends = self.certificate
            return replace(inventory, certificate_begins=int(begins), certificate_ends=rfc3339(ends))
        return inventory

    def receive(self, command):
        if not self.epoch:
            return
        key = command.uid, command.attempt
        if isinstance(command, WatchHealth):
            self.service.monitor.watch(command)
            self._observe()
        elif isinstance(command, PrefetchTask):
            code = "" if self.is_reboot_pending else "RebootNotRequired"
            self._send(PrefetchReport(job=command.job, uid=command.uid, result="Done", code=code))
        elif isinstance(command, ReportAck) and key in self._results:
            if command.revision >= self._results[key].revision:
                self._unacknowledged.discard(key)
        elif isinstance(command, RollBackTask) and not self._attempt and self._results[key].code == "":
            self._attempt = command
            self._worker = self._loop.create_task(self._replace(command))
        elif isinstance(command, StartTask) and key in self._results:
            self._send(self._results[key])
        elif isinstance(command, StartTask) and not self._attempt:
            self._attempt = command
            run = self._reboot if command.spec.work else self._check
            self._worker = self._loop.create_task(run(command))
        elif isinstance(command, StartTask) and _about(command) != _about(self._attempt):
            self._refused.append(command)
            self._send_new(a_report(action="", code="Busy", **_about(command)))

    def _numbered(self, report):
        key = report.uid, report.attempt
        self._revisions[key] += 1
        return replace(report, revision=self._revisions[key])

    def _send_new(self, report):
        self._send(self._numbered(report))

    def _send(self, report):
        if self.epoch:
            self._cloud.hub.report(self.name, report)

    async def _check(self, task):
        about, version = _about(task), self.program.version
        self._send_new(a_report(**about))
        await asyncio.sleep(self.random.uniform(5, 40))
        unchanged = a_report(final=True, from_version=version, to_version=version, **about)
        if version == task.spec.version:
            self._finish(replace(unchanged, code="AlreadyAtVersion"))
        elif task.spec.from_backup or (self.world.is_registry_up and self.is_reachable):
            self._send_new(a_report(action="Upgrade", from_version=version, to_version=version, **about))
            await self._replace(task)
        else:
            await asyncio.sleep(task.spec.timeout_seconds / 2)
            outcome = await run_guarded(RunStep(step="Check", spec=task.spec, **about), _fail_download)
            self._finish(_with_failure(unchanged, task, outcome))

    async def _replace(self, task):
        self._is_replacing = True
        self._observe()
        await asyncio.sleep(self.random.uniform(35, 70))
        old, is_revert = self.program.version, isinstance(task, RollBackTask)
        new = task.from_version if is_revert else task.spec.version
        if is_revert or task.spec.from_backup:
            self.world.note_rewind(self, old)
        origin = None if is_revert else task.spec.origin
        self.program.install(new, BY_ROLLOUT, rollback=is_revert or task.spec.from_backup, origin=origin)
        del self.program.plans[:-3]
        self._is_replacing = False
        self._cancel("network")
        self.service.unit.request_stop()
        self.start_service()
        self.service.record_change(old, new, origin=origin)
        self.world.note_install(self, origin)
        self._observe()
        if is_revert:
            self._finish(replace(rolled_back(**_about(task)), from_version=new, to_version=new))
        else:
            self._finish(success(from_version=old, to_version=new, **_about(task)))

    async def _reboot(self, task):
        about = _about(task)
        self._send_new(a_report(**about))
        await asyncio.sleep(self.random.uniform(1, 5))
        if not self.is_reboot_pending:
            self._finish(a_report(final=True, code="RebootNotRequired", **about))
            return
        self._send_new(a_report(action="Upgrade", wait_seconds=_REBOOT_TIMEOUT, **about))
        await asyncio.sleep(self.random.uniform(1, 5))
        self._is_rebooting = True
        self.service.record_change("", "", work="Reboot")
        self._is_stuck_at_boot = not self._is_kernel_bootable
        self.world.note_reboot(self, has_booted=self._is_kernel_bootable)
        self._loop.call_later(self.random.uniform(10, 120), self.power_on)
        self.shut_down()

    async def _verify_reboot(self, task):
        await asyncio.sleep(self.random.uniform(5, 40))
        self._is_rebooting = False
        steps = (result("Check"), result("Upgrade"))
        self._finish(success(results=steps, from_version="", to_version="", **_about(task)))

    def _finish(self, report):
        self._attempt = None
        report = self._numbered(report)
        self._results[report.uid, report.attempt] = report
        self._unacknowledged.add((report.uid, report.attempt))
        self._send(report)
        while self._refused:
            self._send_new(a_report(action="", **_about(self._refused.pop())))


def _about(task):
    return {"job": task.job, "uid": task.uid, "attempt": task.attempt}


def _with_failure(report, task, outcome):
    """Return the report with the failure as the agent sends it. It converts a temporary fault's code."""
    sent = final(Attempt(spec=task.spec, **_about(task)), outcome.code, outcome.reason)
    return replace(report, code=sent.code, reason=sent.reason, temporary=sent.temporary)


async def _fail_download():
    raise UnavailableError("registry.example is temporarily unavailable (HTTP 503).")

"""The upgrader's message loop. It runs one step at a time in a separate task, so it can always answer requests."""

import logging
from collections import Counter
from collections.abc import Callable
from typing import Protocol

import anyio
import anyio.abc
import anyio.to_thread
from msgspec.structs import replace

from beehive.api.nodes.inventory import HOST_SHUTTING_DOWN
from beehive.api.objects.kind_specs import Pull
from beehive.api.objects.nodeupgradejob import ROLL_BACK
from beehive.api.objects.reasons import ReasonCode
from beehive.config import InvalidDropIn
from beehive.environment import Environment
from beehive.error_boundary import ErrorBoundary
from beehive.message import Envelope
from beehive.messages.host import (
    ConfirmationGiven,
    ConfirmationResult,
    FindLastResult,
    GetHostState,
    GiveConfirmation,
    HostDescribed,
    Inspect,
    LastResultFound,
    ObservedState,
    ReadLogs,
    RunPrefetch,
    RunStep,
    StepDone,
    StepProgress,
    StopStep,
    WatchStep,
)
from beehive.messages.logins import GiveLogins
from beehive.messages.tasks import StopLease, WatchHealth
from beehive.messages.uplink import CloudLost, CloudReached, HubMirror, SendToCloud
from beehive.module import Endpoint
from beehive.module_metrics import ModuleMetrics
from modules.upgrader import metrics
from modules.upgrader.agent import status
from modules.upgrader.agent.health import IDLE_INTERVAL, HealthMonitor
from modules.upgrader.agent.inventory import Describer
from modules.upgrader.agent.last_result import await_last_result
from modules.upgrader.agent.permission_relay import relay_permission, relay_permission_requests
from modules.upgrader.agent.prefetch import Prefetcher
from modules.upgrader.agent.steps import STOPPABLE, StepRunner
from modules.upgrader.attempt import confirmation
from modules.upgrader.attempt.hosts import Hosts
from modules.upgrader.attempt.kind import Outcome, Step, Task, step_done
from modules.upgrader.config import Config
from modules.upgrader.host.host import Host
from modules.upgrader.host.lock import UNINSTALL, current_holder
from modules.upgrader.kinds.table import check_edits, row_for
from modules.upgrader.staging import hub_mirror
from modules.upgrader.staging.logins import LoginStore
from modules.upgrader.targets import NoSuchTargetError, name_of

_UNTOUCHED = ObservedState(installed="", healthy=True, complete=True, unit_runs=False)
_STOP_TIMEOUT = 5.0
"""Seconds for which a stopping agent waits to learn whether the host is going down."""
_LAST_LOOK_TIMEOUT = 2.0


class _Runner(Protocol):
    """The runner of one step."""

    async def run(self) -> StepDone:
        """Run the step and return its result."""

    async def stopped(self) -> StepDone:
        """Clean up after a step that its job has cancelled, and return its result."""


class Upgrader:
    """The module that runs the steps requested by taskmanager and reports the observed state of this host."""

    accepts = (
        RunStep,
        WatchStep,
        StopStep,
        RunPrefetch,
        GiveLogins,
        WatchHealth,
        StopLease,
        Inspect,
        FindLastResult,
        GetHostState,
        ReadLogs,
        GiveConfirmation,
        CloudReached,
        CloudLost,
    )
    sends = (StepDone, StepProgress, ConfirmationGiven, HostDescribed, LastResultFound, SendToCloud)
    asks = ()

    def __init__(
        self,
        config: Config,
        environment: Environment,
        host: Host | None = None,
        *,
        invalid: tuple[InvalidDropIn, ...] = (),
    ) -> None:
        self._config = config
        self._environment = environment
        self._own = name_of(config.target)
        self._invalid = invalid
        self._hosts = Hosts(config, host)
        self._describer = Describer(self._hosts)
        self._monitor = HealthMonitor(self._hosts, environment.now, version=self._describer.version)
        self._changing: str | None = None
        """The `spec.target` of the step that keadm is running."""
        self._boundary = ErrorBoundary("the inventory", environment, logging.getLogger(__name__))
        self._downloaded: Counter[str] = Counter()
        self.metrics = ModuleMetrics(*metrics.ALL)
        self.metrics.derived(
            metrics.DOWNLOADED, lambda: {(source,): self._downloaded[source] for source in metrics.SOURCES}
        )
        self.metrics.derived(
            metrics.DELTAS, lambda: {(result,): self._downloaded[result] for result in metrics.DELTA_RESULTS}
        )
        self._has_connected = False
        """Whether there has been a session with the cloud. Until then, nobody needs a description of the host."""
        self._described: HostDescribed | None = None
        """The description that was last published in this session with the cloud."""
        self._endpoint: Endpoint | None = None
        self._running: _Runner | None = None
        self._task: Task | None = None
        """The running step."""
        self._scope: anyio.CancelScope | None = None
        """Cancels the running step."""
        self._next: Task | None = None
        """A rollback that is queued behind the running step, because the host's state is transient until that ends."""

    async def run(self, endpoint: Endpoint) -> None:
        self._describing = anyio.Lock()
        watching = anyio.CancelScope()
        finding = anyio.CancelScope()
        self._sleep = anyio.CancelScope()
        """The pause before the next observation of the targets. It ends at this scope's deadline, or when cancelled."""
        self._logins = LoginStore()
        self._endpoint = endpoint
        async with anyio.create_task_group() as group:
            self._prefetcher = Prefetcher(self._hosts, endpoint, group, self._run_alone)
            group.start_soon(self._watch_targets, endpoint, watching)
            endpoint.ready()
            async for envelope in endpoint.messages():
                match envelope.body:
                    case RunStep() | WatchStep() as task:
                        self._begin(group, endpoint, task)
                    case StopStep() as stop:
                        self._stop(stop)
                    case RunPrefetch(task=prefetch, busy=busy):
                        self._prefetcher.handle(prefetch, self._task.job if self._task else busy)
                    case GiveLogins() as given:
                        self._logins.keep(given)
                    case WatchHealth() as watch:
                        self._monitor.watch(watch)
                        self._sleep.cancel()
                    case StopLease() as permission:
                        group.start_soon(relay_permission, self._hosts, permission)
                    case Inspect() as request:
                        group.start_soon(_reply, endpoint, envelope, self._observe, request)
                    case FindLastResult():
                        finding.cancel()
                        finding = anyio.CancelScope()
                        group.start_soon(self._find_last_result, endpoint, finding)
                    case GetHostState():
                        arguments = (self._hosts, self._environment.now(), self._describer.version)
                        group.start_soon(_reply, endpoint, envelope, status.state_of_all, *arguments)
                    case ReadLogs(lines=lines):
                        group.start_soon(_reply, endpoint, envelope, status.latest_logs, self._hosts, lines)
                    case GiveConfirmation() as decision:
                        group.start_soon(self._decide, endpoint, envelope, decision)
                    case CloudLost(is_planned=is_planned):
                        self._monitor.note_lost_session(is_planned=is_planned)
                    case CloudReached(mirror=mirror, hub_age=hub_age):
                        self._monitor.note_session(hub_age)
                        await self._remember(mirror)
                        self._has_connected = True
                        self._described = None
                        group.start_soon(self._describe, endpoint)
            watching.cancel()
            finding.cancel()
            self._prefetcher.stop()
            if self._scope:
                self._scope.cancel()  # A keadm process that was already started keeps running.

    async def drain(self) -> None:
        """Tell the cloud if the host is shutting down, or is losing its agent, so that its silence is no fault."""
        is_shutdown = False
        holder = current_holder(self._hosts.layout.lock)
        if holder and holder.step == UNINSTALL and self._endpoint and self._described:
            self._described = replace(self._described, is_uninstalled=True)
            self._endpoint.publish(self._described)
        with anyio.move_on_after(_STOP_TIMEOUT), self._boundary.guarding():
            is_shutdown = await anyio.to_thread.run_sync(self._monitor.note_stop, abandon_on_cancel=True)
        if is_shutdown and self._endpoint and self._described:
            targets = (
                replace(target, health=target.health and replace(target.health, host=HOST_SHUTTING_DOWN))
                for target in self._described.targets
            )
            self._described = replace(self._described, targets=tuple(targets))
            self._endpoint.publish(self._described)
        if is_shutdown and self._endpoint:  # A crash may have caused it, and the journal may not outlive it.
            with anyio.move_on_after(_LAST_LOOK_TIMEOUT), self._boundary.guarding():
                async with self._describing:
                    await anyio.to_thread.run_sync(self._monitor.observe, self._changing, abandon_on_cancel=True)

    async def _remember(self, mirror: HubMirror | None) -> None:
        """Store the hub's mirror address now, because the next message may begin a download."""
        try:
            await anyio.to_thread.run_sync(hub_mirror.remember, self._config, mirror)
        except OSError as error:
            logging.getLogger(__name__).warning("the address of the hub's mirror cannot be stored: %s", error)

    async def _find_last_result(self, endpoint: Endpoint, scope: anyio.CancelScope) -> None:
        with scope:
            if event := await await_last_result(self._hosts):
                endpoint.publish(event)

    def _observe(self, request: Inspect) -> ObservedState:
        scope = row_for(self._hosts.layout, request.work).scope
        if scope == "agent":  # Such work ends with the agent, as the runtime stops a pull when its connection closes.
            return _UNTOUCHED
        if scope == "machine":
            return status.observe(self._hosts.whole(), request.uid, request.attempt, "", self._environment.now())
        try:
            host = self._hosts.of_attempt(request.target, request.uid, request.attempt)
        except NoSuchTargetError:  # keadm has not begun, so nothing was changed. The repeated step says why it ends.
            return _UNTOUCHED
        return status.observe(host, request.uid, request.attempt, request.version, self._environment.now())

    async def _watch_targets(self, endpoint: Endpoint, scope: anyio.CancelScope) -> None:
        """Observe the targets periodically. Cancelling `_sleep` starts the next observation at once."""
        with scope:
            while True:
                self._observe_within(IDLE_INTERVAL)
                with self._sleep:
                    await anyio.sleep_forever()
                self._sleep = anyio.CancelScope()
                await self._describe(endpoint)

    def _observe_within(self, seconds: float) -> None:
        """Bring the next observation of the targets forward, so that it is at most `seconds` away."""
        self._sleep.deadline = min(self._sleep.deadline, anyio.current_time() + seconds)

    async def _describe(self, endpoint: Endpoint) -> None:
        """Observe the targets, also without a cloud, and publish the description of this host if it has changed."""
        async with self._describing:
            health = None
            with self._boundary.guarding():
                health = await anyio.to_thread.run_sync(self._monitor.observe, self._changing, abandon_on_cancel=True)
                self._observe_within(self._monitor.interval)
            if not self._has_connected:
                return
            with self._boundary.guarding():
                description = await anyio.to_thread.run_sync(self._describer.describe, health, abandon_on_cancel=True)
                if description != self._described:
                    self._described = description
                    endpoint.publish(description)

    def _begin(self, group: anyio.abc.TaskGroup, endpoint: Endpoint, task: Task) -> None:
        """Start the step if none is running. Otherwise ignore a repeated request, queue a rollback, or report Busy."""
        current = self._task
        if current is None:
            self._prefetcher.stop()
            self._task = task
            self._scope = anyio.CancelScope()
            group.start_soon(self._steps, endpoint, task, self._scope)
        elif _is_repetition(task, current):
            return
        elif task.step == ROLL_BACK:
            self._next = task
        else:
            reason = f"job {current.job}, attempt {current.attempt}, step {current.step}"
            endpoint.publish(step_done(task, Outcome(False, code=ReasonCode.BUSY, reason=reason)))

    async def _steps(self, endpoint: Endpoint, task: Task, scope: anyio.CancelScope) -> None:
        """Run the step, and then each rollback that has been queued meanwhile."""
        await self._prefetcher.stopped()
        await self._step(endpoint, task, scope)
        while self._next and not endpoint.inbox.closed:
            self._task = self._next
            self._next = None
            self._scope = anyio.CancelScope()
            await self._step(endpoint, self._task, self._scope)

    async def _step(self, endpoint: Endpoint, task: Task, scope: anyio.CancelScope) -> None:
        """Run one step and publish its result. If the agent's shutdown cancels the step, nothing is published."""
        done = None
        try:
            runner = self._running = await self._runner_for(task, endpoint.publish)
            with scope:
                if task.step not in STOPPABLE:  # Until the result, the cloud must not take the target for healthy.
                    self._changing = task.spec.target
                    self._sleep.cancel()
                done = await self._run(endpoint, task, runner)
                self._changing = None
                if task.step not in STOPPABLE:  # The next job should find the new version in the inventory.
                    await self._describe(endpoint)

            # Without a result, the step was cancelled: by its job if the inbox is open, and otherwise by the shutdown.
            if done is None and not endpoint.inbox.closed:
                done = await runner.stopped()
        except NoSuchTargetError as error:
            done = step_done(task, Outcome(False, code=ReasonCode.NO_SUCH_TARGET, reason=error.reason))
        finally:
            self._task = self._running = self._changing = None
        if done is not None:
            endpoint.publish(done)

    async def _run(self, endpoint: Endpoint, task: Task, runner: _Runner) -> StepDone:
        if task.step in STOPPABLE or not task.spec.stop_lease_wait:
            return await runner.run()
        async with anyio.create_task_group() as group:
            group.start_soon(relay_permission_requests, endpoint, self._hosts, task)
            done = await runner.run()
            group.cancel_scope.cancel()
        return done

    async def _run_alone(self, task: RunStep, progressed: Callable[[object], object]) -> StepDone:
        """Run a step of which the task manager knows nothing."""
        return await (await self._runner_for(task, progressed)).run()

    async def _runner_for(self, task: Task, publish: Callable[[ConfirmationGiven | StepProgress], object]) -> _Runner:
        hosts = self._hosts
        spec = task.spec
        row = row_for(hosts.layout, spec.work)
        if row.scope == "agent":
            make = row.load()
            assert isinstance(make, type)
            assert isinstance(spec.work, Pull)
            return make(self._config, task, spec.work, self._logins, publish, self._downloaded)
        if row.scope == "machine":
            host = await anyio.to_thread.run_sync(hosts.whole)
        elif known := hosts.known(spec.target):
            host = known
        else:
            host = await anyio.to_thread.run_sync(hosts.of_attempt, spec.target, task.uid, task.attempt)
        return StepRunner(
            Step(host, task, publish, self._environment.now, self._downloaded, check_edits),
            hosts.installed,
            self._invalid,
            self._own,
            self._monitor.is_surprised,
        )

    def _stop(self, stop: StopStep) -> None:
        current = self._task
        if current is None or (current.uid, current.attempt) != (stop.uid, stop.attempt):
            return
        if self._scope and current.step in STOPPABLE:
            self._scope.cancel()

    async def _decide(self, endpoint: Endpoint, envelope: Envelope, decision: GiveConfirmation) -> None:
        try:
            decided = await anyio.to_thread.run_sync(lambda: confirmation.decide(self._hosts.any(), decision))
        except OSError as error:
            decided = ConfirmationResult(problem=f"the decision cannot be saved: {error.strerror or error}")
        if isinstance(self._running, StepRunner):
            self._running.notify_decision()
        endpoint.reply(envelope, decided)


def _is_repetition(task: Task, running: Task) -> bool:
    """Return whether the task asks for the step that is running. A revert is new unless that step is one already."""
    is_same_step = (running.uid, running.attempt, running.step) == (task.uid, task.attempt, task.step)
    adds_revert = task.revert and not running.revert
    return is_same_step and not adds_revert


async def _reply(endpoint: Endpoint, envelope: Envelope, query: Callable[..., object], *arguments: object) -> None:
    """Reply with the result of a blocking call, run in a worker thread that is abandoned on shutdown."""
    endpoint.reply(envelope, await anyio.to_thread.run_sync(query, *arguments, abandon_on_cancel=True))

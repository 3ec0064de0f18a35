"""The upgrader's message loop. It runs one step at a time in a separate task, so it can always answer requests."""

from collections.abc import Callable

import anyio
import anyio.abc
import anyio.to_thread

from beehive.api.nodeupgradejob import ROLL_BACK
from beehive.environment import Environment
from beehive.message import Envelope
from beehive.messages.host import (
    ConfirmationGiven,
    ConfirmationResult,
    GetHostState,
    GiveConfirmation,
    Inspect,
    ReadLogs,
    RunStep,
    StepDone,
    StepProgress,
    StopStep,
    WatchStep,
)
from beehive.module import Endpoint
from modules.upgrader import inspection, status
from modules.upgrader.config import Config
from modules.upgrader.host.host import Host
from modules.upgrader.steps import STOPPABLE, Steps, Task


class Upgrader:
    """The module that runs the steps requested by taskmanager and reports the observed state of this host."""

    accepts = (RunStep, WatchStep, StopStep, Inspect, GetHostState, ReadLogs, GiveConfirmation)
    sends = (StepDone, StepProgress, ConfirmationGiven)
    asks = ()

    def __init__(self, config: Config, environment: Environment, host: Host | None = None) -> None:
        self._environment = environment
        self._host = host or Host(config)
        self._task: Task | None = None
        """The running step."""
        self._scope: anyio.CancelScope | None = None
        self._next: Task | None = None
        """A rollback that is queued behind the running step, because the host's state is transient until that ends."""

    async def run(self, endpoint: Endpoint) -> None:
        steps = Steps(self._host, endpoint.publish, self._environment.now)
        async with anyio.create_task_group() as group:
            endpoint.ready()
            async for envelope in endpoint.messages():
                match envelope.body:
                    case RunStep() | WatchStep() as task:
                        self._begin(group, endpoint, steps, task)
                    case StopStep() as stop:
                        self._stop(stop)
                    case Inspect(uid=uid, attempt=attempt, version=version):
                        arguments = (self._host, uid, attempt, version, self._environment.now())
                        group.start_soon(_reply, endpoint, envelope, inspection.observe, *arguments)
                    case GetHostState():
                        group.start_soon(
                            _reply, endpoint, envelope, status.host_state, self._host, self._environment.now()
                        )
                    case ReadLogs(lines=lines):
                        group.start_soon(_reply, endpoint, envelope, status.recent_logs, self._host, lines)
                    case GiveConfirmation() as decision:
                        group.start_soon(self._decide, endpoint, envelope, steps, decision)
            if self._scope:
                self._scope.cancel()  # A keadm process that was already started keeps running.

    def _begin(self, group: anyio.abc.TaskGroup, endpoint: Endpoint, steps: Steps, task: Task) -> None:
        current = self._task
        if current is None:
            self._task, self._scope = task, anyio.CancelScope()
            group.start_soon(self._steps, endpoint, steps, task, self._scope)
        elif (current.uid, current.attempt, current.step) == (task.uid, task.attempt, task.step) and (
            current.revert or not task.revert
        ):
            return
        elif task.step == ROLL_BACK:
            self._next = task
        else:
            reason = f"job {current.job}, attempt {current.attempt}, step {current.step}"
            endpoint.publish(_done(task, code="Busy", reason=reason))

    async def _steps(self, endpoint: Endpoint, steps: Steps, task: Task, scope: anyio.CancelScope) -> None:
        await self._step(endpoint, steps, task, scope)
        while self._next and not endpoint.inbox.closed:
            self._task, self._next, self._scope = self._next, None, anyio.CancelScope()
            await self._step(endpoint, steps, self._task, self._scope)

    async def _step(self, endpoint: Endpoint, steps: Steps, task: Task, scope: anyio.CancelScope) -> None:
        done = None
        try:
            with scope:
                done = await steps.run(task)
        finally:
            self._task = None
        if done is None and not endpoint.inbox.closed:
            steps.stopped(task)
            done = _done(task, code="Aborted", reason="stopped because the job was cancelled")
        if done is not None:
            endpoint.publish(done)

    def _stop(self, stop: StopStep) -> None:
        current = self._task
        same = current is not None and (current.uid, current.attempt) == (stop.uid, stop.attempt)
        if same and self._scope and current and current.step in STOPPABLE:
            self._scope.cancel()

    async def _decide(self, endpoint: Endpoint, envelope: Envelope, steps: Steps, decision: GiveConfirmation) -> None:
        try:
            decided = await anyio.to_thread.run_sync(status.decide, self._host, decision)
        except OSError as error:
            decided = ConfirmationResult(problem=f"the decision cannot be saved: {error.strerror or error}")
        steps.notify_decision()
        endpoint.reply(envelope, decided)


async def _reply(endpoint: Endpoint, envelope: Envelope, query: Callable[..., object], *arguments: object) -> None:
    """Reply with the result of a blocking call, run in a worker thread that is abandoned on shutdown."""
    endpoint.reply(envelope, await anyio.to_thread.run_sync(query, *arguments, abandon_on_cancel=True))


def _done(task: Task, *, code: str, reason: str) -> StepDone:
    return StepDone(uid=task.uid, attempt=task.attempt, step=task.step, ok=False, code=code, reason=reason)

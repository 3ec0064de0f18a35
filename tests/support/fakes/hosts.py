"""An in-memory host with a scripted `upgrader` module, for scenarios in virtual time.

The real module is `modules/upgrader`, which is tested in `tests/unit/modules/upgrader` and `tests/integration`.
"""

import asyncio

from beehive.api.objects import nodeupgradejob as api
from beehive.api.values.version import is_newer, same
from beehive.messages.host import (
    AttemptResult,
    ConfirmationGiven,
    Inspect,
    ObservedState,
    RunStep,
    StepDone,
    StepProgress,
    StopStep,
    WatchStep,
)
from beehive.module import Endpoint


class Disk:
    """The host state that survives a power cut: the installed version, keadm's results and each binary replacement."""

    def __init__(self, version: str, *, crashes_on: str = "") -> None:
        self.version = version
        self.crashes_on = crashes_on
        """A version that exits at once when it is started on this host's data."""
        self.verdicts: dict[tuple[str, int], AttemptResult] = {}
        self.swaps: list[str] = []
        self.runs: set[tuple[str, int]] = set()
        """The attempts for which keadm is running. It is a separate process and survives the agent."""


class MemoryUpgrader:
    """A fake `upgrader` module on a `Disk`. Each step takes a fixed number of seconds."""

    accepts = (RunStep, WatchStep, StopStep, Inspect)
    sends = (StepDone, StepProgress, ConfirmationGiven)
    asks = ()

    def __init__(self, disk: Disk, *, check: float = 2, back_up: float = 3, swap: float = 5) -> None:
        self.disk = disk
        self.seconds = {api.CHECK: check, api.BACK_UP: back_up, api.UPGRADE: swap}

    async def run(self, endpoint: Endpoint) -> None:
        endpoint.ready()
        steps: set[asyncio.Task[None]] = set()
        async for envelope in endpoint.messages():
            body = envelope.body
            if isinstance(body, Inspect):
                endpoint.reply(envelope, self._evidence(body))
            elif isinstance(body, RunStep | WatchStep):
                steps.add(asyncio.ensure_future(self._step(endpoint, body)))
        for step in steps:
            step.cancel()

    def _evidence(self, ask: Inspect) -> ObservedState:
        key = (ask.uid, ask.attempt)
        return ObservedState(self.disk.version, True, True, key in self.disk.runs, self.disk.verdicts.get(key))

    async def _step(self, endpoint: Endpoint, run: RunStep | WatchStep) -> None:
        if run.step == api.WAITING_CONFIRMATION:
            return
        await asyncio.sleep(self.seconds.get(run.step, 0))
        verdict = self._done(run)
        if not endpoint.inbox.closed:
            endpoint.publish(
                StepDone(
                    uid=run.uid, attempt=run.attempt, step=verdict.step, ok=verdict.ok, code=verdict.code,
                    reason=verdict.reason, from_version=verdict.from_version, to_version=verdict.to_version,
                )
            )  # fmt: skip

    def _done(self, run: RunStep | WatchStep) -> AttemptResult:
        here, wanted = self.disk.version, run.spec.version
        if run.step == api.CHECK and same(here, wanted):
            return AttemptResult(api.CHECK, False, "AlreadyAtVersion", f"already at {wanted}", here, here)
        if run.step == api.CHECK and is_newer(here, wanted) and not run.spec.allow_downgrade:
            return AttemptResult(api.CHECK, False, "Newer", f"{here} is newer than {wanted}", here, here)
        if run.step in (api.UPGRADE, api.ROLL_BACK):
            return self._upgraded(run, here, wanted)
        return AttemptResult(run.step, True, from_version=here, to_version=here)

    def _upgraded(self, run: RunStep | WatchStep, here: str, wanted: str) -> AttemptResult:
        key = (run.uid, run.attempt)
        if key not in self.disk.verdicts:
            self.disk.swaps.append(wanted)
            if wanted == self.disk.crashes_on:
                self.disk.swaps.append(here)
                reason = f'rolled back: {wanted} exited with code 1 after 0.3 s: "cannot open database: schema 9"'
                self.disk.verdicts[key] = AttemptResult(api.UPGRADE, False, "RolledBack", reason, here, here)
            else:
                self.disk.version = wanted
                self.disk.verdicts[key] = AttemptResult(api.UPGRADE, True, from_version=here, to_version=wanted)
        return self.disk.verdicts[key]

"""Helpers that run the upgrader module alone on a real bus, request steps and wait for their results."""

from collections.abc import Callable

import anyio
import msgspec

from beehive.environment import Environment
from beehive.messages.host import Inspect, ObservedState, RunStep, StepDone
from beehive.messages.tasks import TaskSpec
from modules.upgrader.module import Upgrader
from tests.support.fakes.edge_host import IMAGE, NEW, EdgeHost, program
from tests.support.fakes.peers import Peers

Make = Callable[..., EdgeHost]
UID = "6b1f2c34-0000-4000-8000-000000000000"
CRASHING = program(NEW, suits="9")


def upgrader(host: EdgeHost, **settings: object) -> Upgrader:
    return Upgrader(msgspec.structs.replace(host.config, **settings), Environment())


def run_step(step: str, *, attempt: int = 0, uid: str = UID, **spec: object) -> RunStep:
    wanted = {"version": NEW, "image": IMAGE} | spec
    return RunStep(job="north", uid=uid, attempt=attempt, step=step, spec=TaskSpec(**wanted))  # type: ignore[arg-type]


async def done(peers: Peers, step: str, **more: object) -> StepDone:
    await peers.send(run_step(step, **more))  # type: ignore[arg-type]
    ended = await peers.receive(StepDone, 60)
    assert (ended.step, ended.uid) == (step, more.get("uid", UID))
    return ended


async def look(peers: Peers, attempt: int = 0) -> ObservedState:
    return await peers.ask(Inspect(uid=UID, attempt=attempt, version=NEW), 30)


async def after_exit(peers: Peers) -> ObservedState:
    """Wait for keadm to write its report and exit, and return the observed state."""
    with anyio.fail_after(10):
        while (evidence := await look(peers)).unit_runs:  # noqa: ASYNC110 - polls another process
            await anyio.sleep(0.01)
    return evidence

"""A simulated edge host for edgehub tests: taskmanager's real state machine with steps controlled by the test."""

import asyncio

from beehive.message import Message
from beehive.messages.host import RunStep, StepDone
from beehive.messages.tasks import CancelTask, RejectTask, ReportAck, StartTask
from beehive.messages.uplink import CloudReached, LinkState, SendToCloud
from modules.taskmanager.edge.handlers import step
from modules.taskmanager.edge.state import Moment, Policy, Record
from tests.support.fakes.peers import Peers


class Host:
    """The simulated host. Each step succeeds after `takes` seconds; if that is None, the test ends each step."""

    def __init__(self, hub: Peers, takes: float | None = None) -> None:
        self.hub, self.record = hub, Record()
        self.begun: list[tuple[str, int, str]] = []
        """The UID, attempt and name of each requested step, in order."""
        self._takes = takes
        self._at_work: set[asyncio.Task[None]] = set()

    async def listen(self) -> None:
        """Feed messages from edgehub to the state machine until cancelled."""
        while True:
            message = await self.hub.receive(Message, timeout=1e9)
            if isinstance(message, CloudReached | StartTask | CancelTask | RejectTask | ReportAck):
                await self.hear(message)

    async def hear(self, message: Message) -> None:
        now = Moment(wall=1767225600.0, boot="b", uptime=asyncio.get_running_loop().time())
        decision = step(self.record, message, now, Policy())
        self.record = decision.record
        for effect in decision.effects:
            if isinstance(effect, SendToCloud):
                await self.hub.send(effect)
            elif isinstance(effect, RunStep):
                self.begun.append((effect.uid, effect.attempt, effect.step))
                if self._takes is not None:
                    work = asyncio.create_task(self._do(effect, self._takes))
                    self._at_work.add(work)
                    work.add_done_callback(self._at_work.discard)

    async def _do(self, run: RunStep, takes: float) -> None:
        await asyncio.sleep(takes)
        version = run.spec.version
        await self.hear(StepDone(uid=run.uid, attempt=run.attempt, step=run.step, ok=True, to_version=version))

    async def has_reported_all(self) -> bool:
        """Return whether no attempt is running and neither edgehub nor taskmanager has an unacknowledged report."""
        unseen = [one for one in (*self.record.finished, *self.record.refused) if not one.seen]
        return not (unseen or self.record.attempt or (await self.hub.ask(LinkState())).waiting)

"""Lease writes that succeed although their responses are lost. The holder must notice that it still has the Lease."""

import asyncio
from collections.abc import Awaitable, Callable
from datetime import UTC, datetime

import msgspec
import pytest

from beehive.api.objects.lease import Lease
from beehive.environment import Environment
from beehive_demo.apiserver import builtin
from beehive_demo.apiserver.application import Application
from modules.clients.kube.connection import Connection
from modules.informer.config import Config
from modules.informer.leader_election import LeaderElector
from tests.support.fakes.memory_api import MemoryClient

pytestmark = pytest.mark.virtual_time

CONFIG = Config(server="http://127.0.0.1:1")
LEASE = f"/apis/coordination.k8s.io/v1/namespaces/{CONFIG.namespace}/leases/{CONFIG.lease.name}"


class Claim:
    """One election candidate with the default settings, on an in-memory API server."""

    def __init__(self, environment: Environment, lost: Callable[[int], bool]) -> None:
        """Create the candidate. `lost` selects the renewals, counted from 1, whose response never arrives."""
        clock = lambda: datetime.fromtimestamp(environment.now(), UTC)  # noqa: E731
        application = Application([*builtin.KINDS], 1000, 60.0, "", clock)
        application.make_namespace(CONFIG.namespace)
        self.client = MemoryClient(Connection(CONFIG), 30.0, application.asgi(), self._guard)
        self.announced: list[float] = []
        """The announced leadership expiry times. 0.0 marks a loss."""
        self.renewals = 0
        self._lost = lost
        self.leadership = LeaderElector(self.client, CONFIG, environment, self.announced.append)

    async def _guard(self, method: str, _: str, carry_out: Callable[[], Awaitable[None]]) -> None:
        await carry_out()
        self.renewals += method == "PUT"
        if method == "PUT" and self._lost(self.renewals):
            await asyncio.Event().wait()

    async def run(self, seconds: float) -> None:
        """Run the election for this long, then cancel it even if a call is in flight."""
        task = asyncio.create_task(self.leadership.run(lambda: None))
        await asyncio.sleep(seconds)
        task.cancel()
        await asyncio.wait((task,))

    async def holder(self) -> str | None:
        reply = await self.client.get(LEASE)
        return msgspec.json.decode(reply.body, type=Lease).spec.holder_identity


@pytest.mark.parametrize("jitter", [0.0, 0.5, 0.999])
async def test_one_lost_response_does_not_end_leadership(environment: Environment, jitter: float) -> None:
    claim = Claim(msgspec.structs.replace(environment, random=lambda: jitter), lambda number: number % 5 == 0)
    await claim.run(300)
    assert claim.renewals > 60
    assert 0.0 not in claim.announced


async def test_lease_is_released_after_unanswered_renewal(
    environment: Environment,
) -> None:
    claim = Claim(environment, lambda number: number == 3)
    await claim.run(7)
    assert claim.renewals == 3
    await claim.leadership.release()
    assert claim.announced[-1] == 0.0
    assert await claim.holder() == ""

"""Leadership changes: what a former leader must not write, and what the new leader corrects."""

import asyncio
from collections.abc import Awaitable, Callable

import msgspec
import pytest

from beehive.environment import Environment
from beehive.errors import UnavailableError
from beehive.messages.kubernetes import LeadershipChanged
from modules.clients.kube.client import MERGE_PATCH
from modules.informer.config import Lease
from modules.informer.module import Informer
from tests.support.fakes.killable_cloud import CloudHarness
from tests.support.fakes.memory_api import MemoryClient
from tests.support.fakes.peers import alone
from tests.support.informer.helpers import PODS, Pods, numbered_event

pytestmark = pytest.mark.virtual_time
EVENTS = "/api/v1/namespaces/default/events"
LEASE = "/apis/coordination.k8s.io/v1/namespaces/kubeedge/leases/beehive"


class Replica:
    """An informer in the named Pod. Calls whose `METHOD path` contains `cut` fail, and `lost` drops the response."""

    def __init__(self, harness: CloudHarness, name: str) -> None:
        self.cut = self.lost = self.slow = "nothing"
        self.calls: list[str] = []
        config = msgspec.structs.replace(harness.reach, pod=name, lease=Lease(identity=name))
        self.informer = Informer(
            config,
            harness.environment,
            lambda connection, _: MemoryClient(connection, 60, harness.application, self._guard),
        )

    async def _guard(self, method: str, path: str, carry_out: Callable[[], Awaitable[None]]) -> None:
        self.calls.append(call := f"{method} {path}")
        if self.cut in call:
            raise UnavailableError("cut off")
        await asyncio.sleep(25 if self.slow in call else 0)
        await carry_out()
        if self.lost in call:
            raise UnavailableError("the answer was lost")


@pytest.fixture
async def harness(environment: Environment) -> CloudHarness:
    one = CloudHarness(environment, ("a",))
    for name in ("old", "new"):
        await Pods(one.admin).made(name)
    return one


async def test_deposed_leader_keeps_new_leaders_label(harness: CloudHarness) -> None:
    old = Replica(harness, "old")
    old.slow, old.cut = f"GET {PODS}", f"PUT {LEASE}"
    async with alone(old.informer), alone(Replica(harness, "new").informer):
        await asyncio.sleep(60)
        assert f"GET {PODS}" in old.calls, "it led"
        assert f"PATCH {PODS}/new" not in old.calls
        assert await Pods(harness.admin).leaders() == ["new"]


async def test_leader_patches_labels_only_when_wrong(harness: CloudHarness) -> None:
    new, pods = Replica(harness, "new"), Pods(harness.admin)
    async with alone(new.informer):
        await asyncio.sleep(1)
        await harness.admin.patch(f"{PODS}/new", b'{"metadata":{"labels":null}}', MERGE_PATCH)
        await pods.others_lead("old")
        await asyncio.sleep(10)
        assert await pods.leaders() == ["new"]
        new.calls.clear()
        await asyncio.sleep(60)
        assert not [one for one in new.calls if one.startswith("PATCH")]


async def test_deleted_lease_does_not_cause_two_leaders(harness: CloudHarness) -> None:
    old = Replica(harness, "old")
    async with alone(old.informer) as first, alone(Replica(harness, "new").informer) as second:
        await asyncio.sleep(5)
        old.cut = "/leases"
        await harness.admin.delete(LEASE)
        await asyncio.sleep(first.all_of(LeadershipChanged)[-1].until - asyncio.get_running_loop().time())
        assert not second.all_of(LeadershipChanged)
        await asyncio.sleep(13)
        assert second.all_of(LeadershipChanged)


async def test_events_wait_for_next_leader_term(harness: CloudHarness) -> None:
    old = Replica(harness, "old")
    async with alone(old.informer) as peers:
        await asyncio.sleep(1)
        old.cut = "/leases"
        await asyncio.sleep(10)
        await peers.send(numbered_event(0))
        await asyncio.sleep(60)
        assert f"POST {EVENTS}" not in old.calls
        old.cut = "nothing"
        await asyncio.sleep(3)
        assert len((await harness.get(EVENTS))["items"]) == 1


async def test_event_retry_is_deferred_after_lease_loss(harness: CloudHarness) -> None:
    old = Replica(harness, "old")
    async with alone(old.informer) as peers:
        await asyncio.sleep(1)
        old.cut = "/namespaces/"
        await asyncio.sleep(peers.all_of(LeadershipChanged)[-1].until - asyncio.get_running_loop().time() - 0.1)
        await peers.send(numbered_event(0))
        await asyncio.sleep(60)
        assert old.calls.count(f"POST {EVENTS}") == 1
        old.cut = "nothing"
        await asyncio.sleep(5)
        assert len((await harness.get(EVENTS))["items"]) == 1


async def test_event_is_not_duplicated_after_lost_response(harness: CloudHarness) -> None:
    new = Replica(harness, "new")
    new.lost = f"POST {EVENTS}"
    async with alone(new.informer) as peers:
        await peers.send(numbered_event(0))
        await asyncio.sleep(0.4)
        new.lost = "nothing"
        await asyncio.sleep(5)
        await peers.send(numbered_event(0))
        await asyncio.sleep(5)
    assert new.calls.count(f"POST {EVENTS}") == 2
    assert [one["count"] for one in (await harness.get(EVENTS))["items"]] == [2]

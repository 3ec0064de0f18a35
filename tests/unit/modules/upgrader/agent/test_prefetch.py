"""A host downloads and checks an image before its turn, and gives way to any upgrade."""

import asyncio
from contextlib import asynccontextmanager

import anyio
import pytest
from msgspec.structs import replace

from beehive.messages.host import RunPrefetch
from beehive.messages.tasks import PrefetchTask, TaskSpec
from beehive.messages.uplink import SendToCloud
from modules.upgrader.agent import prefetch
from modules.upgrader.host.lock import Holder, take_lock
from tests.support.fakes.edge_host import IMAGE, NEW, OLD, program
from tests.support.fakes.peers import alone
from tests.support.upgrader.driver import UID, done, upgrader
from tests.support.upgrader.fake_registry import FakeRegistry


async def ask(peers, *, busy="", stop=False, **spec):
    wanted = None if stop else TaskSpec(**{"version": NEW, "image": IMAGE} | spec)
    await peers.send(RunPrefetch(task=PrefetchTask(job="north", uid=UID, spec=wanted), busy=busy))


async def result(peers):
    while not (report := (await peers.receive(SendToCloud, 60)).body).result:
        pass
    return report.result, report.reason


@asynccontextmanager
async def stalled(host):
    """Run the upgrader with a prefetch whose download has begun and does not go on until `flows` is set."""
    registry, flows = FakeRegistry(host.images.directory, IMAGE), asyncio.Event()
    digest = host.offer(program(NEW))

    def change(asked, answer):
        if "/blobs/" in asked.path:
            answer.wait_for = flows
        return answer

    registry.change = change
    async with registry.running():
        images = replace(
            host.config.images,
            layout="",
            registry=True,
            insecure_hosts=(registry.address,),
            allow=(f"{registry.address}/**",),
        )
        spec = {"image": f"{registry.address}/{IMAGE}", "digests": dict.fromkeys(("amd64", "arm64"), digest)}
        async with alone(upgrader(host, images=images)) as peers:
            await ask(peers, **spec)
            with anyio.fail_after(60):
                while not registry.requests("blobs"):
                    assert not peers.all_of(SendToCloud)
                    await anyio.sleep(0.01)
            try:
                yield peers, flows, spec, registry
            finally:
                flows.set()


async def test_upgrade_after_a_prefetch_makes_no_request(edge):
    host = edge()
    async with stalled(host) as (peers, flows, spec, registry):
        await ask(peers, **spec)
        assert (await peers.receive(SendToCloud)).body.result == ""
        flows.set()
        assert await result(peers) == ("Done", "")
        assert host.starts() == [OLD]
        registry.asked.clear()
        for step in ("Check", "BackUp", "Upgrade"):
            assert (await done(peers, step, **spec)).ok
        assert (registry.asked, host.runs()) == ([], NEW)


async def test_check_takes_over_from_a_running_prefetch(edge):
    async with stalled(edge()) as (peers, flows, spec, _):
        assert (await done(peers, "WaitingConfirmation", **spec)).ok  # Any step stops it, without waiting for it.
        flows.set()
        assert (await done(peers, "Check", **spec)).ok
        assert not [one for one in peers.all_of(SendToCloud) if one.body.result]


async def test_stopped_prefetch_can_be_started_again(edge):
    async with stalled(edge()) as (peers, flows, spec, _):
        await ask(peers, stop=True)
        await ask(peers, **spec | {"target": "absent"})
        assert await result(peers) == ("Failed", "this host has no target 'absent'; it has edgecore (upgrader.targets)")
        flows.set()
        await ask(peers, **spec)
        assert await result(peers) == ("Done", "")


async def test_prefetch_gives_way_to_a_keadm_that_is_started_by_hand(edge, monkeypatch):
    monkeypatch.setattr(prefetch, "_LOCK_POLL", 0.01)
    host = edge()
    async with stalled(host) as (peers, *_):
        with take_lock(host.layout.lock, Holder(step="Upgrade")):
            assert await result(peers) == ("Failed", "keadm is running on the host")


@pytest.mark.parametrize(
    ("spec", "expected", "reason"),
    [
        ({}, "Failed", "reports version v1.21.0, not v1.23.0"),
        ({"image": "other/program"}, "Failed", "upgrader.images.allow"),
        ({"busy": "south"}, "Failed", "the host is busy with job south"),
        ({"version": OLD}, "Done", ""),
    ],
)
async def test_prefetch_checks_as_an_upgrade_does_and_changes_nothing(edge, spec, expected, reason):
    host = edge(program("v1.21.0"))
    async with alone(upgrader(host)) as peers:
        await ask(peers, **spec)
        found = await result(peers)
    assert found[0] == expected
    assert reason in found[1]
    assert (host.starts(), host.runs()) == ([OLD], OLD)

"""Lists of large objects must not block the event loop, and unchanged objects must not be decoded again."""

import asyncio

import msgspec
import pytest
from msgspec.structs import replace

from beehive.api.objects.nodeupgradejob import NodeUpgradeJob
from beehive.environment import Environment
from beehive.errors import UnavailableError
from beehive.messages.kubernetes import ListNodes, NodeChanged
from modules.clients.kube.cache import Change
from modules.clients.kube.kinds import JOBS
from modules.clients.kube.reflector import Reflector
from modules.clients.kube.responses import Reply
from tests.support.contracts.api_fixture import ApiFixture
from tests.support.contracts.faults import Proxy, streams, watches
from tests.support.fakes.peers import alone
from tests.support.tools.waiting import until

LARGE = tuple(f"edge-{number:040}" for number in range(5000))


class Reader:
    """A job reflector that records each decoded job and the number of event loop iterations before it."""

    def __init__(self, kube: ApiFixture) -> None:
        self.read: list[tuple[str, int]] = []
        self.turns = 0
        self.changes: list[Change[NodeUpgradeJob]] = []
        kind = replace(JOBS, read=self._read)
        self.reflector = Reflector(kind, kube.client, kube.config(), Environment(), self.changes.extend)

    def _read(self, raw: bytes | msgspec.Raw) -> NodeUpgradeJob:
        job = JOBS.read(raw)
        self.read.append((job.metadata.name, self.turns))
        return job

    async def list(self) -> list[tuple[str, int]]:
        """List again and return the jobs that were decoded."""
        self.read = []
        others = asyncio.create_task(self._others())
        await self.reflector.fresh()
        others.cancel()
        return self.read

    async def _others(self) -> None:
        while True:
            self.turns += 1
            await asyncio.sleep(0)


@pytest.fixture
async def reader(kube: ApiFixture) -> Reader:
    for name in ("a", "b", "c"):
        await kube.job(name, *LARGE)
    return Reader(kube)


async def test_list_yields_between_large_objects(reader: Reader) -> None:
    turns = [turn for _, turn in await reader.list()]
    assert len(set(turns)) == 3, turns


async def test_only_changed_objects_are_decoded(reader: Reader, kube: ApiFixture) -> None:
    assert [name for name, _ in await reader.list()] == ["a", "b", "c"]
    await kube.suspend("b")
    assert [name for name, _ in await reader.list()] == ["b"]
    assert len(reader.reflector.cache) == 3
    assert len(reader.changes) == 4


@pytest.mark.parametrize("body", [b"<html>Log in</html>", b"{}", b'{"metadata": {"resourceVersion": "x"}}'])
async def test_invalid_list_with_status_200_is_unavailable(reader, kube, monkeypatch, body) -> None:
    await reader.list()

    async def from_a_proxy(*_, **__):
        return Reply(200, body)

    monkeypatch.setattr(kube.client, "list", from_a_proxy)
    with pytest.raises(UnavailableError, match=r"not Kubernetes JSON|not a number"):
        await reader.reflector.fresh()
    assert len(reader.reflector.cache) == 3


async def test_all_objects_are_decoded_after_etcd_restore(reader: Reader) -> None:
    """After a restore, the same version may have different content."""
    await reader.list()
    reader.reflector.cache.floor += 1000
    assert [name for name, _ in await reader.list()] == ["a", "b", "c"]


async def test_watch_resumes_from_bookmark_without_list(kube: ApiFixture, proxy: Proxy) -> None:
    bookmark = '{"type":"BOOKMARK","object":{"kind":"Node","metadata":{"resourceVersion":"4711"}}}\n'
    proxy.fail(watches("/nodes"), streams(close=False))
    proxy.fail(watches("/nodes"), streams(bookmark), times=1)
    async with alone(kube.informer()) as peers:
        await until(lambda: proxy.count("/nodes?watch") == 2, "it watches again")
        assert proxy.count("/nodes?watch=true&resourceVersion=4711&allowWatchBookmarks=true") == 1
        assert proxy.count("/nodes?limit") == 1
        assert not peers.all_of(NodeChanged)
        assert not (await peers.ask(ListNodes())).items

"""`upgrader.images.maxBytesPerSecond` slows a download without making it look stalled. Rates use virtual time."""

import itertools
from collections.abc import AsyncIterator
from pathlib import Path

import anyio
import httpx
import pytest

from modules.clients.images import ImageRequest, pace
from modules.upgrader.staging import stager
from modules.upgrader.staging.download import Download
from tests.support.fakes.edge_host import NEW
from tests.support.upgrader.delivery import ARCHITECTURE, configured, edgecore, old_host
from tests.support.upgrader.fake_registry import FakeRegistry
from tests.support.upgrader.image_builder import REPOSITORY, Layout, file, tar


def response(*sizes: int) -> httpx.Response:
    async def chunks() -> AsyncIterator[bytes]:
        for size in sizes:
            yield bytes(size)

    return httpx.Response(200, content=chunks())


@pytest.mark.virtual_time
async def test_downloads_of_one_host_share_the_rate_and_each_shows_progress_every_second() -> None:
    started, times = anyio.current_time(), {"a": [], "b": []}

    async def read(name: str) -> None:
        async for _ in pace.shared("/", 1000).body(response(65_536, 34_464)):
            times[name].append(anyio.current_time() - started)

    async with anyio.create_task_group() as group:
        for name in times:
            group.start_soon(read, name)
    assert max(times["a"] + times["b"]) == pytest.approx(200, abs=0.3)
    assert max(later - earlier for one in times.values() for earlier, later in itertools.pairwise(one)) < 1


@pytest.mark.virtual_time
async def test_idle_time_does_not_allow_a_burst() -> None:
    limit = pace.Pace(1000)
    await limit.take(1000)
    await anyio.sleep(3600)
    started = anyio.current_time()
    await limit.take(10_000)
    assert anyio.current_time() - started == pytest.approx(10, abs=0.3)


@pytest.mark.virtual_time
async def test_limited_download_outlasts_the_timeout_and_says_why_it_is_slow(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    reports: list[tuple[float, str]] = []

    async def stage(_host, _request, access, _builds):
        done = 0
        async for data in access.pace.body(response(3_000_000)):
            done += len(data)
            access.on_progress(done, 3_000_000)

    monkeypatch.setattr(stager, "ensure_staged", stage)
    host = configured(old_host(tmp_path / "host"), max_bytes_per_second=5000)
    download = Download(host, 60, lambda text: reports.append((anyio.current_time(), text)))
    await download.run(stager.image_request("", NEW, None))
    assert reports[0][1] == "downloading: 0.1 of 3.0 MB, limited to 5 kB/s, about 10 min left (try 1)"
    assert reports[-1][0] - reports[0][0] > 500
    assert max(later[0] - earlier[0] for earlier, later in itertools.pairwise(reports)) < 20


async def test_every_byte_of_a_layer_passes_the_limit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    taken: list[int] = []

    async def take(_self: pace.Pace, size: int) -> None:
        taken.append(size)

    monkeypatch.setattr(pace.Pace, "take", take)
    layout = Layout(tmp_path / "layout")
    layout.name(layout.manifest([tar(file("usr/local/bin/edgecore", edgecore(NEW)))], ARCHITECTURE))
    async with FakeRegistry(layout.directory).running() as registry:
        settings = {"registry": True, "insecure_hosts": (registry.address,), "max_bytes_per_second": 40_000}
        host = configured(old_host(tmp_path / "host"), **settings)
        request = ImageRequest(image=f"{registry.address}/{REPOSITORY}", version=NEW, architecture=ARCHITECTURE)
        size = (await stager.resolve_image(host, request)).size
        await stager.ensure_staged(host, request)
    assert (sum(taken), max(taken)) == (size, 10_000)

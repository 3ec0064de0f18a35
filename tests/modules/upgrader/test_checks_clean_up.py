"""Upgrades that never come to a tool (refused, expired, called off) leave no more on the disk than others."""

from collections.abc import Callable
from typing import Any

import pytest

from beehive.messages.host import StepDone
from modules.upgrader import staging
from modules.upgrader.host import resources
from modules.upgrader.host.lock import Holder, held
from modules.upgrader.images import ImageRequest, fetch
from modules.upgrader.room import rooms
from modules.upgrader.steps import Steps
from modules.upgrader.tool.prune import sweep
from tests.fakes.edge_host import NEW, OLD, EdgeHost, program
from tests.modules.upgrader.driving import order

Make = Callable[..., EdgeHost]


async def check(host: EdgeHost, version: str, *items: str) -> StepDone:
    return await Steps(host.host, lambda _: None).run(order("Check", version=version, check_items=items))


def folders(host: EdgeHost) -> list[str]:
    return sorted(path.name for path in host.layout.upgrades.iterdir())


async def test_check_after_check_leaves_two_programs(edge: Make) -> None:
    host = edge()
    for number in range(3, 8):
        version = f"v1.2{number}.0"
        host.offer(program(version), version)
        assert (await check(host, version)).ok
    assert folders(host) == ["v1.26.0", "v1.27.0"]


async def test_the_same_image_is_not_fetched_by_the_next_check(edge: Make, monkeypatch: pytest.MonkeyPatch) -> None:
    """A fleet that is told to try again would fetch it ten thousand times; and the room for it is taken already."""
    host, fetched = edge(), []

    async def counted(request: ImageRequest, *more: Any, **options: Any) -> Any:
        fetched.append(request.version)
        return await fetch(request, *more, **options)

    monkeypatch.setattr(staging, "fetch", counted)
    assert (await check(host, NEW)).ok
    (before,) = rooms(host.host, NEW, 5000)
    assert (await check(host, NEW)).ok
    assert fetched == [NEW]
    (after,) = rooms(host.host, NEW, 0)
    assert after.needs["program"] * 2 == before.needs["program"]
    host.offer(program(NEW, note="mended"), NEW)
    assert (await check(host, NEW)).ok
    assert fetched == [NEW, NEW], "another image under the same tag is another program"


async def test_what_was_cut_off_is_gone_before_the_room_is_measured(
    edge: Make, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Else a full disk refuses each check, and nobody ever cleans up."""
    host = edge()
    leftovers = [
        host.layout.upgrades / ".v1.9.0.new" / "edgecore",
        host.layout.backups / ".v1.9.0.new" / "edgecore",
        host.layout.download("v1.9.0") / "sha256-1.part",
        host.layout.downloads / "sha256-2.part",
    ]
    for left in leftovers:
        left.parent.mkdir(parents=True, exist_ok=True)
        left.write_bytes(b"half")
    monkeypatch.setattr(resources, "disk_percent", lambda _: 100.0 * any(left.exists() for left in leftovers))
    done = await check(host, NEW, "disk")
    assert done.ok, done.reason


async def test_the_room_that_a_cut_download_takes_is_not_asked_for_again(edge: Make) -> None:
    host = edge()
    part = host.layout.download(NEW) / "sha256-1.part"
    part.parent.mkdir(parents=True)
    part.write_bytes(bytes(3000))
    assert [room.needs["image"] for room in rooms(host.host, NEW, 5000)] == [2000]
    assert [room.needs["image"] for room in rooms(host.host, OLD, 5000)] == [5000]
    sweep(host.host, NEW)
    assert part.exists(), "the download goes on from there"


async def test_who_is_at_work_is_not_cleaned_up_after(edge: Make) -> None:
    host = edge()
    (host.layout.upgrades / ".v1.9.0.new").mkdir(parents=True)
    mine = order("Check")
    with held(host.layout.lock, Holder(job="north", uid=mine.uid, attempt=mine.attempt, step="Upgrade")):
        assert (await check(host, NEW)).ok
    assert folders(host) == [".v1.9.0.new", NEW]


async def test_the_installed_program_stays_known(edge: Make) -> None:
    """By what was extracted it is told whether the installed one is whole."""
    host = edge()
    host.layout.upgrade(OLD).mkdir(parents=True)
    (host.layout.upgrade(OLD) / "manifest.json").write_text("{}")
    for version in ("v1.23.0", "v1.24.0", "v1.25.0"):
        host.offer(program(version), version)
        assert (await check(host, version)).ok
    assert folders(host) == [OLD, "v1.25.0"]

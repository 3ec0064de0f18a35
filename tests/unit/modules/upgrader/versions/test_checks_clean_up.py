"""Tests that the Check step limits disk usage, even for upgrades that are rejected, expire or are cancelled."""

from collections.abc import Callable
from typing import Any

import pytest

from beehive.messages.host import StepDone
from modules.clients.images import ImageRequest, fetch
from modules.clients.linux import resources
from modules.upgrader.agent.steps import StepRunner
from modules.upgrader.attempt.kind import Step
from modules.upgrader.host.lock import Holder, take_lock
from modules.upgrader.staging import stager
from modules.upgrader.staging.stager import disk_space
from modules.upgrader.versions.prune import sweep
from tests.support.fakes.edge_host import NEW, OLD, EdgeHost, program
from tests.support.upgrader.driver import run_step

Make = Callable[..., EdgeHost]


async def check(host: EdgeHost, version: str, *items: str) -> StepDone:
    return await StepRunner(
        Step(host.host, run_step("Check", version=version, check_items=items), lambda _: None)
    ).run()


def directories(host: EdgeHost) -> list[str]:
    return sorted(path.name for path in host.layout.upgrades.iterdir())


async def test_repeated_checks_keep_two_staged_versions(edge: Make) -> None:
    host = edge()
    for number in range(3, 8):
        version = f"v1.2{number}.0"
        host.offer(program(version), version)
        assert (await check(host, version)).ok
    assert directories(host) == ["v1.26.0", "v1.27.0"]


async def test_repeated_check_does_not_fetch_the_same_image(edge: Make, monkeypatch: pytest.MonkeyPatch) -> None:
    """A retried job would otherwise download the image again on every node, and count its space twice."""
    host, fetched = edge(), []

    async def counted(request: ImageRequest, *more: Any, **options: Any) -> Any:
        fetched.append(request.version)
        return await fetch(request, *more, **options)

    monkeypatch.setattr(stager, "fetch", counted)
    assert (await check(host, NEW)).ok
    (before,) = disk_space(host.host, NEW, 5000)
    assert (await check(host, NEW)).ok
    assert fetched == [NEW]
    (after,) = disk_space(host.host, NEW, 0)
    assert after.needs["program"] * 2 == before.needs["program"]
    host.offer(program(NEW, note="fixed"), NEW)
    assert (await check(host, NEW)).ok
    assert fetched == [NEW, NEW], "another image under the same tag is another program"


async def test_leftovers_are_removed_before_disk_usage_is_measured(edge: Make, monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise a disk filled by leftovers would fail every check and never be cleaned."""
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


async def test_partial_download_reduces_the_required_space(edge: Make) -> None:
    host = edge()
    part = host.layout.download(NEW) / "sha256-1.part"
    part.parent.mkdir(parents=True)
    part.write_bytes(bytes(3000))
    assert [room.needs["image"] for room in disk_space(host.host, NEW, 5000)] == [2000]
    assert [room.needs["image"] for room in disk_space(host.host, OLD, 5000)] == [5000]
    sweep(host.host, NEW)
    assert part.exists(), "the download goes on from there"


async def test_cleanup_is_skipped_while_the_host_is_locked(edge: Make) -> None:
    host = edge()
    (host.layout.upgrades / ".v1.9.0.new").mkdir(parents=True)
    mine = run_step("Check")
    with take_lock(host.layout.lock, Holder(job="north", uid=mine.uid, attempt=mine.attempt, step="Upgrade")):
        assert (await check(host, NEW)).ok
    assert directories(host) == [".v1.9.0.new", NEW]


async def test_staged_copy_of_the_installed_version_is_kept(edge: Make) -> None:
    """Its manifest is needed to tell whether the installed binary is intact."""
    host = edge()
    host.layout.upgrade(OLD).mkdir(parents=True)
    (host.layout.upgrade(OLD) / "manifest.json").write_text("{}")
    for version in ("v1.23.0", "v1.24.0", "v1.25.0"):
        host.offer(program(version), version)
        assert (await check(host, version)).ok
    assert directories(host) == [OLD, "v1.25.0"]

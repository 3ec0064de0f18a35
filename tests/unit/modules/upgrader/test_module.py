"""Tests the upgrader module alone on a real bus, with a host in a directory and real keadm processes."""

import os
import re
import time

import msgspec
import pytest

from beehive.messages.host import Inspect, StepDone
from modules.upgrader.config import Images, Limits
from modules.upgrader.host.backups.backup import Backup
from modules.upgrader.host.lock import Holder, current_holder, take_lock
from tests.support.fakes.edge_host import NEW, OLD, program
from tests.support.fakes.peers import alone
from tests.support.upgrader.driver import CRASHING, UID, Make, after_exit, done, look, run_step, upgrader
from tests.support.upgrader.exits import lifetime_in

# ---- Complete upgrades ----------------------------------------------------------------------------------------------


async def test_good_version_passes_all_steps(edge: Make) -> None:
    host = edge()
    async with alone(upgrader(host)) as peers:
        checked = await done(peers, "Check")
        assert (checked.ok, checked.code, checked.from_version, checked.to_version) == (True, "", OLD, NEW)
        assert host.starts() == [OLD]
        assert (await done(peers, "WaitingConfirmation")).ok
        saved = await done(peers, "BackUp")
        assert saved.ok
        assert saved.reason.startswith("backed up 3 files")
        upgraded = await done(peers, "Upgrade")
        assert (upgraded.ok, upgraded.code) == (True, "")
        down = re.fullmatch(r"edgecore was down for ([0-9]\.[0-9]) s", upgraded.reason)
        assert down
        assert float(down[1]) < 3
        assert (upgraded.from_version, upgraded.to_version) == (OLD, NEW)
        evidence = await after_exit(peers)
        assert (evidence.installed, evidence.healthy, evidence.complete) == (NEW, True, True)
        assert evidence.busy_with == ""
        assert evidence.verdict
        assert (evidence.verdict.step, evidence.verdict.ok) == ("Upgrade", True)
        again = await done(peers, "Upgrade")
        assert again == upgraded, "a step that is said again has its outcome, and happens once"
        late = await done(peers, "Check", attempt=1)
        assert (late.ok, late.code) == (False, "AlreadyAtVersion")
    assert host.starts() == [OLD, NEW]


async def test_crashing_version_is_rolled_back_with_its_last_log_line(edge: Make) -> None:
    host = edge(CRASHING)
    async with alone(upgrader(host)) as peers:
        assert (await done(peers, "Check")).ok
        assert (await done(peers, "BackUp")).ok
        began = time.monotonic()
        failed = await done(peers, "Upgrade")
        assert (failed.ok, failed.code) == (False, "RolledBack")
        assert lifetime_in(failed.reason, "v1.23.0 exited with code 1") < time.monotonic() - began
        assert re.search(r': "cannot open database: schema 7"; edgecore was down for [0-9]+\.[0-9] s$', failed.reason)
        back = await done(peers, "RollBack")
        assert (back.ok, back.code, back.reason) == (True, "RolledBack", failed.reason)
        assert (back.from_version, back.to_version) == (OLD, OLD)
        evidence = await look(peers)
        assert (evidence.installed, evidence.healthy, evidence.complete) == (OLD, True, True)
    assert host.starts() == [OLD, NEW, OLD]


async def test_lock_names_the_agent_pid_during_backup(edge: Make, monkeypatch: pytest.MonkeyPatch) -> None:
    host = edge()
    module = upgrader(host)
    back_up, seen = module._hosts.get().back_up, list[Holder | None]()

    def looked_at(version: str, **more: str) -> Backup:
        seen.append(current_holder(host.layout.lock))
        return back_up(version, **more)

    monkeypatch.setattr(module._hosts.get(), "back_up", looked_at)
    async with alone(module) as peers:
        assert (await done(peers, "BackUp")).ok
    assert [holder and holder.pid for holder in seen] == [os.getpid()]


NO_ROOM = "needed: image 0.0, backup 0.0, program 0.0, database 0.0, reserve 1073741824.0"

# ---- The Check step -------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("spec", "code", "reason"),
    [
        ({"version": OLD}, "AlreadyAtVersion", "already at v1.22.0"),
        ({"version": "v1.21.0"}, "Newer", "v1.22.0 is installed, newer than v1.21.0"),
        ({"version": "v1.21.0", "allow_downgrade": True}, "CheckFailed", "v1.21.0"),
        ({"version": "../../etc"}, "CheckFailed", "is not a version"),
        ({"version": "v1.99.0"}, "CheckFailed", "v1.99.0"),
        ({"image": "evil/image"}, "CheckFailed", "does not allow images from docker.io/evil/image"),
        ({"image": "not an image;rm -rf"}, "CheckFailed", "is not the name of an image"),
        ({"upgrade_tool": "bash"}, "CheckFailed", "upgradeTool 'bash' is not configured"),
        ({"check_items": ("gpu",)}, "CheckFailed", "check item 'gpu' is not supported"),
        ({"digests": {"mips": "sha256:" + "0" * 64}}, "CheckFailed", "pins image digests for mips but none for"),
        ({"digests": {"amd64": "latest", "arm64": "latest"}}, "CheckFailed", "is not a digest"),
        ({"digests": {"amd64": "sha256:" + "0" * 64, "arm64": "sha256:" + "0" * 64}}, "CheckFailed", "pinned"),
    ],
)
async def test_check_fails_with_a_reason(edge: Make, spec: dict[str, object], code: str, reason: str) -> None:
    host = edge()
    async with alone(upgrader(host)) as peers:
        checked = await done(peers, "Check", **spec)
        assert (checked.ok, checked.code) == (False, code)
        assert reason in checked.reason
        assert len(checked.reason) <= 256
    assert host.starts() == [OLD]
    assert not host.layout.artefact(NEW).exists()


async def test_pinned_digest_satisfies_require_digest(edge: Make) -> None:
    host = edge()
    pin = host.offer(program(NEW))
    async with alone(upgrader(host, images=msgspec.structs.replace(host.config.images, require_digest=True))) as peers:
        assert "only by digest" in (await done(peers, "Check")).reason
        assert (await done(peers, "Check", digests={"amd64": pin, "arm64": pin})).ok


@pytest.mark.parametrize(
    ("limits", "items", "reason"),
    [
        (Limits(mem_percent=0.0), ("mem",), "% used, 0 % allowed"),
        (Limits(disk_percent=0.0), ("disk",), "disk /: "),
        (Limits(cpu_percent=-1.0), ("cpu",), "cpu: "),
        (Limits(reserve_bytes=1 << 60), (), NO_ROOM),
    ],
)
async def test_check_reports_exceeded_resource_limits(
    edge: Make, limits: Limits, items: tuple[str, ...], reason: str
) -> None:
    host = edge()
    async with alone(upgrader(host, limits=limits)) as peers:
        checked = await done(peers, "Check", check_items=items)
        assert (checked.ok, checked.code) == (False, "CheckFailed")
        assert reason in checked.reason
    assert not host.layout.artefact(NEW).exists()


@pytest.mark.parametrize(
    ("new", "reason"),
    [
        (program(NEW, reported_version="v9.9.9"), "reports version v9.9.9, not v1.23.0"),
        (b"#!/bin/sh\nexit 4\n", "exited with code 4 and printed no version"),
        (b"just words", "Exec format error"),
    ],
)
async def test_binary_that_fails_the_version_check_is_not_installed(edge: Make, new: bytes, reason: str) -> None:
    host = edge(new)
    async with alone(upgrader(host)) as peers:
        checked = await done(peers, "Check")
        assert (checked.ok, checked.code) == (False, "CheckFailed")
        assert reason in checked.reason
    assert host.starts() == [OLD]


async def test_script_is_rejected_if_the_format_is_elf(edge: Make) -> None:
    host = edge()
    host.host.services.stop(host.host.service)  # The running script would already fail the preflight.
    target = msgspec.structs.replace(host.config.target, format="elf")
    async with alone(upgrader(host, target=target)) as peers:
        checked = await done(peers, "Check")
        assert (checked.ok, checked.code) == (False, "CheckFailed")
        assert "is not an ELF executable" in checked.reason
    assert not host.layout.artefact(NEW).exists()


async def test_locked_host_reports_busy_and_the_holder(edge: Make) -> None:
    host = edge()
    async with alone(upgrader(host)) as peers:
        assert (await done(peers, "Check")).ok
        with take_lock(host.layout.lock, Holder(job="south", uid="other", attempt=2, pid=4021, step="Upgrade")):
            for step in ("Check", "BackUp", "Upgrade"):
                busy = await done(peers, step)
                assert (busy.ok, busy.code) == (False, "Busy"), busy
                assert busy.reason.startswith("job south, attempt 2, pid 4021, step Upgrade")
            assert (await look(peers)).busy_with.startswith("job south, attempt 2")
        assert (await done(peers, "Upgrade")).ok
    assert host.starts() == [OLD, NEW]


async def test_check_waits_for_a_finished_keadm_to_exit(edge: Make) -> None:
    """The finished attempt may already have been reported, so the next one must not fail as busy."""
    host = edge()
    async with alone(upgrader(host)) as peers:
        assert (await done(peers, "Check")).ok
        assert (await done(peers, "Upgrade")).ok
        await after_exit(peers)
        with take_lock(host.layout.lock, Holder(job="north", uid=UID, attempt=0, pid=4021, step="Upgrade")):
            await peers.send(run_step("Check", attempt=1))
            with pytest.raises(AssertionError):
                await peers.receive(StepDone, 0.5)
        assert (await peers.receive(StepDone, 60)).code == "AlreadyAtVersion"


async def test_malicious_names_are_rejected_and_write_nothing(edge: Make) -> None:
    host = edge()
    before = sorted(host.root.rglob("*"))
    async with alone(upgrader(host)) as peers:
        for step in ("Check", "BackUp", "Upgrade", "RollBack"):
            refused = await done(peers, step, uid="../../../tmp/x")
            assert not refused.ok
            assert "is not a valid file name" in refused.reason
        assert "is not a step" in (await done(peers, "Dance")).reason
        evidence = await peers.ask(Inspect(uid="../..", attempt=0, version="../.."))
        assert (evidence.installed, evidence.verdict, evidence.unit_runs) == (OLD, None, False)
    assert sorted(host.root.rglob("*")) == before


async def test_check_fails_without_an_image_source(edge: Make) -> None:
    host = edge()
    async with alone(upgrader(host, images=Images(registry=False))) as peers:
        checked = await done(peers, "Check")
        assert (checked.ok, checked.code) == (False, "CheckFailed")
        assert "no source for images" in checked.reason

"""Tests that faults of the host or the new version are reported clearly and leave a working host."""

import os
import socket
import subprocess
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path

import pytest
from msgspec.structs import replace

from modules.clients.file_digests import digest_of
from modules.upgrader.attempt.remarks import ON_PROCESSES
from modules.upgrader.attempt.request import load_request, write_request
from modules.upgrader.config import Config
from modules.upgrader.host.files import Files
from tests.support.hosts.cuts import classify_host, is_settled
from tests.support.hosts.edge import NEW, OLD, Edge
from tests.support.hosts.rounds import Rounds, fill, host_problems, is_idle, unit_list
from tests.support.hosts.stepping import Stepping
from tests.support.servers.standins import Variant, standin
from tests.support.tools.waiting import wait_until
from tests.support.upgrader.exits import lifetime_in

Make = Callable[..., Edge]
_ALL = os.environ.get("BEEHIVE_CUTS") == "all"


def taken_back(host: Edge, seconds: float = 60.0) -> str:
    """Run the upgrade, assert that it is rolled back, and return the reason."""
    host.upgrade()
    record = host.until_result(seconds)
    assert record.result
    assert (record.result.step, record.result.ok) == ("RollBack", True), record
    assert host.running() == OLD
    assert digest_of(host.layout.executable) == digest_of(standin(OLD))
    assert not host.layout.lock.exists()
    return record.result.reason


# ---- The new version ------------------------------------------------------------------------------------------------


@pytest.mark.exhaustive
def test_default_soak_catches_a_crash_after_20_seconds(edge: Make) -> None:
    host = edge(standin(NEW, Variant.DYING, lives="20s"), soak=Config().soak)
    began = time.monotonic()
    reason = taken_back(host, 90)
    assert 19.5 < lifetime_in(reason, f"{NEW} exited with code 1") < time.monotonic() - began
    assert "out of memory" in reason
    assert host.starts() == [OLD, NEW, OLD]


@pytest.mark.exhaustive
def test_wrong_version_is_rolled_back(edge: Make) -> None:
    assert taken_back(edge(standin("v1.24.0"))) == f"edgecore runs v1.24.0, not {NEW}"


@pytest.mark.exhaustive
def test_port_conflict_is_rolled_back_with_the_reason(edge: Make) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"

        def listen(host: Edge) -> None:
            host.machine.path("/var/lib/kubeedge/listen").write_text(address)

        reason = taken_back(edge(standin(NEW, Variant.LISTENING), prepare=listen))
    assert f"listen tcp {address}: bind: address already in use" in reason


# ---- The old version ------------------------------------------------------------------------------------------------


def test_old_version_that_does_not_stop_is_killed(edge: Make) -> None:
    """The old version ignores SIGTERM, and its unit has no stop timeout, so that of the job applies."""

    def patient(host: Edge) -> None:
        drop_in(host, "edgecore.service", "[Service]\nTimeoutStopSec=infinity\n")

    host = edge(standin(NEW), old=standin(OLD, Variant.HANGING), prepare=patient)
    request = load_request(host.layout, host.uid, 0)
    write_request(Files(), host.layout, replace(request, timeout=5))
    host.upgrade()
    record = host.until_result()
    assert record.result
    assert record.result.ok
    assert str(record.remarks_with(*ON_PROCESSES)[0]).startswith("killed before it had stopped: edgecore after ")
    assert host.running() == NEW
    assert host.starts() == [OLD, NEW]
    assert record.down >= host.config.stop_timeout


def drop_in(host: Edge, unit: str, text: str) -> None:
    place = host.machine.path(f"/etc/systemd/system/{unit}.d/test.conf")
    place.parent.mkdir(parents=True)
    place.write_text(text)


# ---- The disk -------------------------------------------------------------------------------------------------------


@pytest.mark.exhaustive
def test_full_disk_at_any_write_leaves_a_working_host(edge: Make) -> None:
    """The free space ranges from zero to enough. Each attempt must end by itself and leave a clean host."""
    host = edge(standin(NEW), soak=0.3)
    rounds, ends = Rounds(host), dict[int, str]()
    program = digest_blocks(standin(NEW))
    small = range(16) if _ALL else (0, 1, 2, 3, 5, 8)
    for leave in (*small, 24, program, program + 24, 2 * program + 8, 2 * program + 64):
        before, version = host.running(), rounds.ask()
        host.machine.run("rm", "-rf", "/etc/kubeedge/backup")
        filler = fill(host, leave)
        host.machine.try_run("systemctl", "start", host.unit)
        wait_until(lambda: is_idle(host), f"the tool ends with {leave} blocks", 90, seen=host.explain)
        runs = host.running()
        filler.unlink()
        if not (record := host.record()) or record.result is None:  # Not even the record or result could be written.
            assert runs == before, f"with {leave} blocks {runs or 'nothing'} runs"
            host.machine.try_run("/usr/local/bin/keadm", "recover", "edge")
        wait_until(lambda: is_idle(host), f"the attempt with {leave} blocks is settled", 60, seen=host.explain)
        assert host_problems(host) == "", f"with {leave} blocks: {host.explain()}"
        ends[leave] = host.running()
        assert ends[leave] in (before, version)
        if ends[leave] == before:
            assert_explained(host, "No space left on device", "disk is full")
        host.machine.run("systemctl", "reset-failed")
    assert ends[0] == OLD, "with no block at all nothing can have happened"
    assert NEW in ends.values(), f"in the end there was room for all: {host.explain()}"


def digest_blocks(program: Path) -> int:
    return -(-program.stat().st_size // 4096)


@pytest.mark.exhaustive
@pytest.mark.parametrize("moment", ["before _perform save", "before _perform swap", "after _perform swap"])
def test_read_only_disk_leaves_an_intact_binary(edge: Make, moment: str) -> None:
    """ext4 remounts read-only after a disk error (`errors=remount-ro`). The host is then power-cycled."""
    stepping = Stepping(moment)
    host = edge(standin(NEW), soak=0.3, prepare=stepping.share)
    subprocess.run(["mount", "-o", "remount,errors=remount-ro", str(host.machine.root)], check=True)
    host.machine.run("systemctl", "start", "--no-block", host.unit)
    stepping.wait(host)
    stepping.no_more()
    break_disk(host)
    stepping.go()
    wait_until(lambda: is_idle(host), "the tool gives up", 120, seen=host.explain)
    assert host.state("edgecore.service") in ("active", "activating"), "systemd tries to start it again and again"
    there = NEW if moment == "after _perform swap" else OLD
    assert host.installed() == digest_of(standin(there)), "what lies there is whole"
    assert_explained(host, "Read-only file system")
    by_hand = host.machine.try_run("/usr/local/bin/keadm", "recover", "edge")
    assert by_hand.returncode == 1
    assert "Read-only file system" in by_hand.stderr
    assert "Traceback" not in by_hand.stderr
    host.machine.pull_the_plug()
    host.machine.boot()
    wait_until(lambda: is_settled(host), "the end", 60, seen=host.explain)
    assert classify_host(host, standin(NEW), standin(OLD)) in ("old", "new")


def assert_explained(host: Edge, *why: str) -> None:
    """Assert that keadm's or recovery's journal contains one of these messages and no traceback."""
    journal_text = host.machine.journal("-u", host.unit, "-u", "beehive-recover")
    assert any(one in journal_text for one in why), journal_text
    assert "Traceback" not in journal_text, journal_text


def break_disk(host: Edge) -> None:
    devices = subprocess.run(
        ["findmnt", "-n", "-o", "SOURCE", str(host.machine.root)], capture_output=True, text=True, check=True
    )
    Path(f"/sys/fs/ext4/{Path(devices.stdout.strip()).name}/trigger_fs_error").write_text("1")
    wait_until(lambda: host.machine.try_run("touch", "/etc/kubeedge/here").returncode, "the disk is read-only", 10)


@pytest.mark.exhaustive
def test_upgrade_works_with_a_noexec_tmp(edge: Make) -> None:
    def mounted(host: Edge) -> None:
        drop_in(host, "beehive-edge.service", "[Unit]\nRequires=noexec.service\nAfter=noexec.service\n")
        host.machine.path("/etc/systemd/system/noexec.service").write_text(
            "[Service]\nType=oneshot\nRemainAfterExit=yes\n"
            "ExecStart=mount -t tmpfs -o noexec,nosuid,nodev tmpfs /tmp\n"
            "ExecStart=mount -t tmpfs -o noexec,nosuid,nodev tmpfs /var/tmp\n"
        )

    host = edge(standin(NEW), agent=True, prepare=mounted)
    assert "noexec" in host.machine.run("findmnt", "-n", "-o", "OPTIONS", "/tmp")
    wait_until(lambda: host.agent().attempt is None, "the agent has its final report", 90, seen=host.explain)
    assert host.running() == NEW


# ---- Repeated upgrades ----------------------------------------------------------------------------------------------


_MANY = int(os.environ.get("BEEHIVE_BACK_AND_FORTH", "6"))


@pytest.mark.exhaustive
@pytest.mark.timeout(400 + 30 * _MANY)
def test_repeated_upgrades_leak_no_files_or_units(edge: Make, record_property: Callable[[str, object], None]) -> None:
    """The default is six alternating upgrades. Set `BEEHIVE_BACK_AND_FORTH=50` for the full test."""
    host = edge(standin(NEW), soak=0.2)
    rounds, many = Rounds(host), _MANY
    for _ in range(2):
        rounds.upgrade()
    before, files, units = used(host), file_list(host), unit_list(host)
    bystander = host.machine.show("bystander.service", "MainPID", "NRestarts")
    for _ in range(many):
        rounds.upgrade()
    after, left, units_after = used(host), file_list(host), unit_list(host)
    record_property(
        "upgrades",
        f"{many} upgrades after the first two: {before} → {after} KB of ours, "
        f"{len(files)} → {len(left)} files, {len(units)} → {len(units_after)} units",
    )
    new = left - files
    kept = Counter(name.split("/")[-2] for name in new)
    assert kept.keys() <= {"records", "requests", "config-backups"}, new
    assert max(kept.values()) <= min(many, 20), "each of the last 20 upgrades has one file there"
    assert after <= before + 4 * len(new), "each takes one block"
    assert units_after == units
    assert host.machine.show("bystander.service", "MainPID", "NRestarts") == bystander
    assert host_problems(host) == ""


def used(host: Edge) -> int:
    """Return the disk usage in KB of the directories that upgrades write to."""
    places = ("/etc/kubeedge", "/var/lib/beehive", "/usr/local", "/var/lib/kubeedge/edgecore.db")
    done = host.machine.run("du", "-skxc", *places)
    return int(done.splitlines()[-1].split()[0])


def file_list(host: Edge) -> set[str]:
    """Return the paths of all files in the directories that upgrades write to."""
    places = (
        "/etc/kubeedge",
        "/etc/systemd",
        "/var/lib/beehive",
        "/var/log/kubeedge",
        "/usr/local",
        "/var/lib/kubeedge",
    )
    return set(host.machine.run("find", *places, "-xdev", "-type", "f", "-o", "-type", "l").splitlines())


# ---- Without systemd ------------------------------------------------------------------------------------------------


@pytest.mark.exhaustive
def test_without_systemd_keadm_names_the_setting_and_changes_nothing(edge: Make) -> None:
    host = edge(standin(NEW))
    host.machine.shut_down()
    before = host.starts()
    done = host.machine.alone("/usr/local/bin/keadm", "upgrade", "edge", "--toVersion", NEW, "--force")
    assert done.returncode == 1
    assert "set upgrader.serviceManager to process" in done.stderr
    assert "Traceback" not in done.stderr
    assert digest_of(host.layout.executable) == digest_of(standin(OLD))
    assert host.starts() == before
    assert not host.layout.lock.exists()


@pytest.mark.exhaustive
def test_process_manager_upgrades_and_rolls_back(edge: Make) -> None:
    host = edge(standin(NEW))
    host.machine.shut_down()
    settings = host.machine.mount() / "etc/beehive/edge.yaml"
    settings.write_text(settings.read_text().replace('"upgrader": {', '"upgrader": {"serviceManager": "process", '))
    script = "keadm upgrade edge --toVersion $0 --force && edgecore --version && keadm rollback edge"
    done = host.machine.alone("/bin/sh", "-c", script, NEW)
    assert done.returncode == 0, done.stdout + done.stderr
    output_lines = [line for line in done.stdout.splitlines() if line.startswith(("edgecore is", "KubeEdge", "Rolled"))]
    assert output_lines[:2] == [f"edgecore is upgraded: {OLD} → {NEW}.", f"KubeEdge {NEW}"]
    assert digest_of(host.layout.executable) == digest_of(standin(OLD))
    assert host.starts() == [OLD, NEW, OLD]
    assert not host.layout.lock.exists()


# ---- Clocks ---------------------------------------------------------------------------------------------------------

_A_YEAR = 366 * 86400.0


@pytest.mark.exhaustive
@pytest.mark.parametrize("jump", ["on from 1970", "back to 1970", "a year on", "a year back"])
def test_wrong_or_jumping_clock_does_not_affect_an_upgrade(edge: Make, jump: str) -> None:
    """The clock jumps while the service is stopped."""
    stepping, year_1970 = Stepping("before _perform start"), 60.0 - time.time()
    first, then = {
        "on from 1970": (year_1970, 0.0),
        "back to 1970": (0.0, year_1970),
        "a year on": (0.0, _A_YEAR),
        "a year back": (_A_YEAR, 0.0),
    }[jump]

    def clock(host: Edge) -> None:
        stepping.share(host)
        stepping.clock(first)
        drop_in(host, "beehive-edge.service", "[Service]\nReadWritePaths=/cut\n")

    host = edge(standin(NEW), agent=True, prepare=clock)
    stepping.wait(host)
    record = host.record()
    assert record
    assert record.began == pytest.approx(time.time() + first, abs=120), "the tool's clock is that one"
    stepping.no_more()
    stepping.clock(then)
    stepping.go()
    wait_until(lambda: host.agent().attempt is None, "the agent has its final report", 90, seen=host.explain)
    assert host.running() == NEW
    record = host.record()
    assert record
    assert record.result
    assert (record.result.step, record.result.ok) == ("Upgrade", True)
    assert 0 < record.down < 60, "measured by a clock that cannot jump"

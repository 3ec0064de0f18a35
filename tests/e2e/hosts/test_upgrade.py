"""Tests upgrades and rollbacks of a real service with the packaged units on a booted systemd host."""

import contextlib
import os
import sqlite3
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from modules.clients.file_digests import digest_of
from modules.upgrader.attempt.phases import Phase
from modules.upgrader.attempt.record import Record
from tests.support.hosts.edge import NEW, OLD, UNIT, Edge
from tests.support.hosts.rounds import unit_list
from tests.support.servers.standins import Variant, standin
from tests.support.tools.waiting import wait_until
from tests.support.upgrader.exits import lifetime_in

Make = Callable[..., Edge]
_SEEN = ("MainPID", "NRestarts", "InvocationID", "ActiveState")


def upgraded(host: Edge) -> Record:
    """Run the upgrade and return its record, asserting that other services are untouched and nothing is left over."""
    assert host.running() == OLD
    before, boot, units = host.machine.show("bystander.service", *_SEEN), boot_of(host), unit_list(host)
    assert before["ActiveState"] == "active"
    assert "bystander.service" in units
    host.upgrade()
    record = host.until_result()
    assert host.machine.show("bystander.service", *_SEEN) == before
    assert boot_of(host) == boot
    assert unit_list(host) == units
    assert host.state(UNIT) == "inactive"
    assert not host.layout.lock.exists()
    assert host.machine.run("systemctl", "--failed", "--plain", "--no-legend") == ""
    return record


def boot_of(host: Edge) -> str:
    """Return the host's boot ID and the start time of its PID 1."""
    found = host.machine.run("cat", "/proc/sys/kernel/random/boot_id").strip()
    assert found
    return f"{found} {host.machine.run('cut', '-d ', '-f22', '/proc/1/stat').strip()}"


def taken_back(host: Edge, record: Record) -> str:
    """Assert that the upgrade was fully rolled back, and return the reason."""
    assert record.result
    assert (record.result.step, record.result.ok, record.result.code) == ("RollBack", True, "RolledBack"), record
    assert host.running() == OLD
    assert digest_of(host.layout.executable) == digest_of(standin(OLD))
    assert schema(host) == 8
    report = host.report()
    assert (report["event"], report["success"]) == ("Rollback", True)
    assert (report["fromVersion"], report["toVersion"]) == (NEW, OLD)
    assert report["errorMessage"] == record.result.reason
    return record.result.reason


def schema(host: Edge) -> int:
    database = sqlite3.connect(f"file:{host.layout.database}?mode=ro", uri=True)
    try:
        assert database.execute("PRAGMA integrity_check").fetchone() == ("ok",)
        return int(database.execute("PRAGMA user_version").fetchone()[0])
    finally:
        database.close()


@pytest.mark.exhaustive
def test_good_version_is_installed_and_stays_up(edge: Make) -> None:
    host = edge(standin(NEW))
    record = upgraded(host)
    assert record.result
    assert (record.result.step, record.result.ok) == ("Upgrade", True), record
    assert host.running() == NEW
    assert host.starts() == [OLD, NEW]
    assert digest_of(host.layout.executable) == digest_of(standin(NEW))
    assert host.report() == {"event": "Upgrade", "success": True, "fromVersion": OLD, "toVersion": NEW}
    assert record.down > 0


@pytest.mark.exhaustive
def test_delayed_exec_does_not_cause_a_rollback(edge: Make) -> None:
    """systemd reports a `Type=simple` service as active from the fork on. Here a FIFO blocks it before the exec."""
    host = edge(standin(NEW))
    gate = host.machine.path("/var/lib/kubeedge/gate")
    os.mkfifo(gate)
    drop_in = host.machine.path("/etc/systemd/system/edgecore.service.d/gate.conf")
    drop_in.parent.mkdir()
    drop_in.write_text("[Service]\nStandardInput=file:/var/lib/kubeedge/gate\n")
    host.machine.run("systemctl", "daemon-reload")
    host.upgrade()
    wait_until(lambda: verifying(host) or result(host), "the verification", seen=host.explain)
    assert host.main_pid(), "systemd calls it up"
    assert host.starts() == [OLD], "and it does not run its program yet"
    wait_until(lambda: passed(gate), "it stands at the gate", seen=host.explain)
    ended = host.until_result().result
    assert ended is not None
    assert ended.ok, ended
    assert host.running() == NEW, host.explain()
    assert host.starts() == [OLD, NEW]


def verifying(host: Edge) -> bool:
    record = host.record()
    return record is not None and record.phase is Phase.VERIFY


def result(host: Edge) -> object:
    record = host.record()
    return record and record.result


def passed(gate: Path) -> bool:
    """Open the FIFO for writing to release a blocked reader, and return whether there was one."""
    with contextlib.suppress(OSError):  # There is no reader yet.
        os.close(os.open(gate, os.O_WRONLY | os.O_NONBLOCK))
        return True
    return False


@pytest.mark.exhaustive
def test_crash_at_start_is_rolled_back_immediately(edge: Make) -> None:
    host = edge(standin(NEW, Variant.CRASHING))
    began = time.monotonic()
    reason = taken_back(host, upgraded(host))
    assert lifetime_in(reason, f"{NEW} exited with code 1") < time.monotonic() - began
    assert "nil pointer" in reason
    assert host.starts() == [OLD, NEW, OLD], "systemd was not given the time to start it again"


def test_crash_during_the_soak_is_rolled_back(edge: Make) -> None:
    host = edge(standin(NEW, Variant.DYING, lives="700ms"), soak=2.0)
    began = time.monotonic()
    reason = taken_back(host, upgraded(host))
    assert 0.5 < lifetime_in(reason, f"{NEW} exited with code 1") < time.monotonic() - began
    assert "out of memory" in reason
    assert host.starts() == [OLD, NEW, OLD]


@pytest.mark.exhaustive
def test_hanging_start_that_ignores_sigterm_is_rolled_back(edge: Make) -> None:
    host = edge(standin(NEW, Variant.HANGING), kind="notify")
    reason = taken_back(host, upgraded(host))
    assert "timed out" in reason or "timeout" in reason, reason
    assert host.starts()[0] == OLD
    assert host.starts()[-1] == OLD


@pytest.mark.exhaustive
def test_misreported_version_is_rolled_back(edge: Make) -> None:
    host = edge(standin(NEW, Variant.LYING))
    assert taken_back(host, upgraded(host)) == f"edgecore runs v0.0.0-lie, not {NEW}"


def test_rollback_restores_migrated_data(edge: Make, tmp_path: Path) -> None:
    old = standin(OLD, schema=8)
    host = edge(standin(NEW, Variant.MIGRATING, schema=9), old=old)
    host.upgrade()
    assert host.until_result().result
    assert schema(host) == 9
    back = host.machine.try_run("/usr/local/bin/keadm", "rollback", "edge", "--restore-data", timeout=120)
    assert back.returncode == 0, back.stderr + host.explain()
    assert host.running() == OLD
    assert schema(host) == 8


@pytest.mark.exhaustive
def test_missing_request_fails_the_unit_with_a_clear_error(edge: Make) -> None:
    host = edge(standin(NEW))
    host.layout.request("6b1f2c34-0").unlink()
    host.machine.run("systemctl", "start", UNIT)
    wait_until(lambda: host.state(UNIT) == "failed", "the tool gives up", seen=host.explain)
    assert "cannot be read: No such file or directory" in host.machine.journal("-u", UNIT)
    assert host.machine.show(UNIT, "NRestarts") == {"NRestarts": "0"}, "starting it again would change nothing"
    assert host.running() == OLD

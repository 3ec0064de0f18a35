"""Tests that the agent, under its packaged unit and without a cloud, finishes its task even if processes are killed."""

import os
import stat
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.hosts.edge import NEW, OLD, UNIT, Edge, final_report
from tests.support.servers.standins import Variant, standin
from tests.support.tools.waiting import wait_until

Make = Callable[..., Edge]
AGENT = "beehive-edge.service"


def owned(host: Edge) -> list[Path]:
    layout = host.layout
    assert layout.database
    return [layout.database, layout.executable]


def give_away(host: Edge) -> None:
    for place in owned(host):
        os.chown(place, 1234, 1235)
        place.chmod(0o640 if place.suffix else 0o755)


def access(place: Path) -> tuple[int, int, int]:
    found = place.stat()
    return found.st_uid, found.st_gid, stat.S_IMODE(found.st_mode)


def test_agent_upgrades_under_its_hardened_unit(edge: Make) -> None:
    host = edge(standin(NEW), agent=True)
    report = final_report(host)
    assert [(one.action, one.status) for one in report.results] == [
        ("Check", "True"),
        ("BackUp", "True"),
        ("Upgrade", "True"),
    ]
    assert host.running() == NEW
    assert host.starts() == [OLD, NEW]
    assert host.machine.show(AGENT, "NRestarts", "Type", "WatchdogUSec") == {
        "NRestarts": "0",
        "Type": "notify",
        "WatchdogUSec": "1min",
    }
    assert "not permitted" not in host.machine.journal("-u", AGENT)
    assert "not supported" not in host.machine.journal("-u", AGENT), "it hears of changed routes"


def test_rollback_is_reported_and_keeps_file_owners(edge: Make) -> None:
    """Restored files keep their owner, although the agent that saved them lacks CAP_CHOWN."""
    host = edge(standin(NEW, Variant.CRASHING), agent=True, prepare=give_away)
    report = final_report(host)
    assert [access(place) for place in owned(host)] == [(1234, 1235, 0o640), (1234, 1235, 0o755)]
    assert [one.action for one in report.results] == ["Check", "BackUp", "Upgrade", "RollBack"]
    assert "nil pointer" in report.results[2].reason + report.results[3].reason
    assert host.running() == OLD


@pytest.mark.exhaustive
def test_watchdog_restarts_a_hung_agent(edge: Make) -> None:
    """SIGSTOP simulates a blocked event loop. An agent that is only waiting for the cloud must not be restarted."""

    def short(host: Edge) -> None:
        place = host.machine.path(f"/etc/systemd/system/{AGENT}.d/short.conf")
        place.parent.mkdir()
        place.write_text("[Service]\nWatchdogSec=5\nRestartSec=0.2\n")

    host = edge(standin(NEW), agent=True, prepare=short)
    final_report(host)
    before = host.machine.show(AGENT, "MainPID", "NRestarts")
    assert before["NRestarts"] == "0"
    host.machine.run("systemctl", "kill", "--kill-whom=main", "--signal=SIGSTOP", AGENT)
    wait_until(
        lambda: host.machine.show(AGENT, "NRestarts")["NRestarts"] == "1", "it is started again", 60, seen=host.explain
    )
    wait_until(lambda: host.state(AGENT) == "active", "it is ready again", 60, seen=host.explain)
    assert host.machine.show(AGENT, "MainPID")["MainPID"] != before["MainPID"]
    assert "Watchdog timeout" in host.machine.journal("-u", AGENT)
    assert host.running() == NEW


@pytest.mark.exhaustive
def test_agent_cannot_write_to_system_directories(edge: Make) -> None:
    """Only keadm may replace binaries. The agent's unit mounts /usr and most of /etc read-only."""
    host = edge(standin(NEW), agent=True)
    final_report(host)
    pid = host.machine.show(AGENT, "MainPID")["MainPID"]
    touch = ("nsenter", "-t", pid, "-m", "/usr/bin/touch")
    done = host.machine.try_run(*touch, "/usr/local/bin/mine", "/etc/systemd/system/mine.service", "/etc/passwd")
    assert done.returncode == 1
    assert done.stderr.count("Read-only file system") == 3, done.stderr
    assert host.machine.try_run(*touch, "/etc/kubeedge/mine").returncode == 0
    capabilities = (host.machine.run("grep", "CapBnd", f"/proc/{pid}/status")).split()[1]
    assert int(capabilities, 16) < 1 << 21, "neither CAP_SYS_ADMIN nor what comes after it"


@pytest.mark.exhaustive
@pytest.mark.parametrize("killed", [(AGENT,), (UNIT,), (AGENT, UNIT)], ids=["agent", "tool", "both"])
def test_upgrade_completes_if_agent_or_keadm_is_killed(edge: Make, killed: tuple[str, ...]) -> None:
    host = edge(standin(NEW), agent=True, soak=3.0)
    wait_until(lambda: host.starts() == [OLD, NEW], "the new version's start", 60, seen=host.explain)
    for unit in killed:
        host.machine.kill_main(unit)
    report = final_report(host)
    assert [(one.action, one.status) for one in report.results] == [
        ("Check", "True"),
        ("BackUp", "True"),
        ("Upgrade", "True"),
    ]
    assert host.running() == NEW
    assert host.starts() == [OLD, NEW], "the new version was not started twice"
    assert host.state(AGENT) == "active"
    if UNIT in killed:
        record = host.record()
        assert record
        assert record.starts == 2
    if AGENT in killed:
        assert host.machine.show(AGENT, "NRestarts") == {"NRestarts": "1"}

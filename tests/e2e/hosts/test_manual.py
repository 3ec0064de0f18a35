"""Tests that `keadm`, called by a user or EdgeCore under systemd, runs in its own unit and outlives its caller."""

from collections.abc import Callable

import pytest

from beehive.messages.host import Waiting
from modules.clients.file_digests import digest_of
from modules.upgrader.attempt.confirmation import load_decision, wait_for
from modules.upgrader.attempt.record import open_records
from modules.upgrader.host.backups.backup import load_backup
from modules.upgrader.host.files import Files
from tests.support.hosts.edge import NEW, OLD, UID, Edge
from tests.support.servers.standins import Variant, standin
from tests.support.tools.waiting import wait_until

Make = Callable[..., Edge]
KEADM = "/usr/local/bin/keadm"
UPGRADE = (KEADM, "upgrade", "edge", "--toVersion", NEW, "--force")


def test_manual_upgrade_runs_in_a_unit_and_returns_its_result(edge: Make) -> None:
    host = edge(standin(NEW), agent=True)
    host.machine.run("systemctl", "stop", "beehive-edge")
    done = host.machine.try_run(*UPGRADE, timeout=90)
    assert done.returncode == 0, done.stderr + host.explain()
    assert "Continuing in beehive-tool@" in done.stdout
    assert f"edgecore is upgraded: {OLD} → {NEW}." in done.stdout
    assert host.running() == NEW
    back = host.machine.try_run(KEADM, "rollback", "edge", timeout=90)
    assert back.returncode == 0, back.stderr + host.explain()
    assert host.running() == OLD
    assert not host.layout.lock.exists()


@pytest.mark.exhaustive
def test_rolled_back_upgrade_exits_with_1_and_the_reason(edge: Make) -> None:
    host = edge(standin(NEW, Variant.CRASHING), agent=True)
    host.machine.run("systemctl", "stop", "beehive-edge")
    done = host.machine.try_run(*UPGRADE, timeout=90)
    assert done.returncode == 1
    assert "nil pointer" in done.stderr
    assert host.running() == OLD


@pytest.mark.exhaustive
def test_completed_commands_survive_an_immediate_power_loss(edge: Make) -> None:
    """The commands are a backup, a confirmation and a manual rollback."""

    def waits(host: Edge) -> None:
        wait_for(Files(), host.layout, Waiting(job="north", uid=UID, attempt=0, version=NEW, since=1.0))

    host = edge(standin(NEW), prepare=waits)
    for command in (("backup", "edge"), ("ctl", "confirm")):
        done = host.machine.try_run(KEADM, *command)
        assert done.returncode == 0, done.stderr
    host.machine.pull_the_plug()
    host.machine.boot()
    backup = load_backup(host.layout, OLD)
    assert backup.executable.sha256 == digest_of(standin(OLD))
    decision = load_decision(host.layout, UID, 0)
    assert decision
    assert decision.confirmed

    host.upgrade()
    assert host.until_result().plan.to_version == NEW
    done = host.machine.try_run(KEADM, "rollback", "edge", timeout=90)
    assert done.returncode == 0, done.stderr
    host.machine.pull_the_plug()
    host.machine.boot()
    wait_until(lambda: host.running() == OLD, "the old version runs again", 60, seen=host.explain)
    assert host.installed() == digest_of(standin(OLD))
    assert open_records(host.layout) == {}


@pytest.mark.exhaustive
def test_upgrade_outlives_its_caller(edge: Make) -> None:
    """EdgeCore runs keadm as its child and is then stopped, with its whole cgroup unless `KillMode=process` is set."""
    host = edge(standin(NEW), agent=True, soak=2.0)
    host.machine.run("systemctl", "stop", "beehive-edge")
    caller = host.machine.begin(*UPGRADE)
    try:
        wait_until(lambda: NEW in host.starts(), "the new version's start", 60, seen=host.explain)
    finally:
        caller.kill()
        caller.wait()
    units = host.machine.run("systemctl", "list-units", "beehive-tool@*", "--plain", "--no-legend").split()
    assert "active" in units, "the tool is at work in its own unit"
    host.until_manual_end()
    assert host.report() == {"event": "Upgrade", "success": True, "fromVersion": OLD, "toVersion": NEW}
    assert host.running() == NEW

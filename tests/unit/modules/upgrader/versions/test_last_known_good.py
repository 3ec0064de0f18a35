"""Tests that a host returns to the last version that it saw healthy, and that it keeps that version's backup."""

import os
import shutil
import signal
import sys
import time

import anyio.to_thread
import msgspec
import pytest
from msgspec.structs import replace

from beehive.config import Duration
from beehive.errors import UnavailableError
from modules.upgrader.attempt import inspection
from modules.upgrader.attempt.operation import Operation
from modules.upgrader.attempt.phases import Phase
from modules.upgrader.attempt.request import request_of
from modules.upgrader.host.backups.backup import Backup, load_backup
from modules.upgrader.host.backups.rollback_points import rollback_points
from modules.upgrader.host.health.probes import LEASE, ProbeSpec
from modules.upgrader.host.host import Host
from modules.upgrader.host.layout import MANIFEST
from modules.upgrader.keadm.attempts import run_attempt, run_request
from modules.upgrader.versions import planning
from modules.upgrader.versions.workflow import VersionFallbacks
from tests.support.fakes.edge_host import NEW, OLD, SCRIPT, program
from tests.support.fakes.memory_host import FILE, Killed, MemoryHost
from tests.support.fakes.peers import alone
from tests.support.tools.waiting import wait_until
from tests.support.upgrader.driver import UID, done, run_step, upgrader

OLDER = "v1.21.0"


def put(host, text, data=None):
    """Install and start a program by hand."""
    host.memory.stop(host.service)
    host.layout.executable.write_text(text)
    if data:
        host.layout.database.write_text(data)
    host.memory.boot()


def with_older(root, old=f"{OLD} good", new=f"{NEW} crash", older=f"{OLDER} good", **more):
    """Return a host that has a healthy backup of OLDER, and on which somebody has installed `old` since."""
    host = MemoryHost(root, new, **more)
    put(host, older, "older data")
    host.back_up(OLDER)
    put(host, old)
    host.layout.database.write_text("newer data")
    host.memory.starts.clear()
    return host


def points(host):
    return [path.name for path in rollback_points(host.layout)]


@pytest.mark.parametrize(("manner", "healthy"), [("good", True), ("crash", False), ("deaf", False)])
def test_backup_is_a_rollback_point_only_if_it_was_seen_healthy(tmp_path, manner, healthy):
    host = MemoryHost(tmp_path)
    put(host, f"{OLD} {manner}")
    assert host.back_up(OLD).is_rollback_point is healthy
    assert points(host) == [OLD] * healthy


@pytest.mark.parametrize("replaced", [False, True])
def test_backup_of_a_released_version_counts_unless_a_rollback_made_it(replaced):
    backup = msgspec.convert({"version": OLD, "files": [], "replaced": replaced}, Backup)
    assert backup.is_rollback_point is not replaced


def test_version_that_was_still_starting_at_its_backup_counts_once_it_passes(tmp_path):
    host = MemoryHost(tmp_path)
    host.memory.serving = False
    host.back_up(OLD)
    host.memory.serving = True
    assert run_attempt(host, host.plan()).step == "Upgrade"
    assert points(host) == [OLD]


def test_stopped_version_is_tried_first_and_counts_once_it_comes_up(tmp_path):
    host = with_older(tmp_path)
    host.memory.stop(host.service)
    assert run_attempt(host, host.plan()).to_version == OLD
    assert (host.layout.database.read_text(), points(host)) == ("newer data", [OLD, OLDER])


@pytest.mark.parametrize("fault", ["never healthy", "stopped and broken since", "damaged backup"])
def test_rollback_that_does_not_come_up_is_followed_by_the_last_healthy_backup(tmp_path, monkeypatch, fault):
    host = with_older(tmp_path, f"{OLD} crash" if fault == "never healthy" else f"{OLD} good")
    if fault == "stopped and broken since":
        host.memory.stop(host.service)
        host.memory.in_vain = [OLD]
    if fault == "damaged backup":
        boot, saved = host.memory.boot, host.layout.backup(OLD) / "edgecore.yaml"
        monkeypatch.setattr(host.memory, "boot", lambda: (saved.write_text("damage"), boot()))
    result = run_attempt(host, host.plan())
    assert (result.code, result.from_version, result.to_version) == ("RolledBack", OLD, OLDER)
    assert result.reason.startswith(f"{NEW} exited with code 1")
    assert result.reason.endswith(f"restored the last healthy backup, {OLDER}, and kept the data")
    assert (host.memory.running, host.layout.database.read_text()) == (OLDER, "newer data")
    assert (host.layout.backup(OLD) / "edgecore.db").read_text() == "newer data", "the newer data are not lost"
    assert fault == "damaged backup" or points(host) == [OLDER]


def test_program_that_has_just_failed_is_not_its_own_rollback(tmp_path):
    host = with_older(tmp_path, f"{NEW} crash")
    result = run_attempt(host, replace(host.plan(), from_version=NEW, backup=NEW))
    assert (result.code, host.memory.starts) == ("RolledBack", [NEW, OLDER])
    assert f"{NEW} was never seen healthy" in result.reason


def test_host_on_which_no_backup_comes_up_keeps_the_newest_version_and_data(tmp_path):
    host = with_older(tmp_path)
    host.memory.stop(host.service)
    host.memory.in_vain = [OLD, OLDER, OLD]
    result = run_attempt(host, host.plan())
    assert (result.code, result.to_version, host.memory.starts) == ("RollbackFailed", OLD, [NEW, OLD, OLDER, OLD])
    assert (host.layout.database.read_text(), points(host)) == ("newer data", [OLDER])


def lose_dependency(host, monkeypatch):
    """Have the probe fail from the next start on, with every version but the oldest."""
    prober, starts = host.prober, len(host.memory.starts)

    def fail(_probe):
        raise UnavailableError("the database is away")

    def is_away():
        return len(host.memory.starts) > starts and host.memory.running != OLDER

    monkeypatch.setattr(host, "prober", lambda status: fail if is_away() else prober(status))


def test_version_that_was_healthy_before_the_stop_is_not_replaced_by_an_older_one(tmp_path, monkeypatch):
    host = with_older(tmp_path, new=f"{NEW} good")
    lose_dependency(host, monkeypatch)
    result = run_attempt(host, host.plan())
    assert (result.code, host.memory.starts, host.memory.running) == ("RollbackFailed", [NEW, OLD], OLD)
    assert (host.layout.database.read_text(), points(host)) == ("newer data", [OLD, OLDER])


@pytest.mark.parametrize("is_record_lost", [False, True])
def test_rollback_that_the_cloud_requests_tries_nothing_older_either(tmp_path, is_record_lost):
    host = with_older(tmp_path, new=f"{NEW} good")
    plan = host.plan()
    assert run_attempt(host, plan).step == "Upgrade"
    if is_record_lost:
        shutil.rmtree(host.layout.records)
    host.memory.in_vain = [OLD]
    result = run_request(host, replace(request_of(plan, host.config), undo=True, revert=True))
    assert (result.code, host.memory.starts) == ("RollbackFailed", [NEW, OLD])
    assert host.layout.database.read_text() == "newer data"


def test_revert_of_a_requested_rollback_tries_nothing_older_either(tmp_path, monkeypatch):
    host = with_older(tmp_path, new=f"{NEW} good")
    assert run_attempt(host, host.plan()).step == "Upgrade"
    host.layout.database.write_text("data of months")
    lose_dependency(host, monkeypatch)
    result = run_attempt(host, planning.rollback(host, "0a", NEW, OLD))
    assert (result.code, host.memory.running) == ("RollbackFailed", NEW)
    assert host.layout.database.read_text() == "data of months"


def test_version_that_only_cannot_reach_the_cloud_is_kept(tmp_path, monkeypatch):
    host = with_older(tmp_path)
    monkeypatch.setattr(VersionFallbacks, "restores_healthy_version", lambda _: False)  # That rule would decide first.
    local, lease = host.prober(None), ProbeSpec("cloudcore", LEASE, (str(tmp_path / "none"), "edge-1"))
    real = super(MemoryHost, host).prober(host.services.status(host.service))
    monkeypatch.setattr(host, "probes", lambda _: (lease,))
    monkeypatch.setattr(host, "prober", lambda _: real if host.memory.starts else local)
    assert run_attempt(host, host.plan()).code == "RollbackFailed"
    assert host.memory.starts == [NEW, OLD]


@pytest.mark.parametrize(("older", "end"), [("v1.21.9", ""), ("v1.22.0-rc.1", "v1.22.0-rc.1")])
def test_server_does_not_fall_back_to_a_minor_version_that_its_datastore_has_left(tmp_path, older, end):
    host = MemoryHost(tmp_path, f"{NEW} crash", target=replace(FILE, snapshot=("true",)))
    put(host, f"{older} good")
    host.back_up(older)
    put(host, f"{OLD} crash")
    run_attempt(host, host.plan())
    assert host.memory.running == end


def test_requested_rollback_with_nothing_to_revert_to_takes_the_last_healthy_backup(tmp_path):
    host = with_older(tmp_path)
    host.back_up(OLD)
    put(host, f"{NEW} crash")
    host.memory.in_vain = [OLD]
    result = run_attempt(host, replace(planning.rollback(host, "0a", NEW, OLD), operation=Operation.ROLLBACK_JOB))
    assert (result.step, result.code, host.memory.running) == ("RollBack", "RolledBack", OLDER)


def test_healthy_backup_outlives_a_broken_state_of_the_same_version(tmp_path):
    host = MemoryHost(tmp_path, f"{NEW} crash")
    host.back_up(OLD)
    put(host, f"{OLD} crash")
    assert run_attempt(host, host.plan()).code == "RolledBack"
    assert (host.layout.executable.read_text(), host.memory.running) == (f"{OLD} good", OLD)
    host.layout.artefact(NEW).write_text(f"{NEW} good")
    assert run_attempt(host, replace(host.plan(), attempt=1)).step == "Upgrade"
    assert (points(host), host.layout.last_good.exists()) == ([OLD], False)


def test_last_healthy_backup_is_never_pruned_and_is_the_default_of_a_rollback(tmp_path):
    host = with_older(tmp_path, new=f"{NEW} good")
    for version in ("v1.21.1", "v1.21.2", OLD):
        put(host, f"{version} crash")
        host.back_up(version)
    assert run_attempt(host, host.plan()).step == "Upgrade"
    assert sorted(path.parent.name for path in host.layout.backups.glob(f"*/{MANIFEST}")) == [OLDER, OLD]
    assert planning.last_backup(host, NEW) == OLDER


@pytest.mark.exhaustive
def test_fallback_survives_a_kill_at_every_step(tmp_path, monkeypatch):
    monkeypatch.setattr("os.fsync", lambda _: None)
    whole = with_older(tmp_path / "whole", f"{OLD} crash")
    run_attempt(whole, whole.plan())
    steps = whole.disk.steps
    for step in range(steps.index("start edgecore"), len(steps)):
        host = with_older(tmp_path / str(step), f"{OLD} crash")
        plan, host.disk.kill_before = host.plan(), step
        with pytest.raises(Killed):
            run_attempt(host, plan)
        assert run_attempt(host, plan).to_version == OLDER, steps[step]
        assert (host.memory.running, host.layout.database.read_text()) == (OLDER, "newer data"), steps[step]


# ---- Everything but the backups is lost ------------------------------------------------------------------------------


@pytest.mark.parametrize(("crashes", "attempt"), [(True, 0), (False, 0), (True, 1)], ids=["crash", "up", "retried"])
@pytest.mark.exhaustive
async def test_host_that_lost_its_journal_and_records_returns_to_the_old_version(edge, crashes, attempt):
    dies = 'while [ ! -e "$state/die" ]; do sleep 0.05; done; exit 1'
    host = edge(program(NEW, manner=f'echo 8 > "$database"; {dies}'), soak=60)
    async with alone(upgrader(host)) as peers:
        for step in ("Check", "BackUp"):
            assert (await done(peers, step)).ok
        await peers.send(run_step("Upgrade"))
        record = lambda: inspection.record_of(host.host, UID, 0)  # noqa: E731
        await anyio.to_thread.run_sync(wait_until, lambda: record() and record().phase is Phase.VERIFY, "the soak", 60)
    unit = host.host.tool_unit(UID, 0)
    os.kill(host.host.services.status(unit).pid, signal.SIGSTOP)
    host.host.services.stop(unit)
    for directory in (host.layout.records, host.layout.requests):
        shutil.rmtree(directory)
    if crashes:
        host.layout.database.with_name("die").touch()
        await anyio.to_thread.run_sync(
            wait_until, lambda: not host.host.services.status(host.host.service).active, "its end"
        )
    async with alone(upgrader(host, soak=Duration(1))) as peers:
        for step in ("Check", "BackUp"):
            assert (await done(peers, step, attempt=attempt)).ok
        ended = await done(peers, "Upgrade", attempt=attempt)
    assert (ended.code, ended.to_version, host.runs()) == ("RolledBack", OLD, OLD)
    # Only the attempt that has made the backup restores the data. A later one keeps what has been written since.
    assert host.layout.database.read_text().strip() == ("8" if attempt else "7")


# ---- Scripts ---------------------------------------------------------------------------------------------------------


def python_program(version):
    """Return a script whose interpreter, unlike a shell, does not keep it open."""
    return f"""#!/bin/sh
if [ "$1" = --version ]; then echo {version}; exit 0; fi
echo "{version} $$" >> "${{3%/*}}/starts.log"
exec {sys.executable} -c 'import time; time.sleep(600)' "$0"
""".encode()


def test_script_that_is_started_through_a_link_counts_as_running(edge):
    host = edge(target=replace(SCRIPT, executable="/opt/bin/edgecore"))
    (host.root / "bin").symlink_to("opt/bin")
    linked = Host(replace(host.config, target=replace(SCRIPT, executable="/bin/edgecore")))
    assert linked.runs_installed(linked.services.status(linked.service))


@pytest.mark.parametrize("how", ["renamed over", "copied with its time", "overwritten"])
@pytest.mark.parametrize("script", [program, python_program])
@pytest.mark.exhaustive
async def test_script_replaced_without_a_restart_is_not_already_at_version(edge, script, how):
    host = edge(script(NEW))
    host.host.services.stop(host.host.service)
    host.install(script(OLD))
    host.start()
    async with alone(upgrader(host)) as peers:
        assert (await done(peers, "Check", version=OLD)).code == "AlreadyAtVersion"
        await anyio.sleep(0.05)  # The kernel gives a process's start in ticks.
        if how != "overwritten":
            host.layout.executable.unlink()
        host.install(script(NEW))
        if how == "copied with its time":
            os.utime(host.layout.executable, (time.time() - 3600,) * 2)
        assert not inspection.is_healthy(host.host)
        for step in ("Check", "BackUp", "Upgrade"):
            ended = await done(peers, step)
            assert ended.ok, ended
        assert (await done(peers, "Check", attempt=1)).code == "AlreadyAtVersion"
    assert host.starts()[-1] == NEW
    if script is program and how != "overwritten":
        assert load_backup(host.layout, OLD).is_rollback_point, "the running script is saved from its process"

"""On a booted host, a stop and a rollback lose nothing that a healthy version wrote, and report what they kill."""

import pytest

from tests.support.hosts.edge import NEW, OLD
from tests.support.hosts.packages import PROGRAM as PACKAGED_PROGRAM
from tests.support.hosts.writer import DATA, V1, V2, V3, WriterHost, release
from tests.support.servers.standins import Variant
from tests.support.tools.waiting import wait_until
from tests.support.upgrader.broker import put

DROP_IN = "/etc/systemd/system/beehive-recover.service.d/before-broker.conf"
EARLY = "DefaultDependencies=no\nAfter=local-fs.target\nBefore=sysinit.target"
exhaustive = pytest.mark.exhaustive


@pytest.fixture
def host(forge):
    made = WriterHost(forge)
    try:
        made.machine.boot()
        yield made
    finally:
        made.machine.remove()


# ---- No older version for a fault that lies elsewhere ----------------------------------------------------------------


def test_missing_dependency_does_not_take_the_host_two_releases_back(host):
    """The dependency is away from the start of the third release until the first one is installed again."""
    probe = f"grep -q {V3} /opt/broker && touch /var/lib/away; grep -q {V1} /opt/broker || ! test -e /var/lib/away"
    host.serve(release(V1), probes=[{"name": "database", "command": ["/bin/sh", "-c", probe]}])
    assert host.job(V2, release(V2)).startswith("Upgrade True")
    host.machine.path(DATA).write_text("rows of months")
    outcome = host.job(V3, release(V3))
    assert outcome.startswith("RollBack False"), outcome
    assert (host.started(), host.edge.state("broker"), host.data()) == (V2, "active", "rows of months")
    host.boot_again()
    host.wait_for(V2)
    assert host.data() == "rows of months"


# ---- Nothing uses the data while it is restored ----------------------------------------------------------------------


def test_worker_of_a_failed_release_is_killed_and_an_older_one_is_named(host):
    host.serve(release(V1, worker="idles"), "KillMode=process")
    old_worker = host.worker_of(V1)
    outcome = host.job(V2, release(V2, crashes=True, worker="writes"))
    assert outcome.startswith("RollBack True"), outcome
    assert "killed workers of the failed release: broker (pid " in outcome
    assert f"could use the data during the restore: broker (pid {old_worker});" in outcome
    assert (host.worker_of(V2), host.data()) == (None, "rows")
    host.shell(f"test -e /proc/{old_worker}")


@exhaustive
def test_success_only_reports_the_old_worker(host):
    host.serve(release(V1, worker="idles"), "KillMode=process")
    outcome = host.job(V2, release(V2, worker="idles"))
    assert outcome.startswith(f"Upgrade True: still running from before the stop: broker (pid {host.worker_of(V1)});")
    assert host.worker_of(V2)


@exhaustive
def test_other_processes_live_on_and_block_nothing(host):
    host.serve(release(V1), "KillMode=process")
    host.shell(f"systemd-run --quiet --unit=reader tail -f {DATA}")
    outcome = host.job(V2, release(V2, crashes=True, worker="unrelated"))
    assert outcome.startswith("RollBack True"), outcome
    assert "could use the data during the restore: tail (pid " in outcome
    assert "killed" not in outcome
    assert (host.edge.state("reader"), host.data()) == ("active", "rows")
    assert host.worker_of(V2)


@exhaustive
def test_requested_rollback_kills_the_workers_only_of_a_release_that_has_failed(host):
    host.serve(release(V1), "KillMode=process")
    assert host.job(V2, release(V2, worker="idles")).startswith("Upgrade True")
    code, output = host.keadm("rollback", "edge", "--restore-data")
    healthy_worker = host.worker_of(V2)
    assert (code, f"during the restore: broker (pid {healthy_worker})" in output) == (0, True), output
    assert host.job(V3, release(V3, worker="writes")).startswith("Upgrade True")
    host.machine.kill_main("broker.service")
    code, output = host.keadm("rollback", "edge", "--restore-data")
    assert (code, "killed workers of the failed release" in output) == (0, True), output
    assert (host.worker_of(V3), host.worker_of(V2), host.data()) == (None, healthy_worker, "rows")


@exhaustive
def test_scripts_of_a_package_start_nothing_that_would_keep_the_migrated_data(host):
    """Each process opens the data once, and appends to it. Both packages' scripts restart the timer and the helper."""
    appends = f"/bin/sh -c 'exec 3>>{DATA}; echo $$$$ >&3; exec {PACKAGED_PROGRAM} --state=/var/lib/%N-state'"
    units = {
        "broker.service.d/data.conf": f"[Service]\nExecStart=\nExecStart={appends}\n",
        "helper.service": f"[Service]\nExecStart={appends}\n",
        "broker.timer": "[Timer]\nOnCalendar=*:*:*\nAccuracySec=1ms\n",
    }
    for name, text in units.items():
        put(host.machine.path(f"/etc/systemd/system/{name}"), text)
    put(host.machine.path(DATA), "rows\n")
    script = "systemctl restart broker.timer helper\n"
    host.publish(OLD, script=script)
    host.index()
    host.install("broker", OLD)
    host.publish(NEW, Variant.CRASHING, script=f"echo migrated > {DATA}\n{script}")
    host.index()
    host.configure(alsoRestart=["helper"], files=[DATA])
    code, output = host.upgrade(NEW)
    assert (code, host.state()) == (1, {OLD}), output
    assert "during the restore" not in output
    lines = host.data().split()
    assert (lines[0], "migrated" in lines) == ("rows", False)
    for unit in ("broker", "helper"):
        pid = host.machine.show(f"{unit}.service", "MainPID")["MainPID"]
        assert (host.shell(f"readlink /proc/{pid}/fd/3").strip(), pid in lines) == (DATA, True)
    assert host.edge.state("broker.timer") == "active"


# ---- A healthy service may finish saving -----------------------------------------------------------------------------


def test_healthy_service_finishes_saving_and_a_kill_is_reported(host):
    host.serve(release(V1, saves_for=3), "TimeoutStopSec=infinity")
    outcome = host.job(V2, release(V2, saves_for=9999))
    assert (outcome.startswith("Upgrade True: broker was down"), host.data()) == (True, f"saved by {V1}"), outcome
    put(host.machine.path("/etc/systemd/system/broker.service.d/limit.conf"), "[Service]\nTimeoutStopSec=2\n")
    host.shell("systemctl daemon-reload")
    outcome = host.job(V3, release(V3))
    assert outcome.startswith("Upgrade True: killed before it had stopped: broker after 2s (TimeoutStopSec)"), outcome


def test_service_that_systemd_only_signals_has_stopped_when_its_process_has_gone(host):
    host.serve(release(V1, saves_for=3), "KillMode=none\nExecStop=/bin/sh -c 'kill $MAINPID'")
    outcome = host.job(V2, release(V2, crashes=True))
    assert (outcome.startswith("RollBack True"), host.data()) == (True, f"saved by {V1}"), outcome
    copies = host.machine.path(f"/etc/kubeedge/targets/broker/backup/{V1}/copies").rglob("*")
    assert f"saved by {V1}".encode() in [copy.read_bytes() for copy in copies if copy.is_file()]


@exhaustive
def test_starts_that_cancel_the_stop_do_not_shorten_the_wait(host):
    host.serve(release(V1, saves_for=8), "TimeoutStopSec=infinity")
    host.begin_job(V2, release(V2))
    wait_until(lambda: host.edge.state("broker") == "deactivating", "the stop", 60, seen=host.explain)
    host.shell("for _ in 1 2 3; do systemctl start --no-block broker; sleep 1; done")
    outcome = host.outcome()
    assert (outcome.startswith("Upgrade True: broker was down"), host.data()) == (True, f"saved by {V1}"), outcome


@exhaustive
def test_wait_for_a_healthy_service_ends_at_the_timeout_of_the_job(host):
    host.serve(release(V1, saves_for=9999), "TimeoutStopSec=infinity")
    outcome = host.job(V2, release(V2), timeout_seconds=8)
    assert outcome.startswith("Upgrade True: killed before it had stopped: broker after 8 s (the job's timeoutSeconds)")


@exhaustive
def test_failed_release_is_not_waited_for_but_one_that_is_rolled_back_on_request_is(host):
    probe = {"name": "ready", "command": ["/bin/sh", "-c", f"! grep -q {V3} /opt/broker"]}
    host.serve(release(V1), "TimeoutStopSec=infinity", probes=[probe])
    assert host.job(V2, release(V2, saves_for=3)).startswith("Upgrade True")
    outcome = host.job(V3, release(V3, saves_for=9999))
    assert outcome.startswith("RollBack True"), outcome
    assert "killed before it had stopped: broker after 1 s (upgrader.stopTimeout)" in outcome
    host.machine.path(DATA).write_text("later rows")
    code, output = host.keadm("rollback", "edge", "--historical-version", V1, "--restore-data")
    assert (code, "killed" in output, host.data()) == (0, False, "rows"), output
    assert host.keadm("rollback", "edge", "--historical-version", V2, "--restore-data")[0] == 0
    assert host.data() == f"saved by {V2}"


@exhaustive
def test_kill_of_a_unit_that_stops_with_the_service_is_reported(host):
    host.serve(release(V1))
    properties = "-p PartOf=broker.service -p After=broker.service -p TimeoutStopSec=2"
    host.shell(f"systemd-run --quiet --unit=client {properties} sh -c 'trap \"\" TERM; sleep 9999'")
    outcome = host.job(V2, release(V2))
    assert outcome.startswith("Upgrade True: killed before it had stopped: client after 2s (TimeoutStopSec);"), outcome


# ---- Restarts during the soak ----------------------------------------------------------------------------------------


def restart_in_soak(host, times, command="systemctl restart broker"):
    def soaks_begun():
        return 1 + host.machine.journal("-u", "beehive-tool@*").count("its verification begins again")

    host.wait_for(V2)
    wait_until(lambda: "phase verify started" in host.machine.journal("-u", "beehive-tool@*"), "the soak", 60)
    for number in range(1, times + 1):
        wait_until(lambda number=number: soaks_begun() == number, "the next soak", 60, seen=host.explain)
        host.shell(f"sleep 1; {command}")


@exhaustive
@pytest.mark.parametrize(
    ("times", "expected"), [(2, "Upgrade True"), (3, "RollBack True: broker was told to restart 3 times")]
)
def test_restart_begins_the_soak_again_at_most_twice(host, times, expected):
    host.serve(release(V1), soak="5s")
    host.begin_job(V2, release(V2, saves_for=0.5))
    restart_in_soak(host, times)
    outcome = host.outcome()
    assert outcome.startswith(expected), outcome


@exhaustive
def test_crash_that_a_watchdog_answers_with_a_restart_is_still_a_crash(host):
    host.serve(release(V1), soak="5s")
    host.begin_job(V2, release(V2))
    pause = "systemctl kill --signal={} 'beehive-tool@*'".format
    crash = "systemctl kill --signal=KILL broker; sleep 0.5; systemctl restart broker"
    restart_in_soak(host, 1, f"{pause('STOP')}; {crash}; {pause('CONT')}")
    outcome = host.outcome()
    assert outcome.startswith("RollBack True"), outcome


# ---- The order of the boot -------------------------------------------------------------------------------------------


def assert_boots_without_a_cycle(host, version):
    host.boot_again()
    host.wait_for(version)
    assert "ordering cycle" not in host.machine.journal("-b", "_PID=1")


@exhaustive
def test_service_that_starts_before_sysinit_comes_up_at_later_boots(host):
    host.serve(release(V1), unit=EARLY, wanted_by="sysinit.target")
    put(host.machine.path(DROP_IN), "[Unit]\nBefore=broker.service\n")  # As earlier releases left it.
    host.shell("systemctl daemon-reload")
    assert host.job(V2, release(V2)).startswith("Upgrade True")
    assert not host.machine.path(DROP_IN).exists()
    assert_boots_without_a_cycle(host, V2)


@exhaustive
def test_mount_that_needs_the_service_is_not_waited_for(host):
    mount = "[Unit]\nDefaultDependencies=no\nAfter=broker.service\n[Mount]\nWhat=/srv\nWhere=/var/lib/broker/share\n"
    mount += "Options=bind\n[Install]\nWantedBy=multi-user.target\n"
    put(host.machine.path("/etc/systemd/system/var-lib-broker-share.mount"), mount)
    host.serve(release(V1), database="/var/lib/broker/share/none.db")
    host.shell("systemctl enable --quiet --now var-lib-broker-share.mount")
    outcome = host.job(V2, release(V2))
    assert outcome.startswith("Upgrade True"), outcome
    text = host.machine.path(DROP_IN).read_text()
    assert ("Before=broker.service" in text, "share.mount" in text) == (True, False)
    assert_boots_without_a_cycle(host, V2)


@exhaustive
def test_drop_in_is_removed_if_the_new_release_makes_its_unit_start_early(host):
    edit = f"printf '[Unit]\\n{EARLY}\\n' > /etc/systemd/system/broker.service.d/early.conf; systemctl daemon-reload"
    host.serve(release(V1), hooks={"afterInstall": [{"run": ["/bin/sh", "-c", f"test -e {DROP_IN} && {edit}"]}]})
    host.machine.path("/etc/systemd/system/broker.service.d").mkdir()
    assert host.job(V2, release(V2)).startswith("Upgrade True")
    assert host.machine.path("/etc/systemd/system/broker.service.d/early.conf").exists()
    assert_boots_without_a_cycle(host, V2)


@exhaustive
def test_recovery_removes_a_drop_in_that_an_edit_has_turned_into_a_cycle(host):
    host.serve(release(V1))
    assert host.job(V2, release(V2)).startswith("Upgrade True")
    put(host.machine.path("/etc/systemd/system/broker.service.d/early.conf"), f"[Unit]\n{EARLY}\n")
    host.shell("systemctl daemon-reload; systemctl stop broker; rm -r /run/beehive /run/running")
    host.shell("systemctl start beehive-recover")
    host.wait_for(V2)
    assert_boots_without_a_cycle(host, V2)


# ---- Uninstalling ----------------------------------------------------------------------------------------------------


@exhaustive
def test_uninstall_waits_for_the_recovery_of_an_upgrade(host):
    def uninstall():
        done = host.machine.try_run("beehive", "edge", "uninstall")
        return done.returncode, done.stderr

    def assert_refused(text):
        code, output = uninstall()
        assert (code, text in output) == (3, True), output

    slow = "[Service]\nExecStartPre=/bin/sh -c 'until test -e /run/go; do sleep 0.1; done'\n"
    put(host.machine.path("/etc/systemd/system/beehive-recover.service.d/slow.conf"), slow)
    host.serve(release(V1, saves_for=9999), "TimeoutStopSec=infinity")
    host.offer(V2, release(V2))
    host.shell(f"systemd-run --quiet --unit=manual beehive keadm upgrade edge --force --toVersion {V2}")
    wait_until(lambda: host.edge.state("broker") == "deactivating", "the stop", 60, seen=host.explain)
    assert_refused("is upgrading this host")
    host.shell("systemctl stop manual 'beehive-tool@*'; systemctl kill --signal=KILL broker; rm /run/running")
    assert_refused("An upgrade is unfinished")
    host.shell("systemctl start --no-block beehive-recover")
    assert_refused("beehive-recover.service is recovering an upgrade of this host")
    host.shell("touch /run/go")
    host.wait_for(V1)
    wait_until(lambda: uninstall()[0] == 0, "the removal", 60, seen=host.explain)
    assert host.edge.state("broker") == "active"
    host.machine.kill_main("broker.service")  # It would delay the shutdown.

"""With real processes: a healthy version may finish saving, and only a failed release's workers are killed."""

import contextlib
import os
import signal
import subprocess

import pytest
from msgspec.structs import replace

from modules.clients.linux import procfs
from modules.upgrader.attempt.record import all_records
from modules.upgrader.attempt.remarks import ON_PROCESSES
from modules.upgrader.host.host import Host
from modules.upgrader.keadm.attempts import run_attempt
from modules.upgrader.versions import planning
from tests.support.fakes.edge_host import NEW, OLD, SCRIPT, program
from tests.support.fakes.peers import alone
from tests.support.tools.waiting import wait_until
from tests.support.upgrader.driver import done, upgrader
from tests.support.upgrader.messages import find_warnings

OWN = replace(SCRIPT, service="broker", executable="/opt/broker")
IDLES = "while :; do sleep 0.05; done"
CRASH = 'echo 8 > "$database"; sleep 0.2; exit 1'


def worker(name, command):
    """Return shell code that starts a worker in a session of its own, which the stop does not reach."""
    return f'[ -e "$state/{name}" ] || {{ setsid sh -c "{command}" & echo $! > "$state/{name}"; }}'


def slow_stop(seconds):
    return f'trap \'sleep {seconds}; echo saved > "$database"; exit\' TERM; touch "$state/up"; {IDLES}'


@pytest.fixture
def make(edge):
    hosts = []

    def make_host(old=":", target=OWN):
        host = edge(target=target)
        hosts.append(host)
        host.host.services.stop(host.host.service)
        host.install(program(OLD, manner=old))
        host.start()
        host.host = Host(replace(host.config, stop_timeout=0.3))
        return host

    yield make_host
    for host in hosts:
        for process in host.host.services.processes(host.host.service):
            with contextlib.suppress(ProcessLookupError):
                os.kill(process.pid, signal.SIGKILL)


def upgrade(host, manner=":", **plan):
    """Upgrade to a release that runs this shell code, and return the result and the remarks."""
    staged = host.layout.artefact(NEW)
    staged.parent.mkdir(parents=True)
    staged.write_bytes(program(NEW, manner=manner))
    staged.chmod(0o755)
    planned = planning.manual_upgrade(host.host, "0a", OLD, NEW, host.host.program.digest_of(staged))
    return run(host, replace(planned, **plan))


def run(host, plan):
    result = run_attempt(host.host, plan)
    remarks = list(map(str, list(all_records(host.layout).values())[-1].remarks_with(*ON_PROCESSES)))
    assert find_warnings("; ".join(remarks)) == remarks, "the cloud shows each of them, also after a success"
    return result, remarks


def pid_of(host, name):
    path = host.layout.database.with_name(name)
    wait_until(lambda: path.exists() and path.read_text(), "the worker")
    return int(path.read_text())


def test_healthy_version_may_take_longer_than_the_stop_timeout(make):
    host = make(slow_stop(0.8))
    wait_until(host.layout.database.with_name("up").exists, "its signal handler")
    result, remarks = upgrade(host)
    assert (result.step, remarks, host.layout.database.read_text()) == ("Upgrade", [], "saved\n")


def test_healthy_version_is_killed_at_the_timeout_of_the_job(make):
    host = make(slow_stop(60))
    wait_until(host.layout.database.with_name("up").exists, "its signal handler")
    result, remarks = upgrade(host, timeout=0.6)
    assert result.step == "Upgrade"
    assert remarks == ["killed before it had stopped: broker after 0.6 s (the job's timeoutSeconds)"]


def test_failed_release_is_killed_at_the_stop_timeout(make):
    host = make()
    result, remarks = upgrade(host, slow_stop(60))
    assert (result.step, remarks) == ("Upgrade", [])
    host.install(program(NEW, note="edited"))  # A script that has changed since its start does not count as healthy.
    result, remarks = run(host, planning.rollback(host.host, "0b", NEW, OLD))
    assert (result.ok, remarks) == (True, ["killed before it had stopped: broker after 0.3 s (upgrader.stopTimeout)"])


@pytest.mark.parametrize(
    "command",
    [
        "while :; do echo late > $database; sleep 0.05; done",
        f"exec 3>> $database; exec sh -c '{IDLES}'",
    ],
    ids=["opens it for each write", "holds it open"],
)
def test_worker_of_a_failed_release_is_killed_before_the_restore(make, command):
    host = make()
    result, remarks = upgrade(host, f"{worker('worker', command)}; {CRASH}")
    assert (result.code, procfs.read_process(pid_of(host, "worker"))) == ("RolledBack", None)
    assert remarks[0].startswith(f"killed workers of the failed release: sh (pid {pid_of(host, 'worker')})")
    assert host.layout.database.read_text() == "7"


def test_worker_that_uses_nothing_of_the_target_lives_on(make):
    host = make()
    result, remarks = upgrade(host, f"{worker('worker', 'exec sleep 60')}; {CRASH}")
    assert (result.code, remarks) == (
        "RolledBack",
        [f"still running from before the stop: sleep (pid {pid_of(host, 'worker')})"],
    )


def test_process_in_the_unit_of_a_preset_is_only_named(make):
    host = make(target=SCRIPT)
    result, remarks = upgrade(host, f"{worker('container', 'exec sleep 60 3>> $database')}; {CRASH}")
    pid = pid_of(host, "container")
    assert (result.code, remarks) == ("RolledBack", [f"could use the data during the restore: sleep (pid {pid})"])
    assert procfs.read_process(pid)


def test_worker_of_the_old_version_and_other_holders_are_only_named(make):
    host = make(worker("worker", "exec sleep 60 3>> $database"))
    pid = pid_of(host, "worker")
    with (
        host.layout.database.open() as data,
        subprocess.Popen(["cat", "-"], stdin=subprocess.PIPE, stderr=data) as reader,
    ):
        result, remarks = upgrade(host, CRASH)
        assert reader.poll() is None
    assert result.code == "RolledBack"
    assert remarks == [
        f"could use the data during the restore: sleep (pid {pid}), cat (pid {reader.pid})",
    ]


def test_success_only_reports_what_is_left(make):
    host = make(worker("old", "exec sleep 60 3>> $database"))
    pid = pid_of(host, "old")
    result, remarks = upgrade(host, worker("new", "exec sleep 60"))
    assert (result.step, remarks) == ("Upgrade", [f"still running from before the stop: sleep (pid {pid})"])


@pytest.mark.parametrize(
    ("control_group", "top", "unit"),
    [
        ("/system.slice/broker.service", "", "broker.service"),
        ("/system.slice/system-broker.slice/broker@a.service/workers", "", "broker@a.service"),
        ("/user.slice/user-0.slice/user@0.service/app.slice/broker.service", "", "user@0.service"),
        ("/system.slice/docker-1f.scope/system.slice/broker.service", "", "docker-1f.scope"),
        ("/host.scope/system.slice/broker.service", "/host.scope", "broker.service"),
        ("/host.scope2/system.slice/broker.service", "/host.scope", None),
        ("", "", None),
    ],
)
def test_only_a_unit_of_the_hosts_own_systemd_counts(control_group, top, unit):
    assert procfs.unit_of(control_group, top) == unit


async def test_message_of_the_job_has_each_remark_whole_after_a_long_cause(make):
    host = make(target=SCRIPT)
    holder = worker("container", "exec sleep 60 3>> $database")
    host.offer(program(NEW, manner=f"{holder}; echo {'very ' * 60}long >&2; {CRASH}"))
    async with alone(upgrader(host)) as peers:
        for step in ("Check", "BackUp", "Upgrade"):
            ended = await done(peers, step)
    remark = f"could use the data during the restore: sleep (pid {pid_of(host, 'container')})"
    assert (ended.code, find_warnings(ended.reason), ended.log[-1]) == ("RolledBack", [remark], remark)

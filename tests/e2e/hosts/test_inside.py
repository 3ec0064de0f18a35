"""Tests that need a booted host or the agent's restricted capabilities."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests import TOP
from tests.support.hosts.edge import PYTHON
from tests.support.hosts.forge import HostFactory
from tests.support.servers.standins import standin

_PASSED = re.compile(r"(\d+) passed")


def test_systemd_passes_the_service_manager_contract(forge: HostFactory) -> None:
    host = forge.edge(standin("v1.23.0"))
    host.machine.boot()
    try:
        options = (
            "-q",
            "-p",
            "no:cacheprovider",
            "--noconftest",  # Its plug-ins need the whole source tree.
            "--import-mode=importlib",
            "--rootdir=/opt/beehive",
            "-o",
            "addopts=",
        )
        done = host.machine.try_run(
            *(
                "env",
                "--chdir=/opt/beehive",
                PYTHON,
                "-m",
                "pytest",
                *options,
                "tests/support/hosts/inside/contract_systemd.py",
            ),
            timeout=180,
        )
        passed = _PASSED.search(done.stdout)
        assert done.returncode == 0, done.stdout[-6000:] + done.stderr[-2000:]
        assert passed
        assert int(passed[1]) >= 12, "the whole contract ran"
    finally:
        host.machine.remove()


def test_packaged_units_pass_systemd_analyze(forge: HostFactory) -> None:
    host = forge.edge(standin("v1.23.0"))
    host.machine.boot()
    try:
        names = ("beehive-edge", "beehive-recover", "beehive-recover-again")
        units = [f"/etc/systemd/system/{name}.service" for name in names]
        done = host.machine.try_run("systemd-analyze", "verify", "--man=no", *units, "beehive-tool@6b1f2c34-0.service")
        assert (done.returncode, done.stderr) == (0, "")
        security = host.machine.try_run("systemd-analyze", "security", "--threshold=25", "beehive-edge.service")
        assert security.returncode == 0, "the agent is exposed more than 2.5: " + security.stdout[-500:]
    finally:
        host.machine.remove()


_ASK = """
import sys
import time
from pathlib import Path
from threading import Thread
from beehive.errors import RejectedError
from modules.upgrader.host.program.version_probe import version_of

def ask():
    try:
        print(version_of(Path(sys.argv[1]), 0.5))
    except RejectedError as problem:
        print(problem)

thread = Thread(target=ask)
thread.start()
thread.join()
print(next(line for line in open("/proc/self/status") if line.startswith("CapEff")).split()[1])

def lives(process):
    try:
        text = process.read_text()
    except OSError:
        return False
    return "\\nUid:\\t65527\\t" in text and "\\nState:\\tZ" not in text

deadline = time.monotonic() + 10
while (left := [one for one in Path("/proc").glob("[0-9]*/status") if lives(one)]) and time.monotonic() < deadline:
    time.sleep(0.05)
print(len(left))
"""
_OF_THE_UNIT = re.compile(r"^CapabilityBoundingSet=(.*)$", re.MULTILINE)


@pytest.mark.parametrize(
    ("text", "answer"),
    [
        ("echo v1.23.0", "v1.23.0"),
        ("sleep 27.1828 & sleep 27.1828", "edgecore --version timed out after 0.5 s"),
        ("while :; do kill -9 -1 2> /dev/null; done", "edgecore --version timed out after 0.5 s"),
    ],
    ids=["answers", "hangs", "kills all that it can"],
)
def test_version_probe_is_killed_with_only_the_agents_capabilities(text: str, answer: str, tmp_path: Path) -> None:
    """The agent lacks CAP_KILL, and the probed program runs as another user."""
    unit = TOP / "configs/systemd/beehive-edge.service"
    (rights,) = _OF_THE_UNIT.findall(unit.read_text())
    kept = ",".join(f"+{one.removeprefix('CAP_').lower()}" for one in rights.split())
    program = tmp_path / "edgecore"
    program.write_text(f"#!/bin/sh\n{text}\n")
    program.chmod(0o755)
    # Use a PID namespace, because one program tries to kill all its user's processes and other tests run here.
    alone = ("unshare", "--pid", "--fork", "--kill-child", "--mount-proc")
    done = subprocess.run(
        (*alone, "setpriv", f"--bounding-set=-all,{kept}", "--no-new-privs", sys.executable, "-c", _ASK, program),
        capture_output=True, text=True, timeout=60, check=True,
    )  # fmt: skip
    first_line, powers, left = done.stdout.splitlines()
    assert first_line == answer, done.stderr
    assert int(powers, 16) & 1 << 5 == 0, "it had CAP_KILL all the same"
    assert int(powers, 16) & 1 << 1 != 0, "and lost its own rights"
    assert left == "0", "something of it is left"


@pytest.mark.exhaustive
def test_packages_of_the_tests_are_listed_and_their_services_stay_off(edge):
    machine = edge(standin("v1.23.0")).machine
    done = machine.try_run(
        PYTHON, "-c", "from tests.support.runner.system import install; install(['cron'])", timeout=300
    )
    assert done.returncode == 0, done.stderr
    assert re.search("installing cron\nwith their dependencies: .*cron-daemon-common", done.stderr)
    off = {"ActiveState": "inactive", "UnitFileState": "disabled"}
    assert machine.show("cron.service", *off) == off
    machine.run("apt-get", "install", "--reinstall", "--yes", "cron", timeout=300)
    assert machine.show("cron.service", *off) == off

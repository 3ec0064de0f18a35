"""No fleet is stranded: today's cloud upgrades the agent of each release that knows targets, on a real API server.

The program of the target `beehive` is a script that becomes the agent. The release's own keadm replaces it, and asks
the new agent for its version and its link.
"""

import contextlib
import json
import os
import shlex
import signal
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from beehive.api.objects.nodeupgradejob import DEFAULT_IMAGE
from beehive_demo.children import COMMAND as TODAY
from tests import VERSION
from tests.compat.released import LATER, PREVIOUS, RELEASES, Released
from tests.support.fleets.mixed_versions import MixedFleet
from tests.support.servers.images import installation_package
from tests.support.tools.waiting import wait_until

pytestmark = pytest.mark.timeout(300)
NEW = f"v{VERSION}"
SUCCESSFUL = [("Successful", "")]
with_each_release = pytest.mark.parametrize(
    "released",
    [pytest.param(release, marks=() if release == PREVIOUS else pytest.mark.exhaustive) for release in LATER],
    indirect=True,
    ids=str,
)


@pytest.fixture
def released(request, tmp_path_factory):
    return Released(request.param, tmp_path_factory.mktemp("released"))


@pytest.fixture
def fleet(own_apiserver, tmp_path_factory):
    fleet = MixedFleet(own_apiserver, tmp_path_factory.mktemp("f"), TODAY)  # A socket's path must be short.
    # The released keadm starts the new agent, which must not inherit its source.
    today = ("env", "-C", "/", "-u", "PYTHONPATH", sys.executable)
    fleet.images.add(NEW, installation_package(agent_program(NEW, today)))
    fleet.start_cloud(TODAY)
    yield fleet
    fleet.end()


@pytest.fixture
def old(released):
    """The version that the release reports."""
    return "v" + tomllib.loads((released.directory / "pyproject.toml").read_text())["project"]["version"]


@pytest.fixture
def host(fleet, released, old):
    target = {
        "name": "beehive",
        "format": "any",
        "database": "",
        "start": ["{executable}", "{root}"],
        "control": "/var/lib/beehive/control.sock",
    }
    host = fleet.join("a", released.beehive, agent_program(old, released.python), target=target, soak="4s")
    host.start_program()
    wait_until(lambda: agent_on_node(fleet) == old, "The released agent's inventory", 90)
    return host


def agent_program(version, python):
    """Return a script for both the shell and Python. The host finds it in the agent's command line, under one PID."""
    return f"""#!/bin/sh
''':'
if [ "$1" = --version ]; then echo {version.removeprefix("v")}; exit 0; fi
echo "{version} $$" >> "$1/var/lib/kubeedge/starts.log"
exec {shlex.join(python)} "$0" --mode edge --config "$1/edge.yaml"
'''
import runpy
runpy.run_module("beehive_cli", run_name="__main__", alter_sys=True)
""".encode()


def agent_on_node(fleet):
    annotations = fleet.server.request("GET", "/api/v1/nodes/a").json()["metadata"].get("annotations", {})
    return json.loads(annotations.get("beehive/inventory", "{}")).get("agentVersion")


def command_line(pid):
    """Return a process's arguments, or nothing if it has ended."""
    with contextlib.suppress(OSError):
        return Path(f"/proc/{pid}/cmdline").read_bytes()
    return b""


def only_keadm(host):
    """Return keadm's process ID, unless it has just forked a child that still shows the same arguments."""
    found = [pid for pid in host.processes() if b"--request" in command_line(pid)]
    return found[0] if len(found) == 1 else None


@with_each_release
def test_job_upgrades_the_released_agent(fleet, host, old):
    fleet.apply_job("self", NEW, target="beehive")

    assert fleet.outcome("self") == SUCCESSFUL
    assert host.starts() == [old, NEW]
    wait_until(lambda: agent_on_node(fleet) == NEW, "Today's agent's inventory", 60)
    assert not list(host.directory.rglob("*.bad"))


@with_each_release
def test_released_agent_takes_over_after_a_failed_self_upgrade(fleet, host, old, released):
    fleet.apply_job("self", NEW, target="beehive")
    wait_until(lambda: host.starts() == [old, NEW], "The start of today's agent", 90)
    journal = host.directory / "var/lib/beehive/journal/taskmanager/attempt.json"
    by_released = journal.read_bytes()

    # keadm is paused so that the current agent has time to write the journal, even on a busy machine.
    keadm = wait_until(lambda: only_keadm(host), "The keadm process", 60)
    os.kill(keadm, signal.SIGSTOP)
    wait_until(lambda: journal.read_bytes() != by_released, "A write of today's agent to the journal", 60)
    os.kill(int((host.directory / "var/lib/kubeedge/starts.log").read_text().split()[-1]), signal.SIGKILL)
    assert json.loads(released.run("tests.compat.formats", host.directory))["problems"] == []
    os.kill(keadm, signal.SIGCONT)

    assert fleet.outcome("self") == [("Failure", "RolledBack")]
    wait_until(lambda: json.loads(journal.read_bytes()).get("finished"), "The released agent's final report", 60)
    assert host.starts() == [old, NEW, old]
    (finished,) = json.loads(journal.read_bytes())["finished"]
    assert [one["action"] for one in finished["report"]["results"]] == ["Check", "BackUp", "Upgrade", "RollBack"]
    assert not list(host.directory.rglob("*.bad"))


def name_repository_as_the_chart_does(fleet):
    request = {"config": {"upgrader": {"targets": {"beehive": {"allow": [DEFAULT_IMAGE]}}}}}
    labels = {"app": "agent"}
    template = {
        "metadata": {"labels": labels, "annotations": {"beehive/request": json.dumps(request)}},
        "spec": {"containers": [{"name": "installer", "image": "beehive-agent"}]},
    }
    head = {
        "apiVersion": "apps/v1",
        "kind": "DaemonSet",
        "metadata": {"name": "beehive-agent", "namespace": "kubeedge"},
    }
    fleet.server.apply({**head, "spec": {"selector": {"matchLabels": labels}, "template": template}})


def commands_in_status(fleet):
    command = (*TODAY, "status", "--kubeconfig", str(fleet.server.kubeconfig))
    output = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False).stdout
    assert "Nodes: 1" in output
    return [shlex.split(line) for line in output.splitlines() if line.strip().startswith("beehive job create")]


@pytest.mark.parametrize("released", [RELEASES[-2]], indirect=True, ids=str)
def test_old_agent_is_skipped_until_the_command_from_status_has_upgraded_it(fleet, host, old):
    name_repository_as_the_chart_does(fleet)
    fleet.apply_job("other", "v99.0.0")
    assert fleet.outcome("other") == [("Skipped", "AgentTooOld")]

    ((_, *arguments),) = commands_in_status(fleet)
    fleet.operate(TODAY, *arguments, "--yes")

    assert fleet.outcome("agents") == SUCCESSFUL
    assert host.starts() == [old, NEW]
    wait_until(lambda: agent_on_node(fleet) == NEW, "Today's agent's inventory", 60)
    assert commands_in_status(fleet) == []
    fleet.apply_job("again", "v99.0.0")
    assert fleet.outcome("again") == [("Failure", "CheckFailed")], "the host has been asked, and finds no such image"

"""Processes of each release together with those of the current source, on a real API server."""

import contextlib
import json
import os
import shlex
import signal
from pathlib import Path

import pytest

from beehive_demo.children import COMMAND as TODAY
from tests.compat.released import FIRST, LATER, RELEASES, Released
from tests.support.fakes.edge_host import NEW, OLD
from tests.support.fleets.mixed_versions import MixedFleet, run
from tests.support.servers.images import installation_package
from tests.support.servers.nats import nats_cluster
from tests.support.tools.waiting import wait_until

pytestmark = pytest.mark.timeout(300)
SUCCESSFUL, ROLLED_BACK = ("Successful", ""), ("Failure", "RolledBack")


def with_releases(*releases):
    """Run a test with each of these releases. Only the newest is part of `make test-system`."""
    cases = [pytest.param(one, marks=() if one == releases[-1] else pytest.mark.exhaustive) for one in releases]
    return pytest.mark.parametrize("released", cases, indirect=True, ids=str)


@pytest.fixture
def released(request, tmp_path_factory):
    return Released(request.param, tmp_path_factory.mktemp("released"))


@pytest.fixture
def fleet(own_apiserver, released, tmp_path):
    made = MixedFleet(own_apiserver, tmp_path, released.beehive)
    yield made
    made.end()


@with_releases(*RELEASES)
def test_both_agents_work_with_both_clouds_and_read_each_others_files(fleet, released):
    fleet.offer(NEW)
    fleet.offer("v1.24.0", manner="exit 1")
    fleet.offer("v1.25.0")
    fleet.start_cloud(released.beehive)
    old, new = fleet.add_host("old", released.beehive), fleet.add_host("new", TODAY)
    fleet.apply_job("released-cloud", NEW, concurrency=2)
    assert fleet.outcome("released-cloud") == [SUCCESSFUL] * 2

    fleet.update_crd(TODAY)
    fleet.start_cloud(TODAY)
    fleet.apply_job("todays-cloud", "v1.24.0", concurrency=2, failureTolerate="1")
    assert fleet.outcome("todays-cloud") == [ROLLED_BACK] * 2
    assert fleet.outcome("released-cloud") == [SUCCESSFUL] * 2
    # The first release's agent would ignore the target and upgrade EdgeCore.
    fleet.apply_job("agents", "v1.25.0", target="beehive", concurrency=2)
    code = "AgentTooOld" if released.release == FIRST else "NoSuchTarget"
    assert fleet.outcome("agents") == [("Skipped", code), ("Skipped", "NoSuchTarget")]
    assert (old.reported_version(), new.reported_version()) == (f"KubeEdge {NEW}",) * 2

    found = json.loads(released.run("tests.compat.formats", new.directory))
    assert found["problems"] == []
    assert {"journal", "identity", "keadm-request", "keadm-settings", "keadm-record", "backup-manifest"} <= {
        *found["read"]
    }
    fleet.start_agent(old, TODAY)
    fleet.start_agent(new, released.beehive)
    fleet.apply_job("exchanged", "v1.25.0", concurrency=2)
    assert fleet.outcome("exchanged") == [SUCCESSFUL] * 2
    for host, beehive in ((old, TODAY), (new, released.beehive)):
        assert host.starts() == [OLD, NEW, "v1.24.0", NEW, "v1.25.0"]
        assert not list(host.directory.rglob("*.bad"))
        back = ("rollback", "edge", "--historical-version", NEW, "--settings", host.directory / "edge.yaml")
        run(beehive, "keadm", *back)
        assert host.starts()[-1] == NEW

    if released.release == FIRST:
        assert_cannot_roll_back(fleet, new)
    else:
        fleet.apply_job("rollback", "v1.25.0", rollback={}, allowDowngrade=True, concurrency=2)
        assert fleet.outcome("rollback") == [SUCCESSFUL] * 2


def assert_cannot_roll_back(fleet, new):
    """The first release's agent can neither run a rollback job nor roll back on request."""
    fleet.apply_job("rollback", OLD, nodeNames=["new"], rollback={})
    assert fleet.outcome("rollback") == [("Failure", "RollbackUnsupported")]
    status = json.dumps({"status": {"nodeInfo": {"kubeletVersion": NEW}}})
    fleet.server.kubectl("patch", "node", "new", "--subresource=status", "-p", status)
    fleet.apply_job("unhealthy", "v1.25.0", nodeNames=["new"], verify={"node": "Required", "timeoutSeconds": 1})
    assert fleet.outcome("unhealthy") == [("Failure", "NodeUnhealthy")]
    assert new.starts()[-2:] == [NEW, "v1.25.0"]


@with_releases(*RELEASES)
@pytest.mark.exhaustive
def test_the_released_agent_joins_a_separate_hub_and_is_upgraded_after_the_controller_restarts(fleet, released):
    fleet.offer(NEW)
    fleet.update_crd(TODAY)
    with nats_cluster(fleet.directory / "nats", 1) as nats:
        fleet.separate_hub(nats)
        host = fleet.add_host("old", released.beehive)
        fleet.start_cloud(TODAY)
        fleet.apply_job("through-a-hub", NEW)
        assert fleet.outcome("through-a-hub") == [SUCCESSFUL]
        assert host.starts() == [OLD, NEW]


@with_releases(*LATER)
@pytest.mark.exhaustive
def test_a_rollout_continues_when_its_cloud_is_upgraded_and_rolled_back(fleet, released):
    def awaits(stage):
        return fleet.wait_for_rollout("north", lambda now: (now["phase"], now["stage"]) == ("AwaitingApproval", stage))

    fleet.offer(NEW)
    fleet.install_rollouts(released.beehive)
    fleet.start_cloud(released.beehive)
    hosts = [
        fleet.add_host(name, beehive) for name, beehive in zip("abc", (TODAY, *[released.beehive] * 2), strict=True)
    ]
    stages = [*({"name": name, "size": 1, "approval": "Manual"} for name in ("first", "second")), {"name": "rest"}]
    fleet.apply_rollout("north", NEW, stages)
    began = awaits("first")
    fleet.cloud.end()
    fleet.operate(released.beehive, "rollout", "approve", "north", "first")
    fleet.update_crd(TODAY)
    fleet.install_rollouts(TODAY)
    fleet.start_cloud(TODAY)
    awaits("second")
    fleet.start_cloud(released.beehive)
    fleet.operate(TODAY, "rollout", "approve", "north", "second")
    ended = fleet.wait_for_rollout("north", lambda now: now["phase"] == "Completed")
    assert (ended["revisionHash"], ended["updated"]) == (began["revisionHash"], 3)
    assert [host.starts() for host in hosts] == [[OLD, NEW]] * 3


def command_line(pid):
    """Return a process's arguments, or nothing if it has ended."""
    with contextlib.suppress(OSError):
        return Path(f"/proc/{pid}/cmdline").read_bytes()
    return b""


def only_keadm(host):
    """Return keadm's process ID, unless it has just forked a child that still shows the same arguments."""
    found = [pid for pid in host.processes() if b"--request" in command_line(pid)]
    return found[0] if len(found) == 1 else None


def agent_program(version, beehive):
    """Return an upgrade target that wraps the agent itself, and exits when the agent does."""
    return f"""#!/bin/sh
if [ "$1" = --version ]; then echo "KubeEdge {version}"; exit 0; fi
{shlex.join(beehive)} --mode edge --config "$1/edge.yaml" &
agent=$!
echo "{version} $agent" >> "$1/var/lib/kubeedge/starts.log"
trap 'kill $agent; wait $agent; exit 0' TERM
wait $agent
""".encode()


@with_releases(*RELEASES)
@pytest.mark.exhaustive
def test_the_released_agent_takes_over_after_a_rolled_back_self_upgrade(fleet, released):
    fleet.update_crd(TODAY)
    fleet.start_cloud(TODAY)
    # The released keadm starts the new agent, which must not inherit its source.
    today = ("env", "-C", "/", "-u", "PYTHONPATH", *TODAY)
    fleet.images.add(NEW, installation_package(agent_program(NEW, today)))
    target = {"format": "any", "database": "", "start": ["{executable}", "{root}"]}
    host = fleet.join("edge-1", released.beehive, agent_program(OLD, released.beehive), target=target, soak="4s")
    host.start_program()
    fleet.apply_job("self", NEW)

    wait_until(lambda: host.starts() == [OLD, NEW], "The start of today's agent", 90)
    journal = host.directory / "var/lib/beehive/journal/taskmanager/attempt.json"
    by_released = journal.read_bytes()
    # keadm is paused so that the current agent has time to write the journal, even on a busy machine.
    keadm = wait_until(lambda: only_keadm(host), "The keadm process", 60)
    os.kill(keadm, signal.SIGSTOP)
    wait_until(lambda: journal.read_bytes() != by_released, "A write of today's agent to the journal", 60)
    os.kill(int((host.directory / "var/lib/kubeedge/starts.log").read_text().split()[-1]), signal.SIGKILL)
    assert json.loads(released.run("tests.compat.formats", host.directory))["problems"] == []
    os.kill(keadm, signal.SIGCONT)

    assert fleet.outcome("self") == [ROLLED_BACK]
    wait_until(lambda: json.loads(journal.read_bytes()).get("finished"), "The released agent's final report", 60)
    assert host.starts() == [OLD, NEW, OLD]
    (finished,) = json.loads(journal.read_bytes())["finished"]
    assert [one["action"] for one in finished["report"]["results"]] == ["Check", "BackUp", "Upgrade", "RollBack"]
    assert not list(host.directory.rglob("*.bad"))

"""`--rehearse` with a real API server, clouds and agents, including those of the previous release."""

import json
import subprocess

import pytest

from beehive_cli.job.rehearsal import as_rehearsal
from beehive_demo.children import COMMAND as TODAY
from tests.compat.released import PREVIOUS, Released
from tests.support.fakes.edge_host import NEW, OLD
from tests.support.fleets.mixed_versions import MixedFleet
from tests.support.tools.waiting import wait_until

pytestmark = pytest.mark.timeout(300)
JOB = {"kind": "NodeUpgradeJob", "spec": {"version": NEW, "labelSelector": {}}}


@pytest.fixture
def released(tmp_path_factory):
    return Released(PREVIOUS, tmp_path_factory.mktemp("released"))


@pytest.fixture
def fleet(own_apiserver, released, tmp_path):
    made = MixedFleet(own_apiserver, tmp_path, released.beehive)
    made.offer(NEW)
    yield made
    made.end()


def plan(fleet, noun, *arguments):
    command = (*TODAY, noun, "plan", *arguments, "--rehearse", "--kubeconfig", str(fleet.server.kubeconfig))
    return subprocess.run(command, capture_output=True, text=True, timeout=200, check=False)


def list_jobs(fleet):
    return json.loads(fleet.server.kubectl("get", "nuj", "-o", "json"))["items"]


def test_rehearsal_names_the_obstacles_and_the_real_job_then_passes(fleet, released):
    fleet.update_crd(TODAY)
    fleet.install_rollouts(TODAY)
    fleet.start_cloud(TODAY)
    hosts = [fleet.add_host("good", TODAY), fleet.add_host("old", released.beehive)]
    hosts.append(fleet.add_host("strict", TODAY, limits={"diskPercent": 0.001}))
    everywhere = ("--version", NEW, "--selector", "node-role.kubernetes.io/edge")

    blocked = plan(fleet, "job", *everywhere, "--check", "disk", "-o", "json")
    passed = plan(fleet, "rollout", "north", *everywhere)

    assert (blocked.returncode, passed.returncode) == (1, 0), blocked.stderr + passed.stderr
    findings = json.loads(blocked.stdout)["rehearsal"]["findings"]
    by_verdict = {
        verdict: [node for each in findings if each["verdict"] == verdict for node in each["nodes"]]
        for verdict in ("Obstacle", "NotChecked")
    }
    assert "strict" in by_verdict["Obstacle"]
    assert by_verdict["NotChecked"] == ["old"]
    assert "no obstacle on any of 3 nodes, and 2 passed all checks" in passed.stdout
    assert [host.starts() for host in hosts] == [[OLD]] * 3
    wait_until(lambda: not list_jobs(fleet), "The rehearsals' deletion", 60)
    assert not json.loads(fleet.server.kubectl("get", "events", "--field-selector=source=beehive", "-o", "json"))[
        "items"
    ]
    fleet.apply_job("real", NEW, concurrency=3)
    assert fleet.outcome("real") == [("Successful", "")] * 3


def test_previous_crd_and_previous_cloud_never_act_on_a_rehearsal(fleet, released):
    fleet.start_cloud(released.beehive)
    host = fleet.add_host("edge-1", TODAY)
    manifest = as_rehearsal(JOB) | {"metadata": {"name": "rehearsal"}}

    def create():
        fleet.server.kubectl("create", "--validate=false", "-f", "-", stdin=json.dumps(manifest))

    with pytest.raises(AssertionError, match="nodeNames and labelSelector"):
        create()
    fleet.update_crd(TODAY)
    fleet.server.kubectl("delete", "validatingwebhookconfigurations,mutatingwebhookconfigurations", "--all")
    fleet.cloud.end()
    create()
    fleet.start_cloud(released.beehive)

    wait_until(lambda: fleet.status("rehearsal").get("reason") == "Invalid", "The previous cloud's refusal", 60)
    assert host.starts() == [OLD]

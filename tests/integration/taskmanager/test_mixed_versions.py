"""Processes of the previous release together with those of the current source, on a real API server."""

import json

import pytest

from beehive_demo.children import COMMAND as TODAY
from tests.compat.released import PREVIOUS, Released
from tests.support.fakes.edge_host import NEW, OLD
from tests.support.fleets.mixed_versions import MixedFleet, run
from tests.support.servers.nats import nats_cluster

pytestmark = pytest.mark.timeout(900)
SUCCESSFUL, ROLLED_BACK = ("Successful", ""), ("Failure", "RolledBack")


@pytest.fixture
def released(tmp_path_factory):
    return Released(PREVIOUS, tmp_path_factory.mktemp("released"))


@pytest.fixture
def fleet(own_apiserver, released, tmp_path):
    made = MixedFleet(own_apiserver, tmp_path, released.beehive)
    yield made
    made.end()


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
    fleet.apply_job("agents", "v1.25.0", target="beehive", concurrency=2)
    assert fleet.outcome("agents") == [("Skipped", "NoSuchTarget")] * 2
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

    fleet.apply_job("rollback", "v1.25.0", rollback={}, allowDowngrade=True, concurrency=2)
    assert fleet.outcome("rollback") == [SUCCESSFUL] * 2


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
    stages = [
        *({"name": name, "size": 1, "soakSeconds": 0, "approval": "Manual"} for name in ("first", "second")),
        {"name": "rest"},
    ]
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

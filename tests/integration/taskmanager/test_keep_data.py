"""Rollbacks that keep the data, on a real API server, also with a released cloud, CRD or agent."""

import json

import msgspec
import pytest

from beehive.api.objects.nodeupgradejob import NodeUpgradeJob
from beehive_cli.job.rollback import Selection, manifests_keeping_data
from beehive_demo.children import COMMAND as TODAY
from tests.compat.released import RELEASES, Released
from tests.support.fakes.edge_host import NEW, OLD
from tests.support.fleets.mixed_versions import MixedFleet
from tests.support.tools.waiting import wait_until

pytestmark = pytest.mark.timeout(400)
SUCCESSFUL = ("Successful", "")
DATA, CONFIG = "var/lib/kubeedge/schema", "etc/kubeedge/config/edgecore.yaml"
OUTDATED = "CustomResourceDefinition is not that of this Beehive release"
ONE_STAGE = [{"name": "all"}]


@pytest.fixture
def released(tmp_path_factory):
    return Released(RELEASES[4], tmp_path_factory.mktemp("released")).beehive


@pytest.fixture
def start_fleet(own_apiserver, tmp_path):
    fleets = []

    def start(crd, cloud):
        fleet = MixedFleet(own_apiserver, tmp_path, crd)
        fleets.append(fleet)
        fleet.install_rollouts(crd)
        fleet.offer(NEW)
        fleet.start_cloud(cloud)
        return fleet

    yield start
    for fleet in fleets:
        fleet.end()


def file_of(host, name):
    (path,) = (
        path for path in host.directory.rglob(name) if "backup" not in path.parts and "replaced" not in path.parts
    )
    return path


def serve_for_hours(*hosts):
    for host in hosts:
        file_of(host, DATA).write_text("today's")
        with file_of(host, CONFIG).open("a") as config:
            config.write("# of the new release\n")


def state(host):
    """Return the version that runs, the data, and whether the configuration is the backup's."""
    return host.starts()[-1], file_of(host, DATA).read_text(), "new release" not in file_of(host, CONFIG).read_text()


def test_job_keeps_the_data_and_leaves_a_released_agent_alone(start_fleet, released):
    fleet = start_fleet(TODAY, TODAY)
    current, older = fleet.add_host("current", TODAY), fleet.add_host("older", released)
    fleet.apply_job("up", NEW, concurrency=2, failureTolerate="1")
    assert fleet.outcome("up") == [SUCCESSFUL] * 2
    serve_for_hours(current, older)
    fleet.operate(TODAY, "job", "rollback", "up", "--keep-data", "--name", "back", "--yes")
    assert fleet.outcome("back") == [SUCCESSFUL, ("Failure", "RollbackUnsupported")]
    assert (state(current), state(older)) == ((OLD, "today's", True), (NEW, "today's", False))


@pytest.mark.exhaustive
@pytest.mark.parametrize("older_part", ["cloud", "crd"])
def test_released_cloud_or_crd_makes_the_job_a_downgrade(start_fleet, released, older_part):
    fleet = start_fleet(released if older_part == "crd" else TODAY, released)
    fleet.offer(OLD)
    host = fleet.add_host("edge", TODAY)
    fleet.apply_job("up", NEW)
    assert fleet.outcome("up") == [SUCCESSFUL]
    serve_for_hours(host)
    command = ("job", "rollback", "up", "--keep-data", "--name", "back", "--yes")
    if older_part == "cloud":
        fleet.operate(TODAY, *command)
    else:
        with pytest.raises(AssertionError, match=r'unknown field "spec\.rollbackKeepingData"'):
            fleet.operate(TODAY, *command)
        source = msgspec.json.decode(fleet.server.kubectl("get", "nuj", "up", "-o", "json"), type=NodeUpgradeJob)
        (manifest,) = manifests_keeping_data(source, Selection({"edge": OLD}, {}), "back", {})
        fleet.cloud.end()
        fleet.server.kubectl("create", "--validate=false", "-f", "-", stdin=json.dumps(manifest))
        fleet.update_crd(TODAY)
        fleet.start_cloud(TODAY)
    assert fleet.outcome("back") == [SUCCESSFUL]
    assert state(host) == (OLD, "today's", False)


@pytest.mark.exhaustive
def test_job_waits_while_its_crd_is_outdated(start_fleet, released):
    fleet = start_fleet(released, released)
    host = fleet.add_host("edge", TODAY)
    fleet.cloud.end()
    fleet.apply_job("up", NEW)
    fleet.start_cloud(TODAY)
    wait_until(lambda: OUTDATED in fleet.cloud.log.read_text(), "The request for the current CRD", 90)
    assert host.starts()[-1] == OLD
    fleet.update_crd(TODAY)
    assert fleet.outcome("up") == [SUCCESSFUL]


@pytest.mark.exhaustive
def test_undo_waits_for_a_cloud_that_understands_it(start_fleet, released):
    fleet = start_fleet(TODAY, released)
    host = fleet.add_host("edge", TODAY)
    fleet.apply_rollout("north", NEW, ONE_STAGE)
    fleet.wait_for_rollout("north", lambda status: status["phase"] == "Completed")
    serve_for_hours(host)
    fleet.operate(TODAY, "rollout", "undo", "north", "--keep-data", "--yes")
    fleet.server.kubectl("patch", "noderollout", "north", "--type=merge", "-p", '{"spec": {"historyLimit": 9}}')
    status = fleet.wait_for_rollout("north", lambda status: status["observedGeneration"] == 2)
    assert (status["phase"], state(host)) == ("Completed", (NEW, "today's", False))

    fleet.start_cloud(TODAY)
    status = fleet.wait_for_rollout("north", lambda status: status["phase"] == "RolledBack")
    assert (status["failure"].get("rollBack", False), state(host)) == (False, (OLD, "today's", True))

    fleet.start_cloud(released)
    fleet.server.kubectl("patch", "noderollout", "north", "--type=merge", "-p", '{"spec": {"historyLimit": 8}}')
    status = fleet.wait_for_rollout("north", lambda status: status["observedGeneration"] == 3)
    assert (status["phase"], state(host)) == ("Failed", (OLD, "today's", True))

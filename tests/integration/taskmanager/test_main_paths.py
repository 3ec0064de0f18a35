"""What an operator does most, with a real API server, clouds and agents. It needs no registry, compiler or root."""

import json

import pytest

from beehive_demo.children import COMMAND
from beehive_demo.cloud import Cloud
from beehive_demo.hosts import SETTINGS, program
from tests import TOP
from tests.support.fleets.mixed_versions import MixedFleet
from tests.support.fleets.real_agents import NEW, OLD, assert_runs
from tests.support.servers.images import installation_package
from tests.support.tools.waiting import wait_until

pytestmark = pytest.mark.timeout(600)
BROKEN = "v1.24.0"
SUCCESSFUL = ("Successful", "")


@pytest.fixture
def fleet(own_apiserver, tmp_path):
    made = MixedFleet(own_apiserver, tmp_path, COMMAND)
    own_apiserver.kubectl("apply", "--server-side", "--force-conflicts", "-f", str(TOP / "configs/crd"))
    own_apiserver.kubectl("wait", "--for=condition=Established", "crd", "--all")
    for version, newest_schema in ((NEW, 7), (BROKEN, 0)):
        made.images.add(version, installation_package(program(version, newest_schema)))
    yield made
    made.end()


def configure(file, section, **values):
    settings = json.loads(file.read_text())
    file.write_text(json.dumps({**settings, section: settings.get(section, {}) | values}))


def add_host(fleet, name, *standbys):
    host = fleet.join(name, COMMAND, program(OLD, 7))
    servers = [f"127.0.0.1:{cloud.websocket_port}" for cloud in (fleet.cloud, *standbys)]
    configure(host.directory / "edge.yaml", "edgehub", servers=servers)
    host.start_program()
    fleet.start_agent(host, COMMAND)
    return host


def test_upgrade_and_configuration_update_with_both_kinds_of_rollback(fleet):
    def run_job(name, *command):
        fleet.operate(COMMAND, "job", *command, "--yes")
        fleet.operate(COMMAND, "job", "watch", name)

    fleet.start_cloud(COMMAND)
    host = add_host(fleet, "edge-1")
    fleet.apply_job("bad", BROKEN)
    assert fleet.outcome("bad") == [("Failure", "RolledBack")]
    assert_runs(host, OLD, [OLD, BROKEN, OLD])
    fleet.apply_job("good", NEW)
    assert fleet.outcome("good") == [SUCCESSFUL]
    run_job("undo", "rollback", "good", "--name", "undo")
    assert_runs(host, OLD, [OLD, BROKEN, OLD, NEW, OLD])
    run_job("slower", "create", "slower", "--set", "modules.edgeHub.heartbeat=30", "--nodes", "edge-1")
    assert host.configuration() == SETTINGS.replace("15", "30")
    assert_runs(host, OLD, [OLD, BROKEN, OLD, NEW, OLD, OLD])


def test_rollout_waits_for_its_approval_and_continues_under_another_leader(fleet, tmp_path):
    lease = {"duration": "8s", "renewDeadline": "6s", "retryPeriod": "500ms"}
    configure(fleet.cloud.config, "informer", leaderElection=True, lease=lease)
    standby = Cloud(tmp_path / "standby", json.loads(fleet.cloud.config.read_text())["informer"])
    fleet.start_cloud(COMMAND)
    wait_until(lambda: "accepting nodes" in fleet.cloud.log.read_text(), "The first cloud's leadership", 60)
    standby.start()
    try:
        hosts = [add_host(fleet, name, standby) for name in ("edge-1", "edge-2")]
        stages = [{"name": "canary", "size": 1, "soakSeconds": 0, "approval": "Manual"}, {"name": "rest"}]
        fleet.apply_rollout("north", NEW, stages, onOffline="Wait")
        fleet.wait_for_rollout("north", lambda status: status["phase"] == "AwaitingApproval")
        assert sorted(host.starts() for host in hosts) == [[OLD], [OLD, NEW]]
        fleet.cloud.process.kill()
        fleet.cloud = standby
        fleet.operate(COMMAND, "rollout", "approve", "north", "canary")
        fleet.wait_for_rollout("north", lambda status: status["phase"] == "Completed")
    finally:
        standby.end()
    for host in hosts:
        assert_runs(host, NEW, [OLD, NEW])


@pytest.mark.every_etcd
def test_server_waits_while_etcd_needs_it_for_its_quorum(fleet, etcd_cluster):
    client, members = etcd_cluster.client, etcd_cluster.members
    files = {"caFile": str(client.ca), "certFile": str(client.certificate), "keyFile": str(client.key)}
    configure(fleet.cloud.config, "etcdmanager", endpoints=[one.client_url for one in members], period="1s", **files)
    members[2].process.kill()
    fleet.start_cloud(COMMAND)
    host = add_host(fleet, "server-1")
    fleet.server.kubectl("annotate", "node", "server-1", "etcd.k3s.cattle.io/node-name=server-1")
    fleet.server.kubectl("label", "node", "server-1", "node-role.kubernetes.io/etcd=true")
    fleet.server.kubectl("wait", "--for=condition=EtcdIsVoter", "node/server-1", "--timeout=80s")
    fleet.apply_job("servers", NEW)
    needed = "server-1: etcd needs this node for its quorum"
    wait_until(lambda: needed in fleet.status("servers").get("waiting", ""), "The wait for etcd", 120)
    assert_runs(host, OLD, [OLD])
    members[2].process.start()
    assert fleet.outcome("servers") == [SUCCESSFUL]
    assert_runs(host, NEW, [OLD, NEW])

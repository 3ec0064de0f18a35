"""A job on a real kube-apiserver while the leader, a NATS member, all of NATS and hubs end. All are real processes."""

import time
from collections import Counter

import pytest

from tests.support.fakes.edges import names
from tests.support.fleets.scripted_agents import RolloutEnvironment
from tests.support.hub.processes import add_controller, add_hub, busiest_member, metric
from tests.support.servers.nats import nats_cluster

NODES = names(60)
LONG = 180
LEASE = {"duration": "6s", "renewDeadline": "5s", "retryPeriod": "500ms"}


@pytest.fixture
def nats(tmp_path):
    with nats_cluster(tmp_path / "nats", 3) as cluster:
        yield cluster


@pytest.fixture
def field(own_apiserver, nats, tmp_path, request):
    made = RolloutEnvironment(own_apiserver, tmp_path, NODES)
    settings = {"taskmanager": {"cloud": {"offlineAfter": request.param, "flush": "200ms"}}, "lease": LEASE}
    processes = [*(add_controller(made, nats, **settings) for _ in range(2)), *(add_hub(made, nats) for _ in range(3))]
    try:
        for process in processes:
            process.start()
        for process in processes:
            process.wait_until_ready(LONG)
        yield made
    finally:
        made.end()


def wait_for_progress(field):
    before = field.status("north").get("successful", 0)
    assert before < len(NODES), "the job still runs"
    field.wait(lambda: field.status("north").get("successful", 0) > before, "more nodes are done", LONG)


def assert_each_ran_once(status, saw):
    assert Counter(one["phase"] for one in status["nodeStatus"]) == {"Successful": len(NODES)}
    assert (saw.ran(), saw.unseen) == (dict.fromkeys(NODES, 1), 0)


@pytest.mark.timeout(900)
@pytest.mark.parametrize("field", ["90s"], indirect=True)
@pytest.mark.exhaustive
def test_only_the_nodes_of_a_hub_that_ends_reconnect(field, nats):
    killed, stopped, _ = field.hubs
    with field.edges(LONG, work=0.5, repeat=5.0, linger=15.0) as edges:
        field.apply_job("north", concurrency=3)
        wait_for_progress(field)
        leader = field.wait_for_leader()
        leader.process.kill()
        field.wait_for_leader(leader)
        wait_for_progress(field)
        nats.members[busiest_member(nats)].kill()
        wait_for_progress(field)
        killed.process.kill()
        wait_for_progress(field)
        stopped.process.end(LONG)
        assert stopped.process._process.returncode == 0
        status, saw = field.wait_for_end("north", LONG), edges.saw()
    assert_each_ran_once(status, saw)
    left = {server for servers in saw.connections.values() for server in servers[:-1]}
    assert left == {f"127.0.0.1:{hub.websocket_port}" for hub in (killed, stopped)}


@pytest.mark.exhaustive
@pytest.mark.timeout(900)
@pytest.mark.parametrize("field", ["10s"], indirect=True)
def test_no_node_is_skipped_failed_or_written_while_nats_is_down(field, nats):
    def conditions():
        items = field.server.request("GET", "/api/v1/nodes").json()["items"]
        return [node["status"]["conditions"] for node in items]

    with field.edges(LONG, work=0.5, repeat=5.0, linger=15.0) as edges:
        field.wait_for_connections()
        before, leader = conditions(), field.wait_for_leader()
        field.apply_job("north", concurrency=6, timeoutSeconds=20)
        wait_for_progress(field)
        for member in nats.members:
            member.kill()
        field.wait(lambda: metric(leader, 'beehive_hubs{state="unreachable"}') == 3, "the hubs are missed", LONG)
        time.sleep(40)  # longer than the links, offlineAfter and the job's timeout last
        nats.start()
        status, saw = field.wait_for_end("north", LONG), edges.saw()
        assert conditions() == before
    assert_each_ran_once(status, saw)
    assert {len(servers) for servers in saw.connections.values()} == {1}

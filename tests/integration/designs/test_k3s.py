"""Each statement of K3s' design of the Node condition EtcdIsVoter, with a real API server, real etcd and real clouds.

One cluster lives through a sequence of events in a fixture. Each test checks one statement against what was seen.
"""

import contextlib
import json
import time
from types import SimpleNamespace

import pytest

from beehive.environment import from_rfc3339
from modules.etcdmanager.config import Config
from tests.support.etcd.cluster_with_cloud import EtcdEnvironment, counted
from tests.support.servers.apiserver import ApiServer, remove_directory
from tests.support.servers.etcd import EtcdCluster
from tests.support.tools.waiting import wait_until

pytestmark = [pytest.mark.every_etcd, pytest.mark.timeout(600)]
SERVERS = ("server-1", "server-2", "server-3")


def conditions(place):
    """Return the whole condition, by Node name."""
    return {
        node["metadata"]["name"]: condition
        for node in place.nodes()
        for condition in node["status"].get("conditions", [])
        if condition["type"] == "EtcdIsVoter"
    }


def wait_for(place, node, reason):
    """Return a Node's condition once it has this reason. The next change then falls into a later second."""
    wait_until(lambda: place.conditions().get(node) == reason, f"{node} is {reason}", 60)
    condition = conditions(place)[node]
    time.sleep(1.1)
    return condition


def wait_for_event(place, reason):
    def find():
        events = json.loads(place.server.kubectl("get", "events", f"--field-selector=reason={reason}", "-o", "json"))
        return events["items"]

    return wait_until(find, f"The Event {reason}", 60)


def restart(place, **settings):
    place.end()
    place.start(place.cloud(election=False, **settings))


@pytest.fixture(scope="module")
def place(tmp_path_factory):
    directory = tmp_path_factory.mktemp("k3s-design")
    with contextlib.ExitStack() as cleanup:
        cleanup.callback(remove_directory, directory)
        (directory / "api").mkdir()
        server = ApiServer.started(directory / "api")
        cleanup.callback(server.remove)
        cluster = EtcdCluster.started(directory / "etcd")
        cleanup.callback(cluster.remove)
        place = EtcdEnvironment(server, cluster, directory)
        cleanup.callback(place.end)
        yield place


@pytest.fixture(scope="module")
def seen(place):
    """server-4 joins as a learner, dies, returns and is promoted. Then a learner that never starts is removed."""
    seen, cluster = SimpleNamespace(), place.cluster
    for name in (*SERVERS, "server-4"):
        place.add_node(f"node-of-{name}", name)
    ready = {"conditions": [{"type": "Ready", "status": "True"}]}
    place.server.kubectl(
        "patch", "node", "node-of-server-1", "--subresource=status", "-p", json.dumps({"status": ready})
    )
    place.server.apply({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "worker"}})
    restart(place, promoteLearners=False)
    seen.unjoined = wait_for(place, "node-of-server-4", "NotAMember")
    seen.at_start = conditions(place)
    learner = cluster.add_learner("server-4")
    seen.learner = wait_for(place, "node-of-server-4", "MemberIsLearner")
    cluster.wait_healthy(learner)
    learner.process.kill()
    wait_for(place, "node-of-server-4", "Unhealthy")
    wait_until(lambda: "refused" in conditions(place)["node-of-server-4"]["message"], "the port is closed", 30)
    seen.unhealthy, writes = conditions(place)["node-of-server-4"], place.writes()
    place.settle(6)
    seen.idle_writes, seen.still_unhealthy = place.writes() - writes, conditions(place)["node-of-server-4"]
    cluster.start(learner)
    restart(place, heartbeat="2s", learnerStallTimeout="5s")
    seen.promoted = wait_for(place, "node-of-server-4", "MemberNotLearner")
    seen.promotion_events = wait_for_event(place, "EtcdLearnerPromoted")
    cluster.add_unstarted_learner("never")
    seen.progress = wait_until(lambda: _progress_without_name(cluster), "the progress record", 30)
    seen.removal_events = wait_for_event(place, "EtcdLearnerRemoved")
    seen.members = json.loads(cluster.ctl("member", "list", "-w", "json"))["members"]
    seen.at_end, seen.nodes = conditions(place), {node["metadata"]["name"]: node for node in place.nodes()}
    return seen


def _progress_without_name(cluster):
    record = json.loads(cluster.ctl("get", "k3s/etcd/learnerProgress", "--print-value-only") or "{}")
    return record if record.get("name") != "server-4" else None


def state(condition):
    return condition["status"], condition["reason"], condition["message"]


def test_voter_is_true(seen):
    expected = ("True", "MemberNotLearner", "Node is a voting member of the etcd cluster")
    assert [state(seen.at_start[f"node-of-{name}"]) for name in SERVERS] == [expected] * 3


def test_learner_is_false(seen):
    assert state(seen.learner)[:2] == ("False", "MemberIsLearner")
    assert seen.learner["message"].startswith("Node has not been promoted to voting member of the etcd cluster")


def test_member_that_fails_its_probe_is_unhealthy_with_the_error(seen):
    assert state(seen.unhealthy)[:2] == ("False", "Unhealthy")
    assert seen.unhealthy["message"].startswith("failed to check etcd member status: ")


def test_etcd_node_without_a_member_is_not_a_member(seen):
    assert state(seen.unjoined) == ("False", "NotAMember", "Node is not a member of the etcd cluster")


def test_only_nodes_with_the_etcd_label_get_the_condition(seen):
    assert "worker" in seen.nodes
    assert "worker" not in seen.at_end


def test_member_is_found_by_the_nodes_annotation(seen):
    assert {member["name"] for member in seen.members}.isdisjoint(seen.nodes)
    assert [condition["status"] for condition in seen.at_end.values()] == ["True"] * 4


def test_other_conditions_of_the_node_are_kept(seen):
    types = {condition["type"] for condition in seen.nodes["node-of-server-1"]["status"]["conditions"]}
    assert types == {"Ready", "EtcdIsVoter"}


def test_new_condition_has_both_times(seen):
    assert seen.unjoined["lastTransitionTime"] == seen.unjoined["lastHeartbeatTime"]


def test_new_status_reason_or_message_refreshes_the_transition_time(seen):
    changes = (seen.unjoined, seen.learner, seen.unhealthy, seen.promoted)
    times = [from_rfc3339(condition["lastTransitionTime"]) for condition in changes]
    assert times == sorted(set(times))


def test_unchanged_condition_is_not_written(seen):
    assert (seen.idle_writes, seen.still_unhealthy) == (0, seen.unhealthy)


def test_heartbeat_keeps_the_transition_time(seen):
    first, last = seen.promoted, seen.at_end["node-of-server-4"]
    assert last["lastHeartbeatTime"] > first["lastHeartbeatTime"]
    assert last["lastTransitionTime"] == first["lastTransitionTime"]


def test_periods_are_15_seconds_and_five_minutes():
    config = Config()
    assert (config.period, config.probe_timeout, config.heartbeat, config.learner_stall_timeout) == (15, 2, 300, 300)


def test_learner_that_has_caught_up_is_promoted(seen):
    assert [member.get("isLearner", False) for member in seen.members if member["name"] == "server-4"] == [False]
    assert [event["involvedObject"]["name"] for event in seen.promotion_events] == ["node-of-server-4"]


def test_learners_progress_is_recorded_in_etcd(seen):
    assert seen.progress["id"] not in {member["ID"] for member in seen.members}
    assert from_rfc3339(seen.progress["lastProgress"])


def test_learner_without_progress_is_removed(seen):
    assert len(seen.members) == 4
    (event,) = seen.removal_events
    assert (event["type"], event["involvedObject"]["name"] in seen.at_end) == ("Warning", True)


def test_kubectl_can_wait_for_a_voter(place, seen):
    place.server.kubectl("wait", "--for=condition=EtcdIsVoter", "node/node-of-server-1", "--timeout=30s")


@pytest.mark.exhaustive
def test_only_the_process_beside_the_etcd_leader_acts(etcd_place):
    cluster = etcd_place.cluster
    for name in SERVERS:
        etcd_place.add_node(f"node-of-{name}", name)
    leader = cluster.leader()
    assert leader is not None
    for member in cluster.members:
        if member is not leader:
            _begin_beside(etcd_place, member)
    etcd_place.settle()
    assert etcd_place.conditions() == {}, "the conditions are due, but only followers have a process"
    _begin_beside(etcd_place, leader)
    voters = {f"node-of-{name}": "MemberNotLearner" for name in SERVERS}
    etcd_place.wait(voters)
    etcd_place.settle()
    written = {one.directory.name: counted(one)["conditions_written"] for one in etcd_place.clouds}
    assert {name for name, number in written.items() if number} == {leader.name}
    etcd_place.add_node("node-of-server-4", "server-4")
    learner = cluster.add_learner("server-4")
    voters["node-of-server-4"] = "MemberNotLearner"
    etcd_place.wait(voters)
    etcd_place.settle()
    assert etcd_place.actions() == 1, "three processes look, one promotes"
    cluster.wait_healthy(learner)
    _begin_beside(etcd_place, learner)
    leader.process.kill()
    etcd_place.wait({**voters, f"node-of-{leader.name}": "Unhealthy"}, 60)
    assert cluster.leader() is not leader
    cluster.start(leader)
    etcd_place.wait(voters, 60)
    etcd_place.settle()
    assert etcd_place.actions() == 1


def _begin_beside(place, member):
    """Keep the default heartbeat. With a short one, a pause of the acting process makes the others write Unknown."""
    place.start(place.cloud(member.name, election=False, localEndpoint=member.client_url, probeTimeout="2s"))

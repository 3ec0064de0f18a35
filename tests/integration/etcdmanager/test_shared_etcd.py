"""The quorum gate, the status command and the alerts, where the API server lives in the etcd that they are about."""

import json
import time
import uuid

import pytest
import yaml

from tests import TOP
from tests.support.etcd.shared import DEPLOYMENTS, NAMES, Servers, apiserver_on
from tests.support.fleets.real_agents import NEW, REPOSITORY, beehive
from tests.support.servers.apiserver import remove_directory
from tests.support.servers.etcd import EtcdCluster
from tests.support.servers.processes import with_free_ports
from tests.support.servers.prometheus import Prometheus
from tests.support.tools.waiting import wait_until

pytestmark = pytest.mark.timeout(600)

ALERTS = TOP / "configs" / "prometheus" / "alerts.yaml"
LATER = "v1.24.0"
VARIANTS = ("chart-rke2", "chart-kubeadm")


@pytest.fixture(scope="module")
def servers(registry, standin, tmp_path_factory):
    patient = ("--heartbeat-interval=200", "--election-timeout=2500")  # a busy machine must not cause elections
    etcd = EtcdCluster.started(tmp_path_factory.mktemp("etcd") / "cluster", flags=patient)
    directory = tmp_path_factory.mktemp("apiserver")
    try:
        api = apiserver_on(etcd, directory)
        try:
            made = Servers(api, etcd, registry, standin, tmp_path_factory.mktemp("servers"))
            try:
                made.push(NEW)
                made.start()
                yield made
            finally:
                made.end()
        finally:
            api.process.kill()
            remove_directory(directory)
    finally:
        etcd.remove()


def with_third_server_dead(servers, how):
    servers.revive(*NAMES[:2])
    if servers.hosts[NAMES[2]].runs():
        servers.stop(NAMES[2])
        servers.wait_for_api()
    servers.deploy(how)
    servers.wait_until_connected()


def assert_job_starts_nothing(servers, why):
    """Check that a job for the two remaining servers, and its plan, wait for this reason."""
    name, starts = f"held-{uuid.uuid4().hex[:8]}", [servers.hosts[one].starts() for one in NAMES]
    servers.apply_job(name, version=LATER, nodeNames=NAMES[:2], concurrency=2, onOffline="Wait")

    def held():
        status = servers.job_status(name)
        assert {one["phase"] for one in status.get("nodeStatus", ())} <= {"Pending"}, status
        return f"server-1, server-2: {why}" in status.get("waiting", "")

    wait_until(held, f"both wait, because {why}", 120)
    servers.server.kubectl("delete", "nuj", name)
    arguments = ("--version", LATER, "--image", f"{servers.registry.address}/{REPOSITORY}", "--nodes", NAMES[0])
    wait_until(lambda: f"server-1: {why}" in servers.command("job", "plan", *arguments).stdout, "the plan says so", 120)
    assert [servers.hosts[one].starts() for one in NAMES] == starts


@pytest.mark.exhaustive
def test_etcd_nodes_wait_if_nothing_probes(servers):
    with_third_server_dead(servers, "nothing-probes")
    assert_job_starts_nothing(servers, "it is not known whether etcd needs it for its quorum (no process probes")


# The cluster tier runs the kubeadm preset as Pods, and RKE2's differs from that of K3s only in its names.
@pytest.mark.parametrize(
    "how", [pytest.param(one, marks=pytest.mark.exhaustive if one in VARIANTS else ()) for one in DEPLOYMENTS]
)
@pytest.mark.exhaustive
def test_no_job_stops_a_second_member(servers, how):
    with_third_server_dead(servers, how)
    assert_job_starts_nothing(servers, "etcd needs this node for its quorum")
    if "kubeadm" in how or how == "replicas-with-endpoints":
        wait_until(lambda: voter_conditions(servers) == ["True", "True", "False"], "the conditions are written", 120)
    else:
        assert voter_conditions(servers) == []


def voter_conditions(servers):
    conditions = [one for name in NAMES for one in servers.node(name)["status"]["conditions"]]
    return [one["status"] for one in conditions if one["type"] == "EtcdIsVoter"]


def test_condition_goes_away_with_the_role(servers):
    with_third_server_dead(servers, "replicas-with-endpoints")
    wait_until(lambda: len(voter_conditions(servers)) == 3, "the conditions are written", 120)
    servers.server.kubectl("label", "node", NAMES[2], "node-role.kubernetes.io/control-plane-")
    annotations = lambda: servers.node(NAMES[2])["metadata"].get("annotations", {})  # noqa: E731
    wait_until(lambda: "beehive/etcd-observer" not in annotations(), "the annotation is removed", 120)
    assert {one["type"] for one in servers.node(NAMES[2])["status"]["conditions"]} & {"Ready", "EtcdIsVoter"} == {
        "Ready"
    }
    servers.server.kubectl("label", "node", NAMES[2], "node-role.kubernetes.io/control-plane=")


@pytest.mark.exhaustive
def test_started_server_is_withdrawn_when_another_member_dies(servers):
    servers.revive(*NAMES)
    servers.deploy("chart-k3s")
    servers.wait_until_connected()
    servers.push(LATER)
    servers.apply_job("late", version=LATER, nodeNames=NAMES[:1], requireConfirmation=True, onOffline="Wait")

    def codes():
        return [one.get("reasonCode") for one in servers.job_status("late").get("nodeStatus", ())]

    wait_until(lambda: codes() == ["WaitingConfirmation"], "the host waits for its administrator", 120)
    servers.stop(NAMES[2])
    wait_until(lambda: codes() == ["QuorumAtRisk"], "the host has given the attempt up", 120)
    servers.revive(*NAMES)
    wait_until(lambda: codes() == ["WaitingConfirmation"], "it has started again", 120)
    servers.server.kubectl("delete", "nuj", "late")


@pytest.mark.exhaustive
def test_healthy_servers_are_upgraded_one_at_a_time_and_keep_their_quorum(servers):
    servers.revive(*NAMES)
    servers.deploy("chart-k3s")
    servers.wait_until_connected()
    for host in servers.hosts.values():
        host.delay_member(5)  # the member returns only after its host has reported success
    with servers.counting_members() as seen:
        servers.apply_job("all", nodeNames=NAMES, concurrency=3, onOffline="Wait")
        wait_until(lambda: servers.job_status("all").get("phase") in ("Completed", "Failure"), "the job ends", 400)
        servers.revive(*NAMES)
    for host in servers.hosts.values():
        host.delay_member(0)
    assert servers.job("all")["status"]["successful"] == 3
    assert {frozenset(NAMES) - running for running in seen} == {frozenset(), *(frozenset({one}) for one in NAMES)}
    assert all(NEW in host.reported_version() for host in servers.hosts.values())


def assert_command_names_the_silent_members(servers, config):
    """Check the command with a configuration file and with flags. It is repeated if a busy machine delays its probe."""
    who = servers.etcd.client
    files = (f"--cacert={who.ca}", f"--cert={who.certificate}", f"--key={who.key}")

    def status(*arguments):
        done = beehive("etcd", "status", *arguments)
        return "No: 1 of 3 voters respond, 2 are needed (unresponsive: server-2, server-3)" in done.stdout and done

    fallen_back = wait_until(lambda: status("--config", str(config)), "the command names them", 120)
    assert (fallen_back.returncode, "Asking etcd directly" in fallen_back.stderr) == (1, True)
    endpoints = ",".join(one.client_url for one in servers.etcd.members)
    direct = wait_until(lambda: status("--endpoints", endpoints, *files, "-o", "json"), "it does so as JSON", 120)
    assert {one["member"] for one in json.loads(direct.stdout)["members"] if one["dbSize"] is None} == set(NAMES[1:])


@pytest.mark.parametrize(
    ("how", "pending"),
    [("chart-k3s", "2s"), pytest.param("replicas-with-endpoints", None, marks=pytest.mark.exhaustive)],
)
@pytest.mark.exhaustive
def test_lost_quorum_is_named_by_the_command_and_fires_the_alert(servers, tmp_path, how, pending):
    """`pending` replaces the minute for which the shipped rule waits."""
    servers.revive(*NAMES)
    servers.deploy(how)
    rules = yaml.safe_load(ALERTS.read_text())
    (rule,) = (one for group in rules["groups"] for one in group["rules"] if "WithoutQuorum" in one["alert"])
    rule["for"] = pending or rule["for"]
    (tmp_path / "rules.yaml").write_text(yaml.safe_dump(rules))
    cloud = (servers.cloud.directory / "data" / "admin.address").read_text().strip()
    observers = [f"127.0.0.1:{port}" for port in servers.observer_ports[: len(servers.observers)]]
    targets = {"beehive": [cloud, *observers]}
    prometheus = with_free_ports(lambda ports: Prometheus(tmp_path, ports[0], targets, tmp_path / "rules.yaml"), 1)
    firing = 'ALERTS{alertname="BeehiveEtcdWithoutQuorum",alertstate="firing"}'
    try:
        everyone = f"sum(beehive_etcd_has_quorum) == {len(observers) or 1} and sum(beehive_lease_held) == 1"
        wait_until(lambda: prometheus.query(everyone) and not prometheus.query(firing), "all is well", 120)
        for name in NAMES[1:]:
            servers.hosts[name].stop_program()
        wait_until(lambda: prometheus.query("max(beehive_etcd_voters_living) == 1"), "the loss is exported", 120)

        assert_command_names_the_silent_members(
            servers, servers.observer_config(0) if observers else servers.cloud.config
        )
        wait_until(lambda: prometheus.query("sum(beehive_lease_held) == 0"), "the Lease is lost", 120)
        if observers:
            servers.restart_observer(0)
            again = f'beehive_etcd_last_success_timestamp_seconds{{instance="{observers[0]}"}} > {time.time()}'
            again += " and on (instance) beehive_etcd_voters_living == 1"
            wait_until(lambda: prometheus.query(again), "an observer that starts without an API server exports", 120)
        wait_until(lambda: prometheus.query(firing), "the alert fires", 200)
    finally:
        prometheus.process.stop()

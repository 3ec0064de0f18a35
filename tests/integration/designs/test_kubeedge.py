"""Each statement of KubeEdge's design of NodeUpgradeJob, with a real API server, cloud, agents and keadm.

The jobs run once, in fixtures, and each test checks one statement against what they have left behind.
"""

import contextlib
import json
import os
import signal
import ssl
from types import SimpleNamespace

import httpx
import pytest
import yaml

from beehive_demo.children import COMMAND
from beehive_demo.hosts import CONFIG, EXECUTABLE, SETTINGS, STATE, program
from modules.upgrader.attempt.inspection import lock_host
from tests import TOP
from tests.support.admission.webhook import wait_until_called
from tests.support.contracts.v1alpha1 import DOCUMENTED_ANNOTATIONS, DOCUMENTED_STATUS, PAGE, RESOURCE, apply_sample
from tests.support.fleets.mixed_versions import MixedFleet
from tests.support.fleets.real_agents import HISTORY, NEW, OLD, assert_runs, beehive
from tests.support.servers.apiserver import ApiServer, remove_directory
from tests.support.servers.images import installation_package
from tests.support.tools.waiting import wait_until

pytestmark = pytest.mark.timeout(600)
EDGE = "node-role.kubernetes.io/edge"
LOG_FILES = b'find "$state/../../../etc/kubeedge" -type f > "$state/files-at-start"\nread -r schema'
"""Makes the new program list KubeEdge's directory at its start, which is in the middle of its upgrade."""


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    directory = tmp_path_factory.mktemp("kubeedge-design")
    with contextlib.ExitStack() as cleanup:
        cleanup.callback(remove_directory, directory)
        (directory / "api").mkdir()
        server = ApiServer.started(directory / "api")
        cleanup.callback(server.remove)
        fleet = MixedFleet(server, directory, COMMAND)
        cleanup.callback(fleet.end)
        server.kubectl("apply", "-f", str(TOP / "configs/webhooks.yaml"))
        fleet.images.add(NEW, installation_package(program(NEW, 7).replace(b"read -r schema", LOG_FILES)))
        settings = json.loads(fleet.cloud.config.read_text())
        settings["taskmanager"]["cloud"]["offlineAfter"] = "15s"  # No node times out for so long after a busy moment.
        fleet.cloud.config.write_text(json.dumps(settings))
        fleet.start_cloud(COMMAND)
        wait_until_called(server, 60)
        yield fleet


def add_host(fleet, name, executable=None, schema=7, **upgrader):
    host = fleet.join(name, COMMAND, executable or program(OLD, 9), **upgrader)
    (host.directory / STATE / "schema").write_text(f"{schema}\n")
    host.start_program()
    fleet.start_agent(host, COMMAND)
    return host


def add_node(fleet, name, labels, version=OLD):
    conditions = [{"type": "Ready", "status": "True"}]
    status = {"conditions": conditions, "nodeInfo": {"kubeletVersion": f"v1.30.7-kubeedge-{version}"}}
    node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": name, "labels": labels}, "status": status}
    assert fleet.server.request("POST", "/api/v1/nodes", node).status == 201


def manifest(name, api_version="v1alpha1", **spec):
    head = {"apiVersion": f"operations.kubeedge.io/{api_version}", "kind": "NodeUpgradeJob"}
    return {**head, "metadata": {"name": name}, "spec": {"version": NEW, **spec}}


def dry_run(fleet, job):
    return fleet.server.kubectl_result("create", "--dry-run=server", "-o", "json", "-f", "-", stdin=json.dumps(job))


def read(fleet, name):
    return json.loads(fleet.server.kubectl("get", RESOURCE, name, "-o", "json"))


def histories(fleet, name):
    return {entry["nodeName"]: entry["history"] for entry in read(fleet, name)["status"]["status"]}


def entries(fleet, name):
    """Wait for the end of a job, and return its entries in v1alpha2."""
    fleet.outcome(name)
    return {entry["nodeName"]: entry for entry in fleet.status(name)["nodeStatus"]}


def states_since(fleet, path, version):
    """Return every state that the objects at this path have had since a resource version."""
    events = fleet.server.kubectl("get", "--raw", f"{path}?watch=true&timeoutSeconds=1&resourceVersion={version}")
    return [json.loads(line)["object"] for line in events.splitlines()]


@pytest.fixture(scope="module")
def sample(fleet):
    """The manual's sample, which has upgraded edge-1. It selects every edge node, so the other jobs follow it."""
    host = add_host(fleet, "edge-1")
    add_node(fleet, "cloud-1", {})
    node_version = fleet.server.get("/api/v1/nodes")["metadata"]["resourceVersion"]
    jobs = "/apis/operations.kubeedge.io/v1alpha1/nodeupgradejobs"
    job_version = fleet.server.get(jobs)["metadata"]["resourceVersion"]
    job = apply_sample(fleet.server.kubectl)
    wait_until(lambda: HISTORY in fleet.server.kubectl("get", "node", "edge-1", "-o", "json"), "the history", 30)
    nodes = [
        node for node in states_since(fleet, "/api/v1/nodes", node_version) if node["metadata"]["name"] == "edge-1"
    ]
    return SimpleNamespace(host=host, job=job, nodes=nodes, jobs=states_since(fleet, jobs, job_version))


@pytest.fixture(scope="module")
def mixed(fleet, sample):
    """A job whose list has a node for each filter, and two hosts on which the new version crashes."""
    restored = add_host(fleet, "restored", schema=9)
    starts_once = program(OLD, 9).replace(b"trap ", b'mkdir "$state/started" || exit 1\ntrap ')
    add_host(fleet, "stranded", starts_once, schema=9)
    add_node(fleet, "current", {EDGE: ""}, version=NEW)
    add_host(fleet, "not-ready")
    not_ready = json.dumps({"status": {"conditions": [{"type": "Ready", "status": "False"}]}})
    fleet.server.kubectl("patch", "node", "not-ready", "--subresource=status", "-p", not_ready)
    names = ["cloud-1", "current", "not-ready", "restored", "restored", "stranded"]
    fleet.server.apply(manifest("mixed", nodeNames=names, upgradeTool="", concurrency=5, failureTolerate="1"))
    return SimpleNamespace(entries=entries(fleet, "mixed"), histories=histories(fleet, "mixed"), restored=restored)


@pytest.fixture(scope="module")
def silent(fleet, sample):
    """Two jobs for a host whose agent freezes after its first report. The second is read while the first has it."""
    host = add_host(fleet, "silent", soak="10m")
    try:
        fleet.server.apply(manifest("holds", nodeNames=["silent"], timeoutSeconds=8))
        has_reported = lambda: any(entry.get("actionFlow") for entry in fleet.status("holds").get("nodeStatus", ()))  # noqa: E731
        wait_until(has_reported, "the host has reported", 30)
        os.kill(host.agent.pid, signal.SIGSTOP)
        fleet.server.apply(manifest("follows", nodeNames=["silent"]))
        wait_until(lambda: fleet.status("follows").get("waiting"), "the second job waits", 30)
        waiting = fleet.status("follows")
        fleet.operate(COMMAND, "job", "abort", "follows", "--yes")
        fleet.outcome("holds")
        return SimpleNamespace(waiting=waiting, history=histories(fleet, "holds")["silent"])
    finally:
        host.agent.kill()


def post_result(fleet, host, body):
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname = False
    identity = host.directory / "etc/beehive/pki"
    tls.load_verify_locations(identity / "ca.crt")
    tls.load_cert_chain(identity / "node.pem")
    return httpx.post(
        f"https://127.0.0.1:{fleet.cloud.https_port}/nodeupgrade", content=body, verify=tls, trust_env=False
    )


# ---- the API --------------------------------------------------------------------------------------------------------


def test_job_is_a_cluster_scoped_resource_of_the_group_operations(fleet):
    resources = fleet.server.get("/apis/operations.kubeedge.io/v1alpha1")["resources"]
    served = {resource["name"]: (resource["kind"], resource["namespaced"]) for resource in resources}
    assert served["nodeupgradejobs"] == served["nodeupgradejobs/status"] == ("NodeUpgradeJob", False)


@pytest.mark.parametrize(
    ("spec", "message"),
    [
        ({"version": None, "nodeNames": ["a"]}, "spec.version: Required value"),
        ({"version": "latest", "nodeNames": ["a"]}, "not a version"),
        ({}, "exactly one of nodeNames and labelSelector"),
        ({"nodeNames": ["a"], "labelSelector": {}}, "exactly one of nodeNames and labelSelector"),
    ],
    ids=["version is required", "version has a format", "nodes are required", "only one way to select nodes"],
)
def test_invalid_job_is_refused(fleet, spec, message):
    assert message in dry_run(fleet, manifest("invalid", **spec)).stderr


def test_spec_cannot_be_updated(fleet, sample):
    patch = ("patch", RESOURCE, "upgrade-example", "--type=merge", "-p", '{"spec": {"version": "v1.24.0"}}')
    assert "version cannot change after creation" in fleet.server.kubectl_result(*patch).stderr


def test_job_can_be_deleted(fleet):
    fleet.server.apply(manifest("deleted", nodeNames=["nobody"]))
    fleet.outcome("deleted")
    fleet.server.kubectl("delete", RESOURCE, "deleted", "--timeout=30s")
    assert "NotFound" in fleet.server.kubectl_result("get", RESOURCE, "deleted").stderr


def test_defaults_are_keadm_300_seconds_and_the_installation_package(fleet):
    spec = json.loads(dry_run(fleet, manifest("defaults", nodeNames=["a"])).stdout)["spec"]
    assert (
        spec.items()
        >= {"upgradeTool": "keadm", "timeoutSeconds": 300, "image": "kubeedge/installation-package"}.items()
    )


@pytest.mark.parametrize("version", ["v1alpha1", "v1alpha2"])
def test_empty_upgrade_tool_is_accepted(fleet, version):
    done = dry_run(fleet, manifest("empty", version, nodeNames=["a"], upgradeTool="", image="", failureTolerate=""))
    assert done.returncode == 0, done.stderr


def test_empty_upgrade_tool_means_keadm(mixed):
    assert mixed.restored.starts() == [OLD, NEW, OLD]


@pytest.mark.parametrize(
    ("spec", "is_accepted"), [({"onOffline": ""}, True), ({"target": ""}, False), ({"verify": {"node": ""}}, False)]
)
def test_empty_string_is_refused_where_its_default_would_be_unsafe(fleet, spec, is_accepted):
    done = dry_run(fleet, manifest("empty", "v1alpha2", nodeNames=["a"], **spec))
    assert (done.returncode == 0) == is_accepted, done.stderr


@pytest.fixture(scope="module")
def provided(fleet, sample):
    """A job with another upgrade tool, a timeout of 0, and an image whose tag is not the version."""
    copy = {"run": ["/bin/sh", "-c", 'install "$0" "$1" && touch "$1.by-provider"', "{program}", "{executable}"]}
    host = add_host(fleet, "provided", providers={"copy": copy})
    image = "kubeedge/installation-package:v0.0.1"
    fleet.server.apply(manifest("provided", nodeNames=["provided"], upgradeTool="copy", timeoutSeconds=0, image=image))
    return SimpleNamespace(host=host, entry=entries(fleet, "provided")["provided"])


def test_upgrade_tool_chooses_another_provider(provided):
    assert (provided.host.directory / f"{EXECUTABLE}.by-provider").exists()


def test_timeout_of_zero_means_the_default(provided):
    assert provided.entry["phase"] == "Successful", provided.entry


def test_version_replaces_the_tag_of_the_image(provided):
    assert NEW in provided.host.reported_version()


# ---- the downstream controller --------------------------------------------------------------------------------------


def test_selector_chooses_the_nodes_with_its_labels(sample):
    assert [entry["nodeName"] for entry in sample.job["status"]["status"]] == ["edge-1"]


def test_node_at_the_version_is_filtered_out(mixed):
    assert (mixed.entries["current"]["phase"], mixed.entries["current"]["reasonCode"]) == (
        "Skipped",
        "AlreadyAtVersion",
    )


def test_node_without_the_edge_label_is_filtered_out(mixed):
    assert (mixed.entries["cloud-1"]["phase"], mixed.entries["cloud-1"]["reasonCode"]) == ("Skipped", "NotAnEdgeNode")


def test_node_without_the_edge_label_fails_only_require_all(fleet, sample):
    fleet.server.apply(manifest("with-cloud", nodeNames=["edge-1", "cloud-1"]))
    watch = ("job", "watch", "with-cloud", "--kubeconfig", str(fleet.server.kubeconfig))
    assert beehive(*watch).returncode == 0
    strict = beehive(*watch, "--require-all")
    assert (strict.returncode, "Not at the job's version: cloud-1" in strict.stderr) == (1, True)


def test_node_that_is_not_ready_is_filtered_out(mixed):
    assert (mixed.entries["not-ready"]["phase"], mixed.entries["not-ready"]["reasonCode"]) == ("Skipped", "NotReady")


def test_duplicate_nodes_are_removed(fleet, mixed):
    names = [entry["nodeName"] for entry in read(fleet, "mixed")["status"]["status"]]
    assert names.count("restored") == 1


def test_node_that_is_being_upgraded_waits_instead_of_being_filtered_out(silent):
    assert silent.waiting["nodeStatus"][0]["phase"] == "Pending"
    assert "holds" in silent.waiting["waiting"]


def test_name_that_is_no_node_fails_and_is_told_to_the_skipped_nodes(fleet, mixed):
    fleet.server.apply(manifest("typo", nodeNames=["restored", "edge-l"]))
    result = entries(fleet, "typo")
    assert (result["edge-l"]["phase"], result["restored"]["phase"]) == ("Failure", "Skipped")
    assert result["restored"]["reason"].endswith("there is no Node named edge-l")


def test_node_is_unschedulable_during_its_upgrade(sample):
    assert any(node["spec"].get("unschedulable") for node in sample.nodes)


def test_node_without_a_response_times_out(silent):
    assert silent.history["reason"].startswith("The node task has timed out: no report for ")


def test_completed_job_is_not_sent_again_after_a_restart(fleet, sample):
    fleet.start_cloud(COMMAND)
    wait_until(sample.host.is_connected, "the agent has reconnected", 60)
    fleet.server.apply(manifest("after-restart", nodeNames=["edge-1"]))
    fleet.outcome("after-restart")
    assert sample.host.starts() == [OLD, NEW]
    assert read(fleet, "upgrade-example")["status"]["status"][0]["state"] == "completed"


# ---- EdgeHub and keadm ----------------------------------------------------------------------------------------------


def test_host_checks_whether_it_is_at_the_version_already(fleet, sample):
    """The Node of this host shows no version, so the cloud cannot filter it out."""
    fleet.server.apply(manifest("again", nodeNames=["edge-1"]))
    assert entries(fleet, "again")["edge-1"]["reasonCode"] == "AlreadyAtVersion"
    assert sample.host.starts() == [OLD, NEW]


def files_during_the_upgrade(host):
    return [
        line.partition("/etc/kubeedge/")[2] for line in (host.directory / STATE / "files-at-start").read_text().split()
    ]


def test_idempotency_record_exists_only_during_the_upgrade(sample):
    assert "idempotency_record" in files_during_the_upgrade(sample.host)
    wait_until(lambda: not (sample.host.directory / "etc/kubeedge/idempotency_record").exists(), "keadm's end", 30)


def test_idempotency_record_allows_one_upgrade_at_a_time(sample):
    record = sample.host.directory / "etc/kubeedge/idempotency_record"
    wait_until(lambda: not record.exists(), "keadm's end", 30)
    settings = str(sample.host.directory / "edge.yaml")
    with lock_host(sample.host._upgrader_host(), "Upgrade"):
        assert record.exists()
        done = beehive("keadm", "upgrade", "edge", "--toVersion", "v1.24.0", "--force", "--settings", settings)
    assert done.returncode == 3, done.stderr


def test_database_configuration_and_program_are_backed_up_under_the_old_version(sample):
    backup = sample.host.directory / "etc/kubeedge/backup" / OLD
    assert (backup / "edgecore").read_bytes() == program(OLD, 9)
    assert (backup / "edgecore.yaml").read_text() == SETTINGS
    assert (backup / "schema").read_text() == "7\n"


def test_new_program_is_copied_to_the_upgrade_path(sample):
    assert f"upgrade/{NEW}/edgecore" in files_during_the_upgrade(sample.host)


def test_edgecore_is_stopped_replaced_and_started(sample):
    assert_runs(sample.host, NEW, [OLD, NEW])


def test_failed_upgrade_is_rolled_back(mixed):
    assert_runs(mixed.restored, OLD, [OLD, NEW, OLD])
    assert (mixed.restored.directory / CONFIG).read_text() == SETTINGS


def test_keadm_outlives_the_agent_and_reports_to_cloudhub(fleet, sample):
    host = add_host(fleet, "orphaned", soak="3s")
    fleet.server.apply(manifest("orphaned", nodeNames=["orphaned"]))
    wait_until(host.is_upgrading, "keadm has begun", 60)
    host.agent.kill()
    entry = entries(fleet, "orphaned")["orphaned"]
    assert (entry["phase"], entry["revision"]) == ("Successful", 0)


# ---- CloudHub and the upstream controller ---------------------------------------------------------------------------


def test_cloudhub_accepts_the_documented_result_at_nodeupgrade(fleet, sample):
    body = json.loads(PAGE.read_text().partition("```json")[2].partition("```")[0])
    body["HistoryID"] = sample.job["status"]["status"][0]["history"]["historyID"]
    response = post_result(fleet, sample.host, json.dumps(body))
    assert (response.status_code, response.text) == (200, "ok")
    assert post_result(fleet, sample.host, json.dumps(body | {"NodeName": "edge-2"})).status_code == 403
    assert post_result(fleet, sample.host, json.dumps(body | {"Status": "fine"})).status_code == 400


def test_body_of_nodeupgrade_is_limited(fleet, sample):
    response = post_result(fleet, sample.host, b" " * ((1 << 20) + 1))
    assert (response.status_code, "can only be up to 1MB" in response.text) == (413, True)


def test_node_is_schedulable_afterwards(sample):
    assert not sample.nodes[-1]["spec"].get("unschedulable")


def test_success_is_recorded_in_the_nodes_annotation(sample):
    assert sample.nodes[-1]["metadata"]["annotations"].items() >= DOCUMENTED_ANNOTATIONS.items()


def test_failure_is_not_recorded_in_the_nodes_annotation(fleet, mixed):
    assert HISTORY not in fleet.server.kubectl("get", "node", "restored", "-o", "json")


def test_state_goes_from_empty_to_upgrading_to_completed(sample):
    states = [job.get("status", {}).get("state", "") for job in sample.jobs]
    assert list(dict.fromkeys(states)) == ["", "upgrading", "completed"]


def test_status_has_one_history_for_each_node_as_in_the_manual(sample):
    (entry,), (documented,) = sample.job["status"]["status"], DOCUMENTED_STATUS["status"]
    varying = {key: entry["history"][key] for key in ("historyID", "upgradeTime")}
    assert entry == {**documented, "history": documented["history"] | varying}, yaml.safe_dump(sample.job)


def test_history_id_identifies_the_upgrade(sample):
    assert sample.job["status"]["status"][0]["history"]["historyID"] == f"{sample.job['metadata']['uid']}.1"


def test_result_says_whether_the_rollback_succeeded(mixed):
    assert mixed.histories["restored"]["result"] == "upgrade_failed_rollback_success"
    assert mixed.histories["stranded"]["result"] == "upgrade_failed_rollback_failed"


def test_reason_explains_a_failure(mixed):
    assert "cannot open database: schema 9" in mixed.histories["restored"]["reason"]

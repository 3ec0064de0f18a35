"""`beehive status`, `node` and `job` tell the same story about the objects of a real kube-apiserver."""

import json
import time

from click.testing import CliRunner

from beehive.api.objects.etcd import TURN_KEY, Turn, encode_turn
from beehive.api.objects.kinds import REBOOTS, UPGRADES
from beehive.environment import rfc3339
from beehive_cli.root import beehive
from beehive_demo.children import COMMAND, Child
from tests import TOP
from tests.support.tools.waiting import wait_until


def run(kubeconfig, *arguments):
    arguments = (*arguments, "--kubeconfig", str(kubeconfig))
    return CliRunner().invoke(beehive, arguments, standalone_mode=False, catch_exceptions=False)


def store_ended_job(server, kind, spec, status, entry):
    server.kubectl("apply", "--server-side", "-f", str(TOP / f"configs/crd/{kind.plural}.yaml"))
    server.kubectl("wait", "--for=condition=Established", "crd", "--all")
    job = {"apiVersion": kind.api_version, "kind": kind.name, "metadata": {"name": "same"}}
    created = server.request("POST", kind.path, job | {"spec": {"nodeNames": ["edge-1"], **spec}}).json()
    entries = [{"nodeName": "edge-1", "since": rfc3339(time.time()), **entry}]
    stored = server.request("PUT", f"{kind.path}/same/status", created | {"status": {**status, "nodeStatus": entries}})
    assert stored.status == 200


def test_failed_reboot_shows_in_every_command(own_apiserver, tmp_path):
    server = own_apiserver
    admin = server.kubeconfig
    server.apply({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "edge-1"}})
    store_ended_job(server, UPGRADES, {"version": "v1.23.0"}, {"phase": "Completed"}, {"phase": "Successful"})

    calm = run(admin, "status")  # The other CRDs are not installed.
    assert calm.return_value == 0
    assert calm.stdout.startswith("Nothing needs a person.")

    server.kubectl("-n", "default", "create", "serviceaccount", "viewer")
    server.kubectl("create", "clusterrole", "jobs", "--verb=list", f"--resource={UPGRADES.plural}")
    server.kubectl("create", "clusterrolebinding", "jobs", "--clusterrole=jobs", "--serviceaccount=default:viewer")
    token = server.kubectl("-n", "default", "create", "token", "viewer").strip()
    limited = run(server.kubeconfig_for(token, "viewer"), "status")
    assert limited.return_value == 1
    assert "Nothing needs a person." not in limited.stdout
    assert "That does not cover agents without a Node, the ConfigUpdateJobs, etcd," in " ".join(limited.stdout.split())
    assert "Nodes: unknown" in limited.stdout

    failure = {"phase": "Failure", "reasonCode": "HookFailed", "reason": "the robot is jammed"}
    store_ended_job(server, REBOOTS, {"ifRequired": True}, {"phase": "Failure", "failed": 1}, failure)

    troubled = run(admin, "status", "-o", "json")
    assert troubled.return_value == 1
    assert "Job nrj/same has failed" in [item["title"] for item in json.loads(troubled.stdout)["attention"]]
    assert "nrj/same: HookFailed" in run(admin, "node", "list").stdout
    described = json.loads(run(admin, "node", "describe", "edge-1", "-o", "json").stdout)
    assert [entry["change"] for entry in described["jobs"]] == ["v1.23.0", "reboot if required"]
    assert "nrj/same reboot if required Failure - 1 0 0" in " ".join(run(admin, "job", "list").stdout.split())

    watch = Child("the watch", (*COMMAND, "node", "list", "-w", "--kubeconfig", str(admin)), tmp_path / "watch.log")
    try:
        wait_until(lambda: "nrj/same: HookFailed" in watch.log.read_text(), "the first row", 60, watch)
        server.kubectl("delete", "nrj/same")
        wait_until(lambda: "same: Successful" in watch.log.read_text(), "the upgrade of the same name", 60, watch)
    finally:
        watch.end()


def test_turn_is_shown_without_observers(own_apiserver):
    server = own_apiserver
    turn = Turn(since=rfc3339(time.time()), node="server-2", job="k8s", uid="uid")
    metadata = {"name": "beehive-etcd", "namespace": "default"}
    server.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {TURN_KEY: encode_turn(turn)}})
    arguments = [
        "--set",
        "etcdmanager.report=default/beehive-etcd",
        "etcd",
        "status",
        "--kubeconfig",
        server.kubeconfig,
    ]

    result = CliRunner().invoke(beehive, list(map(str, arguments)))

    assert "Turn: server-2 has the turn to go down, for the job k8s." in result.stdout

"""The operator's commands for tokens, nodes and the CA, with one cloud process on a real kube-apiserver."""

import json
import ssl
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import httpx
import pytest
from websockets.exceptions import ConnectionClosed
from websockets.sync.client import ClientConnection, connect

from beehive.api.nodes.inventory import INVENTORY, Inventory, encoded
from beehive.messages import wire
from beehive.messages.tasks import FEATURES
from beehive_demo.children import COMMAND
from beehive_demo.cloud import Cloud
from modules.edgehub import identity
from tests import TOP
from tests.support.fakes.jobs import AGENT
from tests.support.hub.certificates import csr
from tests.support.servers.apiserver import ApiServer
from tests.support.tools.waiting import wait_until


def beehive(*arguments: str, **environment: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run((*COMMAND, *arguments), input="", capture_output=True, text=True, timeout=60, check=False)


class Operator:
    """A cloud, with helpers for the commands that an operator runs."""

    def __init__(self, server: ApiServer, directory: Path) -> None:
        self.server, self.directory = server, directory
        server.kubectl("apply", "-f", "-", stdin=beehive("crd").stdout)
        server.kubectl("wait", "--for=condition=Established", "crd/nodeupgradejobs.operations.kubeedge.io")
        token = server.service_account_token("beehive", "kubeedge", TOP / "configs" / "rbac.yaml")
        (directory / "token").write_text(token)
        lease = {"duration": "2s", "renewDeadline": "1500ms", "retryPeriod": "500ms"}
        informer = {
            "server": server.url, "tokenFile": str(directory / "token"), "caFile": str(server.ca_file), "lease": lease,
        }  # fmt: skip
        self.cloud = Cloud(directory / "cloud", informer, etcdmanager={"endpoints": [server.etcd.url]})
        self.cloud.start()
        self.cloud.wait_until_ready()
        self.url = f"https://127.0.0.1:{self.cloud.https_port}"

    def does(self, *arguments: str) -> str:
        done = beehive(*arguments, "--config", str(self.cloud.config))
        assert done.returncode == 0, done.stderr
        return done.stdout

    def job(self, *arguments: str) -> str:
        """Run `beehive job` as the cluster's administrator."""
        done = beehive("job", *arguments, "--kubeconfig", str(self.server.kubeconfig))
        assert done.returncode == 0, done.stderr
        return done.stdout

    def joins(self, node: str, token: str) -> subprocess.CompletedProcess[str]:
        """Run `beehive edge join` for a host."""
        home = self.directory / node[:60]
        home.mkdir(exist_ok=True)
        (home / "token").write_text(token)
        (home / "edge.yaml").write_text(json.dumps({"edgehub": {"identity": str(home / "pki")}}))
        return beehive(
            "edge", "join", "--cloud", self.url, "--node", node, "--token-file", str(home / "token"),
            "--config", str(home / "edge.yaml"),
        )  # fmt: skip

    def connects(self, node: str) -> ClientConnection:
        """Open a session as a Beehive agent. The test writes the frames."""
        _, context = identity.load(self.directory / node[:60] / "pki")
        headers = {"node_id": node, "project_id": "p", "ConnectionUse": "msg", wire.PROTOCOL_HEADER: wire.PROTOCOL}
        headers[wire.FEATURES_HEADER] = ",".join(FEATURES)
        url = f"wss://127.0.0.1:{self.cloud.websocket_port}/p/{node}/events"
        return connect(url, ssl=context, additional_headers=headers, compression=None, proxy=None)

    def http(self, node: str) -> httpx.Client:
        _, context = identity.load(self.directory / node[:60] / "pki")
        return httpx.Client(verify=context, base_url=self.url, trust_env=False, timeout=15)

    def add_node(self, name: str) -> None:
        metadata = {"name": name, "labels": {"node-role.kubernetes.io/edge": ""}}
        self.server.apply({"apiVersion": "v1", "kind": "Node", "metadata": metadata})
        status = {"conditions": [{"type": "Ready", "status": "True"}], "nodeInfo": {"kubeletVersion": "v1.22.0"}}
        patch = json.dumps({"status": status})
        self.server.kubectl("patch", "node", name, "--subresource=status", "--type=merge", "-p", patch)

    def entry(self, job: str) -> Any:
        """Return the first status entry of a job."""
        entries = json.loads(self.server.kubectl("get", "nuj", job, "-o", "json")).get("status", {}).get("nodeStatus")
        return entries[0] if entries else {}


@pytest.fixture(scope="module")
def operator(apiserver: ApiServer, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Operator]:
    made = Operator(apiserver, tmp_path_factory.mktemp("operator"))
    yield made
    made.cloud.end()


@pytest.mark.exhaustive
def test_revoked_token_is_rejected_promptly(operator: Operator) -> None:
    text = operator.does("token", "create", "--uses", "0").strip()
    assert operator.joins("op-a", text).returncode == 0
    token_id = next(one["id"] for one in json.loads(operator.does("token", "list", "-o", "json")) if not one["uses"])
    assert text.split(".")[2] not in operator.does("token", "list")
    assert token_id in {one["id"] for one in json.loads(operator.does("token", "list", "-o", "json"))}
    operator.does("token", "revoke", token_id)
    headers = {"Authorization": "Bearer " + text.partition(".")[2], "NodeName": "op-b"}
    with operator.http("op-a") as http:
        refused = http.request("GET", "/edge.crt", headers=headers, content=csr())
    assert (refused.status_code, refused.text) == (401, "token validation failure, err: the token was revoked")
    log = operator.cloud.log.read_text()
    assert "op-b" in log
    assert text.split(".")[3] not in log


def test_node_with_the_longest_name_joins_connects_and_is_revoked(operator: Operator) -> None:
    name = ".".join(["n" * 63] * 3 + ["n" * 61])
    operator.add_node(name)
    token = operator.does("token", "create", "--node", name).strip()
    assert operator.joins(name, token).returncode == 0
    with operator.connects(name) as session:
        connected = (
            "get",
            "node",
            name,
            "-o",
            'jsonpath={.status.conditions[?(@.type=="BeehiveAgentConnected")].status}',
        )
        wait_until(lambda: operator.server.kubectl(*connected) == "True", "the Node shows the session", 60)
        operator.does("edge", "revoke", name)
        with pytest.raises(ConnectionClosed):
            session.recv(timeout=30)


def test_revoked_node_is_disconnected_promptly(operator: Operator) -> None:
    assert operator.joins("op-c", operator.does("token", "create").strip()).returncode == 0
    with operator.connects("op-c") as session:
        operator.does("edge", "revoke", "op-c", "--reason", "stolen")
        with pytest.raises(ConnectionClosed) as end:
            session.recv(timeout=10.0)
        assert end.value.rcvd is not None
        assert (end.value.rcvd.code, end.value.rcvd.reason) == (1008, "its certificate was revoked: stolen")
    assert "op-c" in operator.does("edge", "revoked")
    again = operator.joins("op-c", operator.does("token", "create", "--node", "op-c").strip())
    assert again.returncode == 0, again.stderr
    time.sleep(max(0.0, identity.read(operator.directory / "op-c" / "pki").begins - time.time()))
    with operator.connects("op-c") as session:
        session.ping().wait(5)


def test_revoking_an_unknown_node_warns(operator: Operator) -> None:
    operator.add_node("op-known")
    config = ("--config", str(operator.cloud.config))
    assert beehive("edge", "revoke", "op-known", *config).stderr == ""
    assert "there is no Node op-knwon" in beehive("edge", "revoke", "op-knwon", *config).stderr


def test_join_time_is_not_the_backdated_start_of_the_certificate(operator: Operator) -> None:
    token, before = operator.does("token", "create").strip(), time.time()
    assert operator.joins("op-time", token).returncode == 0
    assert identity.read(operator.directory / "op-time" / "pki").joined >= before


@pytest.mark.exhaustive
def test_saved_job_is_created_again_and_held(operator: Operator) -> None:
    kubectl, saved = operator.server.kubectl, operator.directory / "saved.yaml"
    operator.job("create", "op-saved", "--version", "v1.23.0", "--nodes", "op-nobody", "--yes")
    kubectl("wait", "--for=condition=Failed", "nuj/op-saved")
    operator.job("retry", "op-saved", "--yes")
    saved.write_text(operator.job("get", "op-saved", "-o", "yaml"))
    assert "managedFields" not in saved.read_text()
    operator.job("delete", operator.job("get", "op-saved", "-o", "name").strip(), "--yes")
    kubectl("wait", "--for=delete", "nuj/op-saved")

    operator.job("create", "-f", str(saved), "--yes")
    kubectl("wait", "--for=condition=Suspended", "nuj/op-saved")
    assert json.loads(kubectl("get", "nuj/op-saved", "-o", "json"))["spec"]["retry"] == 1


def test_keadm_result_by_post_finishes_the_entry(operator: Operator) -> None:
    """The node is assigned, dispatched over the WebSocket and finished by POST. A report without an entry gets 404."""
    node, job = "op-d", "op-job"
    operator.add_node(node)
    assert operator.joins(node, operator.does("token", "create").strip()).returncode == 0
    body = {
        "UpgradeID": job, "HistoryID": "", "NodeName": node, "FromVersion": "v1.22.0", "ToVersion": "v1.23.0",
        "Status": "upgrade_failed_rollback_success", "Reason": "it crashed",
    }  # fmt: skip
    with operator.connects(node) as session, operator.http(node) as http:
        session.send(wire.inventory_frame(Inventory(agent_version=AGENT), "inventory", 0.0), text=True)
        assert http.get(f"/node/{node}").text == "Node found"
        assert http.get("/node/op-nobody").status_code == 404
        answer = http.post("/nodeupgrade", json=body)
        assert (answer.status_code, answer.text) == (404, f"there is no job '{job}' that has the node '{node}'\n")
        spec = {"version": "v1.23.0", "nodeNames": [node], "timeoutSeconds": 60}
        operator.server.apply({
            "apiVersion": "operations.kubeedge.io/v1alpha2", "kind": "NodeUpgradeJob", "metadata": {"name": job},
            "spec": spec,
        })  # fmt: skip
        frame = json.loads(session.recv(timeout=20))
        assert frame["route"]["operation"] == "Check"
        uid, attempt = frame["beehive"]["uid"], frame["beehive"]["attempt"]
        answer = http.post("/nodeupgrade", json=body | {"HistoryID": f"{uid}.{attempt}"})
        assert (answer.status_code, answer.text) == (200, "ok")
        entry = operator.entry(job)  # the response came only after the result was stored
        assert (entry["phase"], entry["reasonCode"], entry["reason"]) == ("Failure", "RolledBack", "it crashed")
        assert [(one["action"], one["status"]) for one in entry["actionFlow"]] == [
            ("Upgrade", "False"), ("RollBack", "True"),
        ]  # fmt: skip
        again = http.post("/nodeupgrade", json=body | {"HistoryID": f"{uid}.{attempt}", "Status": "upgrade_success"})
        assert again.status_code == 200
        assert operator.entry(job) == entry  # a second result changes nothing
        other = http.post("/nodeupgrade", json=body | {"HistoryID": f"{uid[:-4]}0000.{attempt}"})
        assert other.status_code == 404


@pytest.mark.exhaustive
def test_concurrent_posts_do_not_block_the_hub(operator: Operator) -> None:
    """In KubeEdge's CloudCore, 65 such requests block all further reports."""
    assert operator.joins("op-e", operator.does("token", "create").strip()).returncode == 0
    task = {"NodeName": "op-e", "Event": "Upgrade", "Action": "Success", "Time": "2026-01-01T00:00:05Z"}
    with operator.http("op-e") as http:
        for _ in range(130):
            assert http.post("/task/upgrade/name/op-nothing/node/op-e/status", json=task).status_code == 404


def refusal(operator: Operator, node: str) -> Exception:
    """Return the error for the node's rejected certificate, which TLS 1.3 reports only after the client's handshake."""
    with pytest.raises(Exception) as refused:  # noqa: PT011
        operator.connects(node).recv(timeout=5.0)
    return refused.value.__cause__ if isinstance(refused.value.__cause__, Exception) else refused.value


def test_ca_is_rotated_while_cloud_runs(operator: Operator) -> None:
    assert operator.joins("op-f", operator.does("token", "create").strip()).returncode == 0
    digest = identity.read(operator.directory / "op-f" / "pki").ca
    assert f"{digest}  signs" in operator.does("ca", "show")
    assert "Nothing was changed." in operator.does("ca", "rotate", "--dry-run")
    assert f"{digest}  signs" in operator.does("ca", "show")
    operator.does("ca", "rotate")
    assert f"{digest}  trusted until" in operator.does("ca", "show")

    def tells_of_the_new_one() -> bool:
        with operator.connects("op-f") as other:
            response = other.response
            return response is not None and response.headers[wire.CA_HEADER] != digest

    wait_until(tells_of_the_new_one, "the hub tells of its new CA, and who has the old one gets in", 10.0)
    assert operator.joins("op-g", operator.does("token", "create").strip()).returncode == 0
    operator.add_node("op-away")
    operator.server.kubectl("annotate", "node", "op-away", f"{INVENTORY}={encoded(Inventory(trusted_cas=(digest,)))}")
    declined = beehive("ca", "retire", "--config", str(operator.cloud.config))
    assert "1 node would be locked out and must join again: op-away" in declined.stderr
    assert f"{digest}  trusted until" in operator.does("ca", "show")
    with operator.connects("op-f") as session:
        operator.does("ca", "retire", "--yes")
        with pytest.raises(ConnectionClosed) as end:  # every node must authenticate again
            session.recv(timeout=10.0)
        assert end.value.rcvd is not None
        assert end.value.rcvd.code == 1012
    assert isinstance(refusal(operator, "op-f"), ConnectionClosed | EOFError | ssl.SSLError | ConnectionError)
    with operator.connects("op-g") as session:
        session.ping().wait(5)

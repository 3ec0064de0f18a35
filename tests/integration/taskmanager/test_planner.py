"""The planner on a real kube-apiserver: a job that raises, jobs left by KubeEdge, and digests from a real registry."""

import base64
import json
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import jwt
import pytest
import trustme
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, load_pem_private_key

from beehive.api.nodes.node import HISTORY
from beehive_demo.children import Child
from tests.support.fakes.edges import edge_node, names
from tests.support.fakes.jobs import NEW, OLD
from tests.support.fleets.scripted_agents import JOBS, RolloutEnvironment
from tests.support.samples.kubeedge_jobs import LEFT, leave, leave_jobs_of_kubeedge
from tests.support.servers.apiserver import ApiServer
from tests.support.servers.registry import Registry
from tests.vectors import vector

NODES = (*names(11), "edge-a", "edge-b")
TRIPPING = (sys.executable, "-m", "tests.support.fakes.faulty_cloud")


@pytest.fixture(scope="module")
def place(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RolloutEnvironment]:
    """A server with jobs that KubeEdge wrote under its CRD, which Beehive's CRD then replaced."""
    server = ApiServer.started(tmp_path_factory.mktemp("alone-apiserver"))
    try:
        leave_jobs_of_kubeedge(server)
        yield RolloutEnvironment(server, tmp_path_factory.mktemp("alone"), NODES)
    finally:
        server.remove()


@pytest.fixture
def field(place: RolloutEnvironment, tmp_path: Path) -> Iterator[RolloutEnvironment]:
    place.begin(tmp_path)
    try:
        yield place
    finally:
        place.end()


def condition(field: RolloutEnvironment, job: str, kind: str) -> dict[str, str]:
    found = [one for one in field.status(job).get("conditions", ()) if one["type"] == kind]
    return found[0] if found else {}


# ---- error isolation ------------------------------------------------------------------------------------------------


@pytest.mark.exhaustive
def test_job_that_raises_is_quarantined_and_others_continue(field: RolloutEnvironment) -> None:
    cloud = field.add_cloud()
    cloud.process = Child("the cloud", (*TRIPPING, "--mode", "cloud", "--config", str(cloud.config)), cloud.log)
    cloud.wait_until_ready()
    with field.edges(work=0.2) as edges:
        field.apply_job("trips", NODES[:2], concurrency=2)
        field.apply_job("north", NODES[2:4], concurrency=2)
        assert field.wait_for_end("north")["phase"] == "Completed"
        field.wait(lambda: condition(field, "trips", "Progressing"), "it is said on the job")
        progressing = condition(field, "trips", "Progressing")
        assert (progressing["status"], progressing["reason"]) == ("False", "SetAside")
        assert "no node is started until its spec changes (incident " in progressing["message"]
        mark = progressing["message"].rpartition("incident ")[2].rstrip(")")
        assert mark in cloud.log.read_text(), "who reads the log finds it"
        cloud.process.must_run()
        field.server.kubectl("patch", "nuj", "trips", "--type=merge", "-p", '{"spec":{"suspend":true}}')
        field.server.kubectl("patch", "nuj", "trips", "--type=merge", "-p", '{"spec":{"suspend":false}}')
        assert field.wait_for_end("trips")["phase"] == "Completed", "a change of its spec takes it up again"
        assert edges.saw().ran() == dict.fromkeys(NODES[:4], 1)
    for job in ("trips", "north"):
        field.server.kubectl("delete", "nuj", job, "--timeout=30s")


# ---- every outcome -----------------------------------------------------------------------------------------------

WORDS = {
    "edge-0002": (
        "RollbackFailed",
        "v1.22.0 does not start either: exited with code 1; repair it: keadm rollback edge",
        "",
    ),
    "edge-0003": ("CheckFailed", "disk: 0.2 GiB free on /etc/kubeedge, 2.0 GiB needed", OLD),
    "edge-0004": ("Rejected", "not before the harvest", OLD),
    "edge-0005": ("ConfirmationExpired", "its owner did not confirm within 1 h", OLD),
    "edge-0006": ("Interrupted", "interrupted 3 times in Check; nothing was changed", OLD),
    "edge-0007": ("", "", OLD),
    "edge-0008": ("Exploded\x1b[2J", "boom", NEW),
}
EVERY = {
    "ghost": ("Failure", "NotFound", "the Node does not exist"),
    "server": ("Skipped", "NotAnEdgeNode", "the node is not an edge node (label node-role.kubernetes.io/edge)"),
    "there": ("Skipped", "AlreadyAtVersion", "already at v1.23.0"),
    "newer": ("Skipped", "Newer", "runs v9.0.0, which is newer, and allowDowngrade is false"),
    "offline": ("Skipped", "NotConnected", "not connected since "),
    "edge-0000": ("Successful", None, None),
    "edge-0001": ("Failure", "RolledBack", "rolled back to v1.22.0: exited with code 1"),
    "edge-0002": ("Failure", "RollbackFailed", WORDS["edge-0002"][1]),
    "edge-0003": ("Failure", "CheckFailed", WORDS["edge-0003"][1]),
    "edge-0004": ("Skipped", "Rejected", WORDS["edge-0004"][1]),
    "edge-0005": ("Failure", "ConfirmationExpired", WORDS["edge-0005"][1]),
    "edge-0006": ("Failure", "Interrupted", WORDS["edge-0006"][1]),
    "edge-0007": ("Failure", "Unexplained",
                  "reports a successful upgrade but names 'v1.22.0'; expected v1.23.0"),
    "edge-0008": ("Failure", "Unexplained",
                  "ended with 'Exploded\\x1b[2J', which is not a reason code that a node may report; "
                  "its message: boom"),
    "edge-0009": ("Unknown", "TimedOut", "The node task has timed out: no report for 12 s"),
    "edge-0010": ("Skipped", "BudgetExceeded", "not started because the job's failure budget was exceeded"),
}  # fmt: skip


@pytest.mark.exhaustive
def test_kubectl_shows_every_node_outcome(field: RolloutEnvironment) -> None:
    """Each node has a phase, a reason code, a message and a time, and the job explains its result."""
    versions = {"server": OLD, "there": NEW, "newer": "v9.0.0", "offline": OLD}
    for name, version in versions.items():
        body = edge_node(name)
        body["status"]["nodeInfo"]["kubeletVersion"] = version
        body["metadata"]["labels"] = {} if name == "server" else body["metadata"]["labels"]
        assert field.server.request("POST", "/api/v1/nodes", body).status == 201
    cloud = field.add_cloud(taskmanager={"cloud": {"offlineAfter": "2s"}})
    cloud.start()
    cloud.wait_until_ready()
    with field.edges(work=6.0, failing=("edge-0001",), words=WORDS, silent=("edge-0009",)):
        time.sleep(2)  # The hub counts its sessions once a second, and `offlineAfter` begins again if there are more.
        field.apply_job("first", ("offline",))
        assert field.wait_for_end("first")["skipped"] == 1, "the hub is open for long enough to call somebody offline"
        field.apply_job("north", tuple(EVERY), concurrency=10, failureTolerate="50%", timeoutSeconds=12)
        field.wait(lambda: field.status("north").get("inProgress") == 10, "ten are at work")
        field.server.kubectl("patch", "nuj", "north", "--type=merge", "-p", '{"spec":{"suspend":true}}')
        status = field.wait_for_end("north", 60)
        description = field.server.kubectl("describe", "nuj", "north")
    assert (status["phase"], status["reason"], status["done"]) == ("Failure", "BudgetExceeded", "16/16")
    found = {one["nodeName"]: one for one in status["nodeStatus"]}
    for node, (phase, code, sentence) in EVERY.items():
        one = found[node]
        assert (one["phase"], one.get("reasonCode")) == (phase, code), one
        assert one["since"], one
        assert not sentence or one["reason"].startswith(sentence), one
        assert not sentence or sentence in description, node
    counted = {key: status.get(key, 0) for key in ("successful", "failed", "skipped", "unknown")}
    assert counted == {"successful": 1, "failed": 8, "skipped": 6, "unknown": 1}
    print(description)  # noqa: T201 - `pytest -s` shows it
    for path in (f"{JOBS}/north", f"{JOBS}/first", *(f"/api/v1/nodes/{name}" for name in versions)):
        assert field.server.request("DELETE", path).status == 200
    field.wait(lambda: field.server.request("GET", f"{JOBS}/north").status == 404, "the job is deleted")
    field.wait(lambda: field.server.request("GET", f"{JOBS}/first").status == 404, "the first too")


# ---- jobs left by KubeEdge ------------------------------------------------------------------------------------------


@pytest.mark.exhaustive
def test_job_finished_by_kubeedge_is_not_restarted(field: RolloutEnvironment) -> None:
    """This includes a status without a phase, as in v1alpha1. When in doubt, the planner starts nothing."""
    cloud = field.add_cloud()
    cloud.start()
    cloud.wait_until_ready()
    with field.edges(work=0.2) as edges:
        before = {name: field.job(name) for name in LEFT}
        field.apply_job("north", NODES[:2], concurrency=2)
        assert field.wait_for_end("north")["phase"] == "Completed", "the cloud is at work"
        time.sleep(3)  # allow several more reconciles
        saw = edges.saw()
    assert saw.ran() == dict.fromkeys(NODES[:2], 1)
    assert {one.node for one in saw.orders} == set(NODES[:2]), "nobody else was told anything"
    assert {name: field.job(name) for name in LEFT} == before
    assert "ended-in-v1alpha1 cannot be decoded and is ignored" in cloud.log.read_text()
    field.server.kubectl("delete", "nuj", "north", "--timeout=30s")


@pytest.mark.exhaustive
def test_unfinished_kubeedge_job_is_continued_once(own_apiserver: ApiServer, tmp_path: Path) -> None:
    """The cloud takes over a job in which edge-b has failed. It is killed during the job, and then continues."""
    leave_jobs_of_kubeedge(own_apiserver)
    left = vector("cr_v1alpha2_nodeupgradejob_in_progress")
    spec = {**left["spec"], "failureTolerate": "0.5", "timeoutSeconds": 60}
    leave(own_apiserver, JOBS, "left", {**left, "spec": spec})
    field = RolloutEnvironment(own_apiserver, tmp_path, ("edge-a", "edge-b"))
    version = spec["version"]
    cloud = field.add_cloud()
    try:
        cloud.start()
        cloud.wait_until_ready()
        with field.edges(work=3.0, words={"edge-a": ("", "", version)}) as edges:
            field.wait(lambda: entry(field, "left", "edge-a").get("attempt") == 1, "it is taken over")
            assert field.status("left")["done"] == "1/2"
            field.wait(field.held_nodes, "its node is cordoned")
            assert cloud.process
            cloud.process.kill()
            cloud.start()
            status = field.wait_for_end("left", 60)
            saw = edges.saw()
        assert (status["phase"], status["done"], status["successful"], status["failed"]) == ("Completed", "2/2", 1, 1)
        ended = entry(field, "left", "edge-a")
        assert (ended["phase"], ended["attempt"], ended["currentVersion"]) == ("Successful", 1, version)
        assert entry(field, "left", "edge-b")["reason"] == "the node is not ready", "as KubeEdge wrote it"
        assert saw.ran() == {"edge-a": 1}
        assert {one.node for one in saw.orders} == {"edge-a"}, "what had ended was told nothing"
        node = field.server.request("GET", "/api/v1/nodes/edge-a").json()
        assert node["metadata"]["annotations"][HISTORY] == f"v1.22.0->{version}"
    finally:
        field.end()


def entry(field: RolloutEnvironment, job: str, node: str) -> Any:
    return next(one for one in field.status(job)["nodeStatus"] if one["nodeName"] == node)


# ---- digests -----------------------------------------------------------------------------------------------------


class TokenRegistry:
    """A real registry with TLS that accepts only tokens which the test has signed."""

    def __init__(self, directory: Path) -> None:
        self.authority = trustme.CA()
        self.registry = Registry.started(directory)
        self.digest = self.registry.push("kubeedge/pack", "v1.23.0", [{"a": b"b"}])
        self.registry.process.stop()
        leaf = self.authority.issue_cert("127.0.0.1")
        self.authority.cert_pem.write_to_path(str(directory / "ca.crt"))
        leaf.private_key_and_cert_chain_pem.write_to_path(str(directory / "serving.pem"))
        self._key = load_pem_private_key(leaf.private_key_pem.bytes(), None)
        self._leaf = x509.load_pem_x509_certificate(leaf.cert_chain_pems[0].bytes())
        config = directory / "config.yml"
        config.write_text(
            f"{config.read_text()}"
            f"  tls: {{certificate: {directory}/serving.pem, key: {directory}/serving.pem}}\n"
            f"auth:\n  token:\n    realm: https://{self.registry.address}/token\n    service: pack\n    issuer: test\n"
            f"    rootcertbundle: {directory}/ca.crt\n"
        )
        self.registry.secure = True
        self.registry.start()

    def token(self, repository: str = "kubeedge/pack") -> str:
        """Return a token that allows pulling from this repository."""
        chain = [base64.b64encode(self._leaf.public_bytes(Encoding.DER)).decode()]
        now = int(time.time())
        access = [{"type": "repository", "name": repository, "actions": ["pull"]}]
        claims: dict[str, Any] = {"iss": "test", "aud": "pack", "sub": "cloud", "jti": "1", "access": access}
        claims |= {"nbf": now - 10, "iat": now - 10, "exp": now + 600}
        algorithm = "RS256" if "RSA" in type(self._key).__name__ else "ES256"
        return jwt.encode(claims, jwt.Key.load(self._key, algorithm), headers={"x5c": chain})


@pytest.fixture(scope="module")
def tokens(tmp_path_factory: pytest.TempPathFactory) -> Iterator[TokenRegistry]:
    made = TokenRegistry(tmp_path_factory.mktemp("token-registry"))
    yield made
    made.registry.remove()


def wait_until_refused(field: RolloutEnvironment, job: str) -> None:
    field.wait(lambda: field.status(job).get("phase") == "Failure", f"{job} is refused")


@pytest.mark.root
def test_digests_are_resolved_from_real_registry_without_leaking_token(
    field: RolloutEnvironment, tokens: TokenRegistry
) -> None:
    host = tokens.registry.address
    cloud = field.add_cloud(digests={"hosts": [host], "caFile": str(tokens.registry.ca_file)})
    cloud.start()
    cloud.wait_until_ready()
    image = {"image": "other.example.org/kubeedge/pack"}

    def pins(token: str, where: str = host) -> dict[str, Any]:
        return {"imageDigestGatter": {"registryAPI": {"host": where, "token": token}}, **image}

    bad = {
        "wrong-token": (pins("not.a.token"), "denied the pull (HTTP 401); check spec.imageDigestGatter"),
        "other-repository": (pins(tokens.token("kubeedge/other")), "denied the pull"),
        "no-such-tag": ({**pins(tokens.token()), "version": "v9.9.9"}, "has no kubeedge/pack:v9.9.9"),
        "not-listed": (pins(tokens.token(), "registry.example.org"), "add it to digests.hosts"),
    }
    with field.edges(work=0.2) as edges:
        field.apply_job("north", NODES[:2], concurrency=2, **pins(tokens.token()))
        status = field.wait_for_end("north")
        for name, (spec, sentence) in bad.items():
            field.apply_job(name, NODES[2:4], **spec)
            wait_until_refused(field, name)
            assert sentence in condition(field, name, "Accepted")["message"], name
        saw = edges.saw()
    expected = dict.fromkeys(("amd64", "arm64"), tokens.digest)
    assert (status["phase"], status["digests"]) == ("Completed", expected)
    assert [one.digests for one in saw.starts()] == [expected, expected]
    assert {one.node for one in saw.orders} == set(NODES[:2]), "nothing was started without a pin"
    assert tokens.token()[-40:] not in json.dumps([field.status(name) for name in ("north", *bad)])
    assert tokens.token()[-40:] not in cloud.log.read_text()
    for name in ("north", *bad):
        field.server.kubectl("delete", "nuj", name, "--timeout=30s")

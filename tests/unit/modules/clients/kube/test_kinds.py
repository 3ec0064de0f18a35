"""API paths, and the decoding of cached objects."""

import msgspec
import pytest

from beehive.api.objects.nodeupgradejob import JobStatus, NodeEntry
from modules.clients.kube import kinds
from modules.clients.kube.cache import Cache
from modules.clients.kube.kinds import JOBS, NODES, header, secrets_in
from modules.clients.kube.uncached import is_api_path
from tests.support.fakes.edges import edge_node
from tests.support.fakes.jobs import a_job, with_status


@pytest.mark.parametrize(
    ("path", "good"),
    [
        ("/api/v1/namespaces/kubeedge/pods/beehive-0", True),
        ("/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations/beehive", True),
        ("/api/v1/../../etc", False),
        ("/api/v1/nodes/a?dryRun=All", False),
        ("/api/v1/nodes/a#b", False),
        ("/api/v1//nodes", False),
        ("/api/v1/nodes/a%2fb", False),
        ("/api/v1/nodes/a b", False),
        ("/api/v1/nodes/a\n", False),
        ("/version", False),
        ("http://elsewhere/api/v1/nodes/a", False),
        ("", False),
    ],
)
def test_api_path_validation(path: str, good: bool) -> None:
    assert is_api_path(path) is good


@pytest.mark.parametrize("version", ["", "x", "-1", "1.5"])
def test_non_numeric_resource_version_is_rejected(version: str) -> None:
    raw = msgspec.json.encode({"metadata": {"name": "a", "resourceVersion": version}})
    with pytest.raises(ValueError, match="not a number"):
        NODES.read(raw)


def test_cached_secret_holds_only_a_hash() -> None:
    kind = secrets_in("kubeedge")
    body = {"metadata": {"name": "a", "resourceVersion": "7"}, "data": {"key": "c2VjcmV0"}}
    mark = kind.read(msgspec.json.encode(body))
    assert b"c2VjcmV0" not in msgspec.json.encode(mark)
    other = kind.read(msgspec.json.encode(body | {"data": {"key": "b3RoZXI="}}))
    assert not kind.equivalent(mark, other)


def test_job_decoding() -> None:
    raw = b'{"metadata":{"name":"a","resourceVersion":"7"},"spec":{"version":"v1.23.0","nodeNames":["n"],"retry":2}}'
    job = JOBS.read(raw)
    assert (job.spec.node_names, job.spec.retry, job.status.phase) == (("n",), 2, "")


@pytest.mark.parametrize("raw", [b"", b"7", b"{", b'{"metadata":7}', b'{"metadata":{"name":7}}'])
def test_header_of_invalid_object_is_empty(raw: bytes) -> None:
    assert header(raw).name == ""


@pytest.mark.parametrize(("phase", "copies"), [("InProgress", 3), ("Completed", 1), ("Failure", 1)])
def test_finished_job_deduplicates_strings(phase: str, copies: int) -> None:
    """A finished job stays cached until it is deleted. A running job is decoded too often to justify the work."""
    names = ("edge-a", "edge-b", "edge-c")
    entries = tuple(NodeEntry(node_name=name, phase="Successful", since="2026-01-01T00:00:00Z") for name in names)
    job = with_status(a_job(*names), JobStatus(phase=phase, node_status=entries))
    read = JOBS.read(msgspec.json.encode(job))
    assert read == job
    found = read.status.node_status or ()
    assert len({id(one.phase) for one in found}) == len({id(one.since) for one in found}) == copies
    named = {id(name) for name in read.spec.node_names or ()}
    assert ({id(one.node_name) for one in found} == named) == (copies == 1)


def test_node_after_a_heartbeat_is_current_and_shares_the_memory_of_the_old_state():
    cache, states, item = Cache(kinds.NODES.equivalent, kinds.NODES.share), [], edge_node("a")
    for version in "12":
        item["metadata"]["resourceVersion"] = version
        item["status"]["conditions"][0]["lastHeartbeatTime"] = f"2026-01-01T00:00:0{version}Z"
        states.append(kinds.NODES.read(msgspec.json.encode(item)))
        cache.put(states[-1])
    assert cache.get("a") == states[1]
    assert cache.get("a").metadata.labels is states[0].metadata.labels

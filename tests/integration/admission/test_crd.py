"""What the CRD accepts and rejects on a real kube-apiserver without the webhook, and with which messages."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests import TOP
from tests.support.servers.apiserver import ApiServer, remove_directory
from tests.support.servers.build import KUBE_APISERVER, OLD_KUBE_APISERVER
from tests.support.tools.waiting import wait_until
from tests.vectors import vector

ROOT = TOP
CRD = ROOT / "configs/crd/nodeupgradejobs.yaml"
EXAMPLES = sorted((ROOT / "configs/examples").glob("*.yaml"))
JOBS = "/apis/operations.kubeedge.io/v1alpha2/nodeupgradejobs"
A, B = "sha256:" + "a" * 64, "sha256:" + "b" * 64
API_SERVERS = {program.version: program for program in (KUBE_APISERVER, OLD_KUBE_APISERVER)}
"""These are one server when `TESTS_KUBERNETES` names the oldest version."""


@pytest.fixture(scope="module", params=API_SERVERS)
def apiserver(request, tmp_path_factory):
    """The newest and the oldest API server that are tested."""
    directory = tmp_path_factory.mktemp("apiserver")
    started = ApiServer.started(directory, API_SERVERS[request.param])
    yield started
    started.remove()
    remove_directory(directory)


@pytest.fixture(scope="module")
def server(apiserver: ApiServer) -> ApiServer:
    """The API server with the CRD, which is installed without a warning."""
    done = apiserver.kubectl_result("apply", "-f", str(CRD))
    assert (done.returncode, done.stderr) == (0, ""), done.stderr
    apiserver.kubectl(
        "wait", "--for=condition=Established", "--timeout=30s", "crd/nodeupgradejobs.operations.kubeedge.io"
    )
    wait_until(lambda: apiserver.request("GET", JOBS).status == 200, "the API server to serve the jobs", 20)
    return apiserver


@pytest.fixture
def jobs(server: ApiServer) -> Iterator[ApiServer]:
    """The API server with the CRD. All jobs are deleted before and after the test."""
    yield server
    server.request("DELETE", JOBS)
    for item in server.request("GET", JOBS).json()["items"]:
        server.request(
            "PATCH", f"{JOBS}/{item['metadata']['name']}", {"metadata": {"finalizers": None}},
            kind="application/merge-patch+json",
        )  # fmt: skip


def job(**fields: Any) -> dict[str, Any]:
    """Return a valid job with `fields` overridden. None removes a field, and NULL sets it to null."""
    spec = {"version": "v1.23.1", "nodeNames": ["edge-a"], **fields}
    spec = {key: (None if value is NULL else value) for key, value in spec.items() if value is not None}
    return {
        "apiVersion": "operations.kubeedge.io/v1alpha2",
        "kind": "NodeUpgradeJob",
        "metadata": {"name": "one"},
        "spec": spec,
    }


NULL = object()


def test_crd_has_no_structural_or_cost_violations(server: ApiServer) -> None:
    found = json.loads(server.kubectl("get", "crd", "nodeupgradejobs.operations.kubeedge.io", "-o", "json"))
    conditions = {one["type"]: one["status"] for one in found["status"]["conditions"]}
    assert conditions["Established"] == conditions["NamesAccepted"] == "True"
    assert "NonStructuralSchema" not in conditions


@pytest.mark.parametrize("path", EXAMPLES, ids=lambda path: path.name)
def test_the_examples_apply_under_strict_validation(jobs: ApiServer, path: Path) -> None:
    assert "created" in jobs.kubectl("apply", "--validate=strict", "-f", str(path))
    assert "unchanged" in jobs.kubectl("apply", "--validate=strict", "-f", str(path)), (
        "GitOps tools apply again and again"
    )


@pytest.mark.parametrize("name", ["cr_v1alpha2_nodeupgradejob_failure", "cr_v1alpha2_nodeupgradejob_in_progress"])
def test_kubeedge_jobs_and_statuses_apply_unchanged(jobs: ApiServer, name: str) -> None:
    written = vector(name)
    jobs.kubectl("apply", "--validate=strict", "-f", "-", stdin=json.dumps(written))
    status = jobs.request(
        "PUT", f"{JOBS}/job-1/status", jobs.request("GET", f"{JOBS}/job-1").json() | {"status": written["status"]}
    )
    assert status.status == 200, status.body
    stored = status.json()
    assert {key: stored["spec"][key] for key in written["spec"]} == written["spec"]
    for was, now in zip(written["status"]["nodeStatus"], stored["status"]["nodeStatus"], strict=True):
        assert {key: now[key] for key in was} == was
        assert (now["attempt"], now["revision"]) == (0, 0)


def test_every_recorded_kubeedge_job_state_can_be_stored(jobs: ApiServer) -> None:
    for _, _, _, part, state in vector("captured_nodeupgradejob_status_history"):
        meta = {"name": "j1", "finalizers": state["metadata"].get("finalizers", [])}
        if part is None and jobs.request("GET", f"{JOBS}/j1").status == 404:
            assert jobs.request("POST", JOBS, state | {"metadata": meta}).status == 201
        current = jobs.request("GET", f"{JOBS}/j1").json()
        answer = jobs.request("PUT", f"{JOBS}/j1/status", current | {"status": state.get("status")})
        assert answer.status == 200, answer.body


def test_defaults_are_filled_in(jobs: ApiServer) -> None:
    stored = jobs.request("POST", JOBS, job()).json()["spec"]
    assert stored == {
        "version": "v1.23.1", "nodeNames": ["edge-a"], "image": "kubeedge/installation-package", "upgradeTool": "keadm",
        "timeoutSeconds": 300, "concurrency": 1, "failureTolerate": "0.1", "requireConfirmation": False,
        "onOffline": "Skip", "allowDowngrade": False, "suspend": False, "abort": False, "retry": 0,
    }  # fmt: skip


GOOD: list[dict[str, Any]] = [
    {"version": "1.12.1"},
    {"version": "v1.30.4+k3s1"},
    {"version": "v1.23.1-acme.5"},
    {"imageDigestGatter": NULL},
    {"imageDigestGatter": {"amd64": A, "arm64": "", "digests": {"arm/v7": B}}},
    {"imageDigestGatter": {"registryAPI": {"host": "r.io:5000", "token": "t"}}},
    {"timeoutSeconds": 0},
    {"failureTolerate": "12.5%"},
    {"failureTolerate": ""},
    {"image": ""},
    {"image": "host:5000/a/b:tag"},
    {"nodeNames": None, "labelSelector": {}},
    {"nodeNames": [], "labelSelector": {"matchExpressions": [{"key": "a", "operator": "Exists"}]}},
    {"nodeNames": [f"edge-{i}" for i in range(5000)]},
]


@pytest.mark.parametrize("fields", GOOD, ids=[f"{'-'.join(fields)}-{n}" for n, fields in enumerate(GOOD)])
def test_valid_job_is_accepted(jobs: ApiServer, fields: dict[str, Any]) -> None:
    answer = jobs.request("POST", JOBS, job(**fields))
    assert answer.status == 201, answer.body


_ONE_OF = "give exactly one of nodeNames and labelSelector"
_VERSION = "not a version; write one like v1.23.0"
_IMAGE = "not the name of an image repository; write one like kubeedge/installation-package"
_DIGEST = "not a digest; write sha256: and 64 digits of 0-9 and a-f"
_SHARE = "neither a ratio from 0 to 1 nor a percentage; write one like 0.1 or 10%"
BAD: list[tuple[dict[str, Any], str, str]] = [
    ({"labelSelector": {}}, "spec", _ONE_OF),
    ({"nodeNames": None}, "spec", _ONE_OF),
    ({"nodeNames": []}, "spec", _ONE_OF),
    ({"version": None, "nodeNames": None, "image": "a/b"}, "spec.version", "Required value"),
    ({"nodeNames": ["n"] * 5001}, "spec.nodeNames", "must have at most 5000 items"),
    *(({"nodeNames": [name]}, "spec.nodeNames[0]", "should match") for name in ("a/b", "..", "a\nb", "A", "")),
    ({"nodeNames": ["x" * 254]}, "spec.nodeNames[0]", "than 253"),
    *(({"version": v}, "spec.version", _VERSION) for v in ("v1", "latest", "v1.2.3\n", "v١.٢.٣", "", "v1.2.3;id")),
    ({"version": "v1.9.789.46", "target": "edgecore"}, "spec", f"version: {_VERSION}"),
    ({"version": "v1.2"}, "spec", f"version: {_VERSION}"),
    ({"version": "v1.2." + "3" * 300}, "spec.version", "than 63"),
    *(({"image": i}, "spec.image", _IMAGE) for i in ("me:pw@r.io/a/b", "https://r.io/a/b", "a/b c", "package", "a/B")),
    *(({"imageDigestGatter": {"amd64": d}}, "spec.imageDigestGatter.amd64", _DIGEST)
      for d in (A[:-1], "sha256:" + "A" * 64, "sha512:" + "a" * 64)),
    ({"imageDigestGatter": {"digests": {"riscv64": "x"}}}, "spec.imageDigestGatter.digests[riscv64]", _DIGEST),
    ({"imageDigestGatter": {"registryAPI": {"host": "http://r.io", "token": ""}}},
     "spec.imageDigestGatter.registryAPI.host", "not a host; write one like registry.io:5000, without a scheme"),
    *(({"failureTolerate": t}, "spec.failureTolerate", _SHARE)
      for t in ("10", "-1%", "101%", "NaN", "0.1%x", "1.1", "1e-1", " 0.1")),
    ({"concurrency": 0}, "spec.concurrency", "should be greater than or equal to 1"),
    ({"concurrency": -1}, "spec.concurrency", "should be greater than or equal to 1"),
    ({"concurrency": 2**31}, "spec.concurrency", "should be less than or equal to 2147483647"),
    ({"timeoutSeconds": -1}, "spec.timeoutSeconds", "should be greater than or equal to 0"),
    ({"timeoutSeconds": 2**31}, "spec.timeoutSeconds", "should be less than or equal to 2147483647"),
    ({"checkItems": ["gpu"]}, "spec.checkItems[0]", 'supported values: "cpu", "mem", "disk"'),
    ({"onOffline": "skip"}, "spec.onOffline", 'supported values: "Skip", "Wait", "Fail"'),
    ({"upgradeTool": "../keadm"}, "spec.upgradeTool", "not the name of a provider; write one like keadm"),
    ({"nodeNames": None, "labelSelector": {"matchExpressions": [{"key": "a", "operator": "In"}]}},
     "spec.labelSelector.matchExpressions[0]", "In and NotIn need values, Exists and DoesNotExist take none"),
    ({"nodeNames": None, "labelSelector": {"matchExpressions": [{"key": "a", "operator": "Is"}]}},
     "spec.labelSelector.matchExpressions[0].operator", "supported values"),
]  # fmt: skip


@pytest.mark.parametrize(
    ("fields", "where", "message"), BAD, ids=[f"{where}-{n}" for n, (_, where, _) in enumerate(BAD)]
)
def test_invalid_job_is_rejected_with_its_message(
    jobs: ApiServer, fields: dict[str, Any], where: str, message: str
) -> None:
    refusal = jobs.request("POST", JOBS, job(**fields))
    assert refusal.status == 422, refusal.body
    causes = {cause["field"]: cause["message"] for cause in refusal.json()["details"]["causes"]}
    assert message in causes[where], causes


@pytest.mark.parametrize("version", ["2.90", "v1.9.789.46"])
def test_own_target_may_have_two_or_four_numbers(jobs: ApiServer, version: str) -> None:
    assert jobs.request("POST", f"{JOBS}?dryRun=All", job(version=version, target="broker")).status == 201


def test_name_length_leaves_room_for_event_names(jobs: ApiServer) -> None:
    assert jobs.request("POST", f"{JOBS}?dryRun=All", job() | {"metadata": {"name": "x" * 200}}).status == 201
    refusal = jobs.request("POST", f"{JOBS}?dryRun=All", job() | {"metadata": {"name": "x" * 201}})
    assert refusal.status == 422
    assert (
        "the name of a job has at most 200 characters, because its Events are named after it"
        in refusal.json()["message"]
    )


def test_an_unknown_field_is_refused_by_strict_validation(jobs: ApiServer) -> None:
    done = jobs.kubectl_result(
        "create", "--validate=strict", "-f", "-", stdin=json.dumps(job(timeoutSecondsOnEachNode=3))
    )
    assert done.returncode == 1
    assert 'unknown field "spec.timeoutSecondsOnEachNode"' in done.stderr


def test_rejection_message_is_readable(jobs: ApiServer) -> None:
    bad = job(version="latest", labelSelector={"matchLabels": {"a": "b"}})
    done = jobs.kubectl_result("apply", "-f", "-", stdin=json.dumps(bad))
    assert done.returncode == 1
    assert [without_value(line) for line in done.stderr.splitlines()] == [
        'The NodeUpgradeJob "one" is invalid: ',
        f"* spec: {_ONE_OF}",
        f'* spec.version: "latest" is {_VERSION}',
    ]


def without_value(message):
    """Remove the prefix that API servers put before a rule's message. It may name a type, but never shows a spec."""
    return re.sub(r'Invalid value: (("object"|"string"|"boolean"|"integer"|"latest"|false|\d+): )?', "", message)


_LATER = "cannot change after creation (only abort, retry, suspend and the TTL can); create a new job"
CHANGES: list[tuple[dict[str, Any], dict[str, Any], str, str]] = [
    ({}, {"version": "v1.23.2"}, "spec", f"version {_LATER}"),
    ({}, {"nodeNames": ["edge-a", "edge-b"]}, "spec", f"nodeNames {_LATER}"),
    ({}, {"image": "a/b"}, "spec", f"image {_LATER}"),
    ({}, {"concurrency": 2}, "spec", f"concurrency {_LATER}"),
    ({}, {"timeoutSeconds": 2}, "spec", f"timeoutSeconds {_LATER}"),
    ({}, {"failureTolerate": "1"}, "spec", f"failureTolerate {_LATER}"),
    ({}, {"upgradeTool": "other"}, "spec", f"upgradeTool {_LATER}"),
    ({}, {"checkItems": ["cpu"]}, "spec", f"checkItems {_LATER}"),
    ({}, {"requireConfirmation": True}, "spec", f"requireConfirmation {_LATER}"),
    ({}, {"onOffline": "Wait"}, "spec", f"onOffline {_LATER}"),
    ({}, {"allowDowngrade": True}, "spec", f"allowDowngrade {_LATER}"),
    ({}, {"imageDigestGatter": {"amd64": A}}, "spec", f"imageDigestGatter {_LATER}"),
    ({"imageDigestGatter": {"amd64": A}}, {"imageDigestGatter": {"amd64": B}}, "spec", f"imageDigestGatter {_LATER}"),
    ({"imageDigestGatter": {"amd64": A}}, {"imageDigestGatter": NULL}, "spec", f"imageDigestGatter {_LATER}"),
    ({"nodeNames": None, "labelSelector": {"matchLabels": {"a": "b"}}}, {"labelSelector": {"matchLabels": {"a": "c"}}},
     "spec", f"labelSelector {_LATER}"),
    ({"abort": True}, {"abort": False}, "spec.abort", "an abort cannot be undone; create a new job"),
    ({"abort": True}, {"retry": 1}, "spec", "retry cannot change in an aborted job; create a new job"),
    ({}, {"abort": True, "retry": 1}, "spec", "retry cannot change in an aborted job; create a new job"),
]  # fmt: skip


def merge(jobs: ApiServer, fields: dict[str, Any]) -> Any:
    """Update the spec with a merge patch, or with a PUT if a field is NULL, because a merge patch would delete it."""
    if any(value is NULL for value in fields.values()):
        current = jobs.request("GET", f"{JOBS}/one").json()
        current["spec"] |= {key: None if value is NULL else value for key, value in fields.items()}
        return jobs.request("PUT", f"{JOBS}/one", current)
    return jobs.request("PATCH", f"{JOBS}/one", {"spec": fields}, kind="application/merge-patch+json")


@pytest.mark.parametrize(
    ("born", "change", "where", "message"), CHANGES, ids=[f"{c[2]}-{n}" for n, c in enumerate(CHANGES)]
)
def test_change_to_immutable_field_is_rejected_at_that_field(
    jobs: ApiServer, born: dict[str, Any], change: dict[str, Any], where: str, message: str
) -> None:
    assert jobs.request("POST", JOBS, job(**born)).status == 201
    refusal = merge(jobs, change)
    assert refusal.status == 422, refusal.body
    causes = refusal.json()["details"]["causes"]
    assert [(cause["field"], without_value(cause["message"])) for cause in causes] == [(where, message)]


def test_retry_cannot_be_raised_until_its_attempt_overflows(jobs: ApiServer) -> None:
    assert jobs.request("POST", JOBS, job()).status == 201
    assert b"it can be at most 2147483646" in merge(jobs, {"retry": 2**31 - 1}).body
    assert merge(jobs, {"retry": 2**31 - 2}).status == 200
    jobs.request("DELETE", JOBS)
    assert jobs.request("POST", JOBS, job(retry=2**31 - 1)).status == 201, "the webhook and the controller refuse it"
    assert merge(jobs, {"abort": True}).status == 200, "a job that an earlier release accepted can be ended"


def test_window_is_stored_as_it_was_typed_and_an_error_names_the_wrong_part(jobs: ApiServer) -> None:
    typed = {"days": ["saturday", "sat", "Mon-Fri"], "start": "9:00", "end": "4:00", "timeZone": "europe/berlin"}
    refusal = jobs.request("POST", JOBS, job(windows=[typed | {"days": ["Sat", "Mon-Fry"]}])).json()["message"]
    assert re.search(r'windows\[0\]\.days\[1\].*"Mon-Fry" is not a day or a range', refusal)
    assert jobs.request("POST", JOBS, job(windows=[typed])).json()["spec"]["windows"] == [typed]


def test_mutable_fields_can_change_and_retry_only_increases(jobs: ApiServer) -> None:
    assert jobs.request("POST", JOBS, job()).status == 201
    for change in ({"suspend": True}, {"retry": 1}, {"suspend": False, "retry": 4}):
        assert merge(jobs, change).status == 200
    refusal = merge(jobs, {"retry": 3})
    assert without_value(refusal.json()["details"]["causes"][0]["message"]) == "it can only increase"
    assert merge(jobs, {"abort": True}).status == 200


@pytest.mark.parametrize(
    "was", [{}, {"imageDigestGatter": NULL}, {"nodeNames": [], "labelSelector": {}, "checkItems": []}]
)
def test_go_client_round_trip_changes_nothing(jobs: ApiServer, was: dict[str, Any]) -> None:
    """A Go client sends null for an unset imageDigestGatter, and omits empty lists."""
    stored = jobs.request("POST", JOBS, job(**was)).json()
    stored["spec"] = {key: value for key, value in stored["spec"].items() if value != []} | {"imageDigestGatter": None}
    stored["metadata"]["finalizers"] = ["kubeedge.io/nodeupgradejob-controller"]
    answer = jobs.request("PUT", f"{JOBS}/one", stored)
    assert answer.status == 200, answer.body


def test_metadata_of_job_stored_before_the_rules_can_change(jobs: ApiServer) -> None:
    """KubeEdge's CRD has no validation rules. It must remain possible to remove the finalizer of such a job."""
    crd = json.loads(jobs.kubectl("get", "crd", "nodeupgradejobs.operations.kubeedge.io", "-o", "json"))
    loose = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    path = "/spec/versions/0/schema/openAPIV3Schema"
    old = crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
    url = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/nodeupgradejobs.operations.kubeedge.io"
    kind = "application/json-patch+json"
    bad = job(version="latest", concurrency=-3, labelSelector={}, failureTolerate="NaN")
    bad["metadata"]["finalizers"] = ["kubeedge.io/nodeupgradejob-controller"]
    assert jobs.request("PATCH", url, [{"op": "replace", "path": path, "value": loose}], kind=kind).status == 200
    try:
        wait_until(lambda: jobs.request("POST", JOBS, bad).status == 201, "the loose schema to take the bad job", 20)
    finally:
        assert jobs.request("PATCH", url, [{"op": "replace", "path": path, "value": old}], kind=kind).status == 200
    probe = job(version="latest") | {"metadata": {"name": "probe"}}
    wait_until(lambda: jobs.request("POST", f"{JOBS}?dryRun=All", probe).status == 422, "our schema to be back", 20)
    labelled = {"metadata": {"labels": {"a": "b"}, "finalizers": None}}
    answer = jobs.request("PATCH", f"{JOBS}/one", labelled, kind="application/merge-patch+json")
    if int(jobs.request("GET", "/version").json()["minor"]) < 30:
        # Without validation ratcheting it is refused; docs/install/beside-kubeedge.md says to delete such jobs first.
        assert answer.status == 422, answer.body
        jobs.etcd.ctl("del", "/registry/operations.kubeedge.io/nodeupgradejobs/one")
    else:
        assert answer.status == 200, answer.body


@pytest.mark.exhaustive
def test_the_largest_job_can_be_changed_and_its_status_written(jobs: ApiServer) -> None:
    names = [f"edge-{i:04}-in-hall-north" for i in range(4000)]
    assert jobs.request("POST", JOBS, job(nodeNames=names)).status == 201
    assert merge(jobs, {"suspend": True}).status == 200
    entries = [{"nodeName": name, "phase": "Pending", "since": "2026-11-29T20:31:07Z"} for name in names]
    operation = {"op": "add", "path": "/status", "value": {"phase": "Init", "nodeStatus": entries}}
    answer = jobs.request("PATCH", f"{JOBS}/one/status", [operation], kind="application/json-patch+json")
    assert answer.status == 200, answer.body
    assert answer.json()["status"]["nodeStatus"][3999]["attempt"] == 0


def test_columns_short_name_and_category(jobs: ApiServer) -> None:
    jobs.request("POST", JOBS, job())
    status = {"phase": "InProgress", "done": "7/10", "failed": 1, "waiting": "for edge-a", "reason": "none"}
    jobs.request("PATCH", f"{JOBS}/one/status", {"status": status}, kind="application/merge-patch+json")
    narrow = jobs.kubectl("get", "nuj").splitlines()
    assert narrow[0].split() == ["NAME", "VERSION", "PHASE", "DONE", "FAILED", "UPGRADED", "SKIPPED", "AGE"]
    assert narrow[1].split()[:5] == ["one", "v1.23.1", "InProgress", "7/10", "1"]
    wide = jobs.kubectl("get", "beehive", "-o", "wide").splitlines()
    assert wide[0].split() == [
        "NAME",
        "VERSION",
        "PHASE",
        "DONE",
        "FAILED",
        "UPGRADED",
        "SKIPPED",
        "AGE",
        "WAITING",
        "REASON",
    ]
    assert "for edge-a" in wide[1]


def test_kubectl_explain_shows_meaning_unit_and_default(server: ApiServer) -> None:
    explanation = " ".join(server.kubectl("explain", "nuj.spec.failureTolerate").split())
    assert "FIELD: failureTolerate <string>" in explanation
    assert "a ratio from 0 to 1 such as 0.1, or a percentage such as 10%" in explanation
    assert "Default 0.1." in explanation
    explanation = " ".join(server.kubectl("explain", "nuj.spec.timeoutSeconds").split())
    assert "FIELD: timeoutSeconds <integer>" in explanation
    assert "Seconds that a node may go without" in explanation
    assert "rolled back" in server.kubectl("explain", "nuj.status.failed")

"""KubeEdge's CRD, and jobs in the states in which its controllers leave them."""

from collections.abc import Mapping
from typing import Any

from beehive.api.crd.upgrade_job_crd import crd
from tests.support.fleets.scripted_agents import JOBS
from tests.support.servers.apiserver import ApiServer
from tests.vectors import vector

OLD_JOBS = "/apis/operations.kubeedge.io/v1alpha1/nodeupgradejobs"


def _object(**properties: Any) -> dict[str, Any]:
    return {"type": "object", "properties": properties}


def kubeedges_crd() -> dict[str, Any]:
    """Return the CRD as KubeEdge defines it, with both versions, no conversion and no defaults."""
    text, number = {"type": "string"}, {"type": "integer", "format": "int32"}
    names_ = {"type": "array", "items": text}
    spec = _object(
        version=text, timeoutSeconds=number, nodeNames=names_, image=text, concurrency=number, checkItems=names_,
        failureTolerate=text, requireConfirmation={"type": "boolean"},
        imageDigestGatter={"type": "object", "properties": dict.fromkeys(("value", "amd64", "arm64"), text)},
    )  # fmt: skip
    old = dict.fromkeys(("state", "event", "action", "reason", "time", "currentVersion", "historicVersion"), text)
    result = _object(action=text, status=text, reason=text, time=text)
    entry = _object(nodeName=text, phase=text, actionFlow={"type": "array", "items": result}, **old)
    status = {**_object(**old, phase=text, nodeStatus={"type": "array", "items": entry}), "required": ["phase"]}
    plain = _object(nodeName=text, **old)
    first = _object(**old, nodeStatus={"type": "array", "items": plain})
    meta = {"apiVersion": text, "kind": text, "metadata": {"type": "object"}, "spec": spec}
    return {
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": "nodeupgradejobs.operations.kubeedge.io"},
        "spec": {
            "group": "operations.kubeedge.io", "scope": "Cluster",
            "names": {"kind": "NodeUpgradeJob", "plural": "nodeupgradejobs", "singular": "nodeupgradejob"},
            "versions": [
                {"name": name, "served": True, "storage": name == "v1alpha2", "subresources": {"status": {}},
                 "schema": {"openAPIV3Schema": _object(**meta, status=shape)}}
                for name, shape in (("v1alpha1", first), ("v1alpha2", status))
            ],
        },
    }  # fmt: skip


LEFT = {
    "ended-in-v1alpha1": (OLD_JOBS, "cr_v1alpha1_nodeupgradejob"),
    "ended-in-v1alpha2": (JOBS, "cr_v1alpha2_nodeupgradejob_failure"),
}


def leave_jobs_of_kubeedge(server: ApiServer) -> None:
    """Install KubeEdge's CRD, create its leftover jobs, and then apply Beehive's CRD over it."""
    server.apply(kubeedges_crd())
    server.kubectl("wait", "--for=condition=Established", f"crd/{crd()['metadata']['name']}", "--timeout=30s")  # type: ignore[index]
    for name, (path, kind) in LEFT.items():
        body = vector(kind)
        pins: dict[str, Any] = {}  # KubeEdge's clients write null, which kube-apiserver drops
        leave(server, path, name, {**body, "spec": {**body["spec"], "imageDigestGatter": pins}})


def leave(server: ApiServer, path: str, name: str, job: Mapping[str, Any]) -> None:
    """Create a job and write its status."""
    made = server.request("POST", path, {**job, "metadata": {"name": name}})
    assert made.status == 201, made
    answer = server.request("PUT", f"{path}/{name}/status", {**made.json(), "status": job["status"]})
    assert answer.status == 200, answer
    assert answer.json()["status"] == job["status"], "as it was stored"

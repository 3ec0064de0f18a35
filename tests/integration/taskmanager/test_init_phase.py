"""The cloud side detects CloudCore by its API group, with only the shipped permissions."""

import json
from urllib.request import Request, urlopen

JOBS = "/apis/operations.kubeedge.io/v1alpha2/nodeupgradejobs"
OBJECT_SYNCS = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "objectsyncs.reliablesyncs.kubeedge.io"},
    "spec": {
        "group": "reliablesyncs.kubeedge.io",
        "scope": "Namespaced",
        "names": {"kind": "ObjectSync", "plural": "objectsyncs"},
        "versions": [
            {"name": "v1alpha1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}
        ],
    },
}


def phases_of_a_job(fleet, name):
    """Create a job whose node does not exist, and return each phase in which it was stored."""
    server, phases = fleet.server, {}
    version = server.request("GET", JOBS).json()["metadata"]["resourceVersion"]
    fleet.apply_job(name, nodeNames=["missing"])
    url = f"{server.url}{JOBS}?watch=1&resourceVersion={version}&fieldSelector=metadata.name={name}"
    request = Request(url, headers={"Authorization": f"Bearer {server.admin_token}"})
    with urlopen(request, timeout=120, context=server.tls()) as watch:
        while "Failure" not in phases:
            phases[json.loads(watch.readline())["object"].get("status", {}).get("phase", "")] = True
    return list(phases)


def test_init_is_skipped_once_cloudcore_is_installed(fleet):
    assert phases_of_a_job(fleet, "alone") == ["", "Init", "Failure"]
    fleet.cloud.end()
    fleet.server.apply(OBJECT_SYNCS)
    fleet.server.kubectl("wait", "--for=condition=Established", f"crd/{OBJECT_SYNCS['metadata']['name']}")
    fleet.cloud.start()
    assert phases_of_a_job(fleet, "beside") == ["", "InProgress", "Failure"]

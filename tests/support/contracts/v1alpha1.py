"""KubeEdge's v1alpha1 sample from the manual, which must work on kube-apiserver and on the demo's API server alike."""

import re

import yaml

from tests import TOP

PAGE = TOP / "docs/guarantees/kubeedge-compatibility.md"
RESOURCE = "nodeupgradejobs.v1alpha1.operations.kubeedge.io"
SAMPLE, _STATUS, _NODE = re.findall(r"```yaml\n(.*?)```", PAGE.read_text(), re.DOTALL)
DOCUMENTED_STATUS = yaml.safe_load(_STATUS)["status"]
DOCUMENTED_ANNOTATIONS = yaml.safe_load(_NODE)["metadata"]["annotations"]


def apply_sample(kubectl):
    """Type the manual's commands, and return the finished job in v1alpha1. `kubectl` returns a command's output."""
    assert "created" in kubectl("apply", "-f", "-", stdin=SAMPLE)
    kubectl("wait", "--for=condition=Complete", "nuj/upgrade-example", "--timeout=60s")
    assert "unchanged" in kubectl("apply", "-f", "-", stdin=SAMPLE)
    assert "configured" in kubectl("apply", "-f", "-", stdin=SAMPLE.replace("metadata:", "metadata:\n  labels: {a: b}"))
    assert "upgrade-example" in kubectl("get", RESOURCE, "-l", "a=b")
    job = yaml.safe_load(kubectl("get", RESOURCE, "upgrade-example", "-o", "yaml"))
    assert job["apiVersion"] == "operations.kubeedge.io/v1alpha1"
    assert job["spec"].items() >= yaml.safe_load(SAMPLE)["spec"].items()
    assert job["status"]["state"] == "completed"
    assert yaml.safe_load(kubectl("get", "nuj", "upgrade-example", "-o", "yaml"))["status"]["phase"] == "Completed"
    return job

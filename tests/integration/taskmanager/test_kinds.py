"""ImagePrePullJob and ConfigUpdateJob on a real API server: their CRDs, the controller and the commands."""

import json

import pytest

from tests.support.fleets.real_agents import beehive
from tests.support.servers.apiserver import KubectlError
from tests.support.tools.waiting import wait_until

pytestmark = pytest.mark.timeout(300)

GROUP = "operations.kubeedge.io"
EDGE = {"node-role.kubernetes.io/edge": ""}


def a_job(kind, name, spec, version="v1alpha2", **metadata):
    return {"apiVersion": f"{GROUP}/{version}", "kind": kind, "metadata": {"name": name, **metadata}, "spec": spec}


def install(server, plural):
    server.kubectl("apply", "--server-side", "--force-conflicts", "-f", "-", stdin=beehive("crd", plural).stdout)
    server.kubectl("wait", "--for=condition=Established", f"crd/{plural}.{GROUP}")


def install_permissive(server, kind):
    """Install a CRD like KubeEdge's, which knows none of Beehive's fields."""
    texts = {"type": "object", "additionalProperties": {"type": "string"}}
    spec = {"updateFields": texts, "nodeNames": {"type": "array", "items": {"type": "string"}}}
    parts = {"spec": spec, "status": {"phase": {"type": "string"}}}
    schema = {
        "type": "object",
        "properties": {key: {"type": "object", "properties": one} for key, one in parts.items()},
    }
    version = {"name": "v1alpha2", "served": True, "storage": True, "subresources": {"status": {}}}
    plural = f"{kind.lower()}s"
    server.apply(
        {
            "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": f"{plural}.{GROUP}"},
            "spec": {
                "group": GROUP, "scope": "Cluster", "names": {"kind": kind, "plural": plural},
                "versions": [version | {"schema": {"openAPIV3Schema": schema}}],
            },
        }
    )  # fmt: skip
    server.kubectl("wait", "--for=condition=Established", f"crd/{plural}.{GROUP}")


def test_optional_kinds_are_adopted_and_operated_like_upgrades(fleet):
    server = fleet.server

    def job(*arguments, code=0):
        done = beehive("job", *arguments, "--kubeconfig", str(server.kubeconfig))
        assert done.returncode == code, done.stdout + done.stderr
        return done.stdout + done.stderr

    def status(reference):
        return json.loads(server.kubectl("get", reference, "-o", "json")).get("status", {})

    fleet.add_node("edge-1", EDGE)
    pull = ("create", "same", "--pull", "nginx:1.27", "--nodes", "edge-1,ghost", "--on-offline", "Wait", "--yes")
    assert "beehive crd imageprepulljobs | kubectl apply -f -" in job(*pull, code=1)

    # A job under KubeEdge's CRD is left alone until Beehive's replaces it, while the cloud keeps running.
    install_permissive(server, "ConfigUpdateJob")
    server.apply(a_job("ConfigUpdateJob", "same", {"updateFields": {"a.b": "1"}, "nodeNames": ["edge-1"]}))
    wait_until(lambda: "beehive crd configupdatejobs | kubectl" in fleet.cloud.log.read_text(), "The advice", 60)
    assert status("configupdatejobs/same") == {}
    for plural in ("imageprepulljobs", "configupdatejobs"):
        install(server, plural)
    assert "beehive job watch ippj/same" in job(*pull, "--tolerate", "1")
    wait_until(lambda: status("ippj/same").get("done") == "1/2", "The start of the pull", 60)
    wait_until(lambda: status("configupdatejobs/same").get("total") == 1, "The start of the update", 90)

    assert "write ippj/same or cuj/same" in job("suspend", "same", code=1)
    job("suspend", "ippj/same")
    wait_until(lambda: "suspended" in status("ippj/same")["waiting"], "The suspension", 30)
    listed = [line.split()[:3] for line in job("list").splitlines()[1:]]
    assert sorted(listed) == [["cuj/same", "set", "a.b"], ["ippj/same", "pull", "nginx:1.27"]]
    assert json.loads(job("list", "-o", "json"))["items"] == []
    assert "beehive job resume ippj/same" in job("describe", "ippj/same")
    assert "only upgrades and configuration updates can" in job("rollback", "ippj/same", code=1)

    change = json.dumps({"spec": {"imagePrePullTemplate": {"images": ["other"]}}})
    with pytest.raises(KubectlError, match="images cannot change after creation"):
        server.kubectl("patch", "ippj/same", "--type=merge", "-p", change)
    server.kubectl("patch", "ippj/same", "--type=merge", "-p", '{"spec":{"ttlSecondsAfterFinished":0}}')
    job("abort", "ippj/same", "--yes")
    server.kubectl("wait", "--for=delete", "ippj/same", "--timeout=60s")
    assert "Aborted" in server.kubectl("get", "events", "--field-selector", "involvedObject.kind=ImagePrePullJob")
    job("delete", "same", "--yes")
    server.kubectl("wait", "--for=delete", "configupdatejobs/same", "--timeout=60s")

    # A copy from a backup is held.
    spec = {"updateFields": {"a.b": "1"}, "nodeNames": ["edge-1"]}
    server.apply(a_job("ConfigUpdateJob", "restored", spec, annotations={"beehive/original-uid": "another"}))
    wait_until(
        lambda: "job resume cuj/restored" in status("configupdatejobs/restored").get("waiting", ""), "The hold", 30
    )

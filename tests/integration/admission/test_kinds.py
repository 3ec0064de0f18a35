"""A real kube-apiserver with the CRDs of ImagePrePullJob and ConfigUpdateJob, and with the webhook."""

import asyncio
import json

import pytest

from beehive.api.objects.kinds import OPTIONAL_KINDS
from tests.support.admission.webhook import CONFIGS, GROUP, MERGE, call, installed, kubectl, webhook
from tests.support.servers.apiserver import ApiServer
from tests.support.servers.build import OLD_KUBE_APISERVER

PULL = {"images": ["busybox:latest"], "nodeNames": ["edge-a"], "timeoutSeconds": 300, "retryTimes": 1}


def a_job(kind, spec, version="v1alpha2"):
    return {"apiVersion": f"operations.kubeedge.io/{version}", "kind": kind, "metadata": {"name": "a"}, "spec": spec}


def install(server):
    for kind in OPTIONAL_KINDS:
        server.kubectl("apply", "-f", str(CONFIGS / f"crd/{kind.plural}.yaml"))
        server.kubectl("wait", "--for=condition=Established", f"crd/{kind.crd_name}")


async def test_kubeedges_forms_are_accepted_and_mistakes_are_named(own_apiserver):
    server = own_apiserver
    token = installed(server)
    install(server)

    async def apply(item):
        return await kubectl(server, "apply", "-f", "-", stdin=json.dumps(item))

    async with webhook(server, token):
        old = a_job("ImagePrePullJob", {"imagePrePullTemplate": PULL}, "v1alpha1")
        async with asyncio.timeout(60):  # The API server learns of the conversion webhook with a delay.
            while (await apply(old)).returncode:
                continue
        path = f"{GROUP}/v1alpha2/imageprepulljobs/a"
        assert (await call(server, "GET", path)).json()["spec"]["imagePrePullTemplate"].items() >= PULL.items()
        entry = {"nodeName": "edge-a", "phase": "Successful", "imageStatus": [{"image": "b", "status": "True"}]}
        await call(
            server, "PATCH", f"{path}/status", {"status": {"phase": "Completed", "nodeStatus": [entry]}}, kind=MERGE
        )
        status = (await call(server, "GET", path.replace("v1alpha2", "v1alpha1"))).json()["status"]
        assert (status["state"], status["status"][0]["imageStatus"][0]["state"]) == ("Successful", "Successful")
        assert (await apply(old | {"spec": old["spec"] | {"suspend": True}})).returncode == 0
        assert (await call(server, "GET", path)).json()["status"]["nodeStatus"][0].items() >= entry.items()

        fields = {"updateFields": {"modules.edgeStream.enable": "true"}}
        for item, expected in (
            (a_job("ImagePrePullJob", {"imagePrePullTemplate": PULL | {"imageSecrets": "x"}}), "NAMESPACE/NAME"),
            (a_job("ConfigUpdateJob", fields), "give exactly one of nodeNames and labelSelector"),
            (a_job("ConfigUpdateJob", fields | {"nodeNames": ["a"], "target": "beehive"}), "own settings cannot"),
            (a_job("ConfigUpdateJob", fields | {"nodeNames": ["a"], "version": "v1.2.3"}), 'unknown field "spec.ver'),
        ):
            assert expected in (await apply(item | {"metadata": {"name": "b"}})).stderr
        applied = await apply(a_job("ConfigUpdateJob", fields | {"labelSelector": {}}))
        assert (applied.returncode, "it selects every edge node" in applied.stderr) == (0, True)


@pytest.mark.exhaustive
def test_oldest_tested_api_server_accepts_the_rules(tmp_path):
    """Its cost limits for CEL are estimated differently."""
    server = ApiServer.started(tmp_path, OLD_KUBE_APISERVER)
    try:
        install(server)
        item = a_job("ImagePrePullJob", {"imagePrePullTemplate": PULL})
        assert server.request("POST", f"{GROUP}/v1alpha2/imageprepulljobs", item).status == 201
    finally:
        server.remove()

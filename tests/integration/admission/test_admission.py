"""The admission webhook, called over TLS by a real kube-apiserver: validation, warnings and certificates."""

import asyncio
import base64
import json
import re
from collections.abc import Iterator
from typing import Any

import anyio
import pytest

from beehive.environment import Environment
from beehive_demo.children import COMMAND
from modules.admission.certificates import make_ca
from tests.support.admission.serving import Secrets
from tests.support.admission.webhook import (
    DEFINITION,
    HOOKS,
    JOBS,
    JOBS1,
    MERGE,
    VALIDATING_WEBHOOK,
    call,
    emptied,
    installed,
    job,
    kubectl,
    removed,
    wait_until_called,
    webhook,
    webhook_calls,
)  # fmt: skip
from tests.support.servers.apiserver import ApiServer
from tests.support.tools.waiting import until


@pytest.fixture(scope="module")
def account(apiserver: ApiServer) -> Iterator[str]:
    """Install the shipped objects in the shared API server, and yield a ServiceAccount token."""
    yield installed(apiserver)
    removed(apiserver)


@pytest.fixture
def token(apiserver: ApiServer, account: str) -> Iterator[str]:
    """Yield the ServiceAccount token, and delete the test's jobs afterwards."""
    yield account
    emptied(apiserver)


async def test_rejects_what_the_schema_cannot_check(apiserver: ApiServer, token: str) -> None:
    bad = job("bad", nodeNames=None, labelSelector={"matchLabels": {"a b": "c"}})
    assert (await call(apiserver, "POST", f"{JOBS}?dryRun=All", bad)).status == 201, "the schema alone takes it"
    async with webhook(apiserver, token):
        done = await kubectl(apiserver, "apply", "-f", "-", stdin=json.dumps(bad))
        assert done.returncode == 1
        assert 'admission webhook "nodeupgradejobs.admission.beehive" denied the request' in done.stderr
        assert 'spec.labelSelector.matchLabels: "a b" is not a valid label key' in done.stderr
        too_large = job("large", nodeNames=[f"{i:05}-{'x' * 80}" for i in range(5000)])
        refusal = await call(apiserver, "POST", JOBS, too_large)
        assert refusal.status == 422
        assert "would not fit into one object; split it into several jobs" in refusal.json()["message"]


async def test_valid_jobs_and_allowed_updates_are_admitted(apiserver: ApiServer, token: str) -> None:
    async with webhook(apiserver, token):
        assert (await call(apiserver, "POST", JOBS, job("good"))).status == 201
        for patch in (
            {"spec": {"suspend": True}},
            {"metadata": {"finalizers": ["kubeedge.io/nodeupgradejob-controller"]}},
        ):
            answer = await call(apiserver, "PATCH", f"{JOBS}/good", patch, kind=MERGE)
            assert answer.status == 200, answer.body
        before = await asyncio.to_thread(webhook_calls, apiserver, VALIDATING_WEBHOOK)
        status = {"status": {"phase": "Init"}}
        assert (await call(apiserver, "PATCH", f"{JOBS}/good/status", status, kind=MERGE)).status == 200
        after = await asyncio.to_thread(webhook_calls, apiserver, VALIDATING_WEBHOOK)
        assert before == after, "status writes do not wait for a verdict"
        off = {"metadata": {"finalizers": None}}
        assert (await call(apiserver, "PATCH", f"{JOBS}/good", off, kind=MERGE)).status == 200


async def test_kubectl_prints_warnings_including_for_v1alpha1(apiserver: ApiServer, token: str) -> None:
    async with webhook(apiserver, token):
        odd = job("odd", "v1alpha1", version="1.23.1", image="a/b:v1")
        done = await kubectl(apiserver, "apply", "-f", "-", stdin=json.dumps(odd))
        assert done.returncode == 0, done.stderr
        assert done.stderr.splitlines() == [
            "Warning: operations.kubeedge.io/v1alpha1 is for older clients and has fewer fields; use "
            "operations.kubeedge.io/v1alpha2",
            "Warning: spec.version: 1.23.1 is read as v1.23.1; use that form",
            "Warning: spec.image: its tag or digest is ignored, because the tag comes from the version; omit it",
            "Warning: spec.nodeNames: there is no Node edge-a; the job will count them as failed",
        ]
        stored = (await call(apiserver, "GET", f"{JOBS}/odd")).json()["spec"]
        assert (stored["version"], stored["image"]) == ("1.23.1", "a/b:v1"), "nothing is rewritten: GitOps tools"
        again = await kubectl(apiserver, "apply", "-f", "-", stdin=json.dumps(odd))
        assert "unchanged" in again.stdout


@pytest.mark.parametrize("verb", [("apply",), ("apply", "--server-side"), ("create",)], ids=" ".join)
async def test_label_without_a_value_never_widens_a_selector(apiserver: ApiServer, token: str, verb) -> None:
    written = job("canary", nodeNames=None, labelSelector={"matchLabels": {"region": "north", "canary": None}})
    async with webhook(apiserver, token):
        done = await kubectl(apiserver, *verb, "-f", "-", "--dry-run=server", "-o", "json", stdin=json.dumps(written))
    if done.returncode:
        assert "canary" in done.stderr
    else:
        assert json.loads(done.stdout)["spec"]["labelSelector"]["matchLabels"] == {"region": "north", "canary": ""}


async def test_job_create_prints_the_same_warnings_as_kubectl(apiserver: ApiServer, token: str) -> None:
    odd = json.dumps(job("odd", image="a/b:v1", failureTolerate="1"))
    command = (*COMMAND, "job", "create", "-f", "-", "--dry-run=server", "--kubeconfig", str(apiserver.kubeconfig))
    async with webhook(apiserver, token):
        theirs = await kubectl(apiserver, "create", "-f", "-", "--dry-run=server", stdin=odd)
        ours = await anyio.run_process(command, input=odd.encode())
    assert '"1" is a ratio' in theirs.stderr
    assert ours.stderr.decode() == theirs.stderr


async def test_schema_still_validates_while_webhook_is_down(apiserver: ApiServer, token: str) -> None:
    async with webhook(apiserver, token):
        pass
    assert (await call(apiserver, "GET", f"{HOOKS}/validatingwebhookconfigurations/beehive")).status == 200
    assert (await call(apiserver, "POST", JOBS, job("down"))).status == 201
    assert (await call(apiserver, "POST", JOBS, job("bad", version="latest"))).status == 422


def test_unregistered_webhook_is_not_called_and_no_address_is_dialled(own_apiserver: ApiServer) -> None:
    """Tests rely on both. The cluster IP of the webhook's Service may belong to another machine."""
    installed(own_apiserver)
    assert own_apiserver.request("GET", JOBS1).status == 200, "an empty list needs no conversion"
    with pytest.raises(AssertionError, match="the API server to call the webhook"):
        wait_until_called(own_apiserver, seconds=0)
    refusal = own_apiserver.request("POST", JOBS1, job("early", "v1alpha1")).json()["message"]
    assert re.search('"beehive-admission"( not found)?$', refusal), refusal


async def test_new_ca_is_registered_without_failed_calls(apiserver: ApiServer, token: str) -> None:
    secrets = Secrets()
    async with webhook(apiserver, token, secrets) as module:
        old, new = module.ca, make_ca(Environment().now())
        secrets.data |= {"ca.crt": new.certificate, "ca.key": new.key}
        bad = job("bad", nodeNames=None, labelSelector={"matchLabels": {"a b": "c"}})
        while module.ca == old:
            for path in (JOBS, JOBS1):
                answer = await call(apiserver, "POST", f"{path}?dryRun=All", bad | {"apiVersion": path[6:-16]})
                assert answer.status == 422, "it would be 201 if the call of the webhook had failed"
        await until(lambda: _bundle(apiserver) == new.certificate)
        assert (await call(apiserver, "POST", f"{JOBS}?dryRun=All", bad)).status == 422


def _bundle(server: ApiServer) -> bytes:
    found = server.request("GET", DEFINITION).json()
    return base64.b64decode(found["spec"]["conversion"]["webhook"]["clientConfig"]["caBundle"])


def test_service_account_can_update_only_its_three_registrations(apiserver: ApiServer, token: str) -> None:
    for path in (DEFINITION, f"{HOOKS}/validatingwebhookconfigurations/beehive"):
        assert apiserver.request("PATCH", path, {}, token=token, kind=MERGE).status == 200
    for path in (
        f"{HOOKS}/validatingwebhookconfigurations/other",
        f"{HOOKS}/mutatingwebhookconfigurations/other",
        "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/others.example.com",
    ):
        assert apiserver.request("PATCH", path, {}, token=token, kind=MERGE).status == 403
    assert apiserver.request("DELETE", DEFINITION, token=token).status == 403


async def test_registration_with_kubeedge_path_works(apiserver: ApiServer, token: str) -> None:
    """KubeEdge's rule names v1alpha1. With the default policy `Equivalent`, it also matches v1alpha2 requests."""
    ours, name = f"{HOOKS}/validatingwebhookconfigurations/beehive", "validatenodeupgradejob.kubeedge.io"
    bad = job("bad", nodeNames=None, labelSelector={"matchLabels": {"a": "-"}})
    async with webhook(apiserver, token) as module:
        found = (await call(apiserver, "GET", ours)).json()
        hook = found["webhooks"][0] | {"name": name, "failurePolicy": "Fail"}
        hook["clientConfig"]["url"] = f"https://127.0.0.1:{module.port}/nodeupgradejobs"
        hook["rules"][0] |= {"apiVersions": ["v1alpha1"], "operations": ["CREATE", "UPDATE", "DELETE"]}
        theirs = found | {"metadata": {"name": "theirs"}, "webhooks": [hook]}
        assert (await call(apiserver, "DELETE", ours)).status == 200
        assert (await call(apiserver, "POST", f"{HOOKS}/validatingwebhookconfigurations", theirs)).status == 201
        try:
            async with asyncio.timeout(20):
                while not await _refused(apiserver, bad, name):  # noqa: ASYNC110 - the server must be polled
                    await asyncio.sleep(0.05)
            assert (await call(apiserver, "POST", JOBS, job("good"))).status == 201
            assert (await call(apiserver, "DELETE", f"{JOBS}/good")).status == 200
        finally:
            await call(apiserver, "DELETE", f"{HOOKS}/validatingwebhookconfigurations/theirs")


async def _refused(server: ApiServer, bad: dict[str, Any], by: str) -> bool:
    answer = await call(server, "POST", f"{JOBS}?dryRun=All", bad)
    return answer.status == 422 and by in answer.json()["message"]

"""A 404 means deletion only if the API server names the object. Proxies and starting servers also return 404."""

import json

import pytest

from beehive.messages.kubernetes import GetSecret, NotFound, PatchJobStatus, PatchNode, Unreachable
from tests.support.contracts.api_fixture import ApiFixture
from tests.support.contracts.faults import Act, Proxy, answers, refuses
from tests.support.contracts.informer import INIT, guards, leading, op

NO_ROUTE = answers(404, "404 page not found")
DEFINITION = "nodeupgradejobs.operations.kubeedge.io"


def not_found(name: str) -> Act:
    return answers(404, json.dumps({"kind": "Status", "code": 404, "reason": "NotFound", "details": {"name": name}}))


@pytest.mark.parametrize("act", [NO_ROUTE, refuses(404, "NotFound", "could not find the requested resource")])
@pytest.mark.parametrize("conflict", [False, True], ids=["the write", "the reading after a conflict"])
async def test_404_without_object_name_is_unavailable(kube: ApiFixture, proxy: Proxy, act: Act, conflict: bool) -> None:
    job, node = await kube.job(), await kube.node()
    async with leading(kube) as peers:
        proxy.fail(lambda request: request.method == "PATCH", refuses(409, "Conflict") if conflict else act)
        proxy.fail(lambda request: request.method == "GET" and "/leases" not in request.path, act)
        cordon = PatchNode(**guards(node), operations=(op("add", "/spec/unschedulable", True),))
        of_node = await peers.ask(cordon)
        assert isinstance(of_node, Unreachable)
        of_job = await peers.ask(PatchJobStatus(**guards(job), operations=INIT))
        assert isinstance(of_job, Unreachable)
        of_secret = await peers.ask(GetSecret(name="beehive-ca"))
        assert isinstance(of_secret, Unreachable)


async def test_missing_status_subresource_is_not_deletion(kube: ApiFixture, proxy: Proxy) -> None:
    job = await kube.job()
    async with leading(kube) as peers:
        proxy.fail(lambda request: request.path.endswith("/status"), not_found(job["metadata"]["name"]))
        answer = await peers.ask(PatchJobStatus(**guards(job), operations=INIT))
        assert isinstance(answer, Unreachable)


async def test_job_is_missing_when_crd_is_deleted(kube: ApiFixture, proxy: Proxy) -> None:
    job = await kube.job()
    async with leading(kube) as peers:
        proxy.fail(lambda request: "/nodeupgradejobs/" in request.path, NO_ROUTE)
        proxy.fail(lambda request: request.path.endswith(DEFINITION), not_found(DEFINITION))
        assert await peers.ask(PatchJobStatus(**guards(job), operations=INIT)) == NotFound()

"""The informer's part in verification: Lease and Pod lookups, and telling when the API server is unreachable."""

import json

import pytest

from beehive.messages.kubernetes import ApiReachabilityChanged, GetNodeLease, ListPods, Pods, Rejected, Unreachable
from tests.support.contracts.faults import answers, breaks, refuses
from tests.support.contracts.informer import leading
from tests.support.fakes.peers import alone


def lookups(request):
    return "kube-node-lease" in request.path or request.path.endswith("/pods")


def pod(name, ready, phase="Running", **metadata):
    status = {"phase": phase, "conditions": [{"type": "Ready", "status": str(ready), "lastProbeTime": None}]}
    return {"metadata": {"namespace": "shop", "name": name, **metadata}, "status": status}


async def test_completed_and_terminating_pods_are_left_out(kube, proxy):
    items = [
        pod("web", True), pod("db", False), pod("crashed", False, "Failed"), pod("batch", False, "Succeeded"),
        pod("leaving", False, deletionTimestamp="2026-01-01T00:00:00Z"),
    ]  # fmt: skip
    proxy.fail(lookups, answers(200, json.dumps({"items": items})))
    async with alone(kube.informer()) as peers:
        assert await peers.ask(ListPods(node="a")) == Pods(("shop/web",), ("shop/db", "shop/crashed"))
        assert await peers.ask(ListPods()) == Pods()


@pytest.mark.parametrize("act", [answers(404, "404 page not found"), refuses(500, "InternalError"), breaks])
async def test_failed_lookup_is_not_taken_for_a_missing_lease(kube, proxy, act):
    proxy.fail(lookups, act)
    async with alone(kube.informer()) as peers:
        assert isinstance(await peers.ask(GetNodeLease(node="a")), Unreachable)
        assert isinstance(await peers.ask(ListPods(node="a")), Unreachable)


async def test_forbidden_lookup_names_the_remedy(kube, proxy):
    proxy.fail(lookups, refuses(403, "Forbidden"))
    async with alone(kube.informer()) as peers:
        for request, remedy in ((GetNodeLease(node="a"), "configs/rbac.yaml"), (ListPods(), "allowPodVerification")):
            response = await peers.ask(request)
            assert isinstance(response, Rejected)
            assert remedy in response.reason


async def test_outage_and_recovery_are_published(kube, proxy):
    async with leading(kube) as peers:
        assert peers.all_of(ApiReachabilityChanged) == []
        proxy.fail(lambda _: True, breaks)
        assert not (await peers.receive(ApiReachabilityChanged)).reachable
        proxy.heal()
        assert (await peers.receive(ApiReachabilityChanged)).reachable

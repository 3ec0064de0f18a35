"""Run the webhook against a real kube-apiserver, with the shipped registration and RBAC rules."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from beehive.api.crd.upgrade_job_crd import SERVICE
from beehive.config import Duration
from beehive.environment import Environment
from beehive.messages.drain import CheckDrainAccess
from beehive.messages.kubernetes import Jobs, Nodes, NotFound, Patched, PatchObject, Rejected, WriteResult
from modules.admission.config import Config, Register
from modules.admission.module import Admission
from modules.clients.kube.client import STRATEGIC_PATCH
from tests import TOP
from tests.support.admission.serving import Secrets, answering, listens
from tests.support.fakes.peers import alone
from tests.support.servers.apiserver import ApiServer, HttpResponse
from tests.support.servers.processes import free_ports
from tests.support.tools.waiting import until, wait_until

CONFIGS = TOP / "configs"
CRD = CONFIGS / "crd/nodeupgradejobs.yaml"
GROUP = "/apis/operations.kubeedge.io"
JOBS1, JOBS = f"{GROUP}/v1alpha1/nodeupgradejobs", f"{GROUP}/v1alpha2/nodeupgradejobs"
DEFINITION = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/nodeupgradejobs.operations.kubeedge.io"
HOOKS = "/apis/admissionregistration.k8s.io/v1"
MERGE = "application/merge-patch+json"
MUTATING_WEBHOOK, VALIDATING_WEBHOOK = "nodeupgradejobs.defaults.beehive", "nodeupgradejobs.admission.beehive"


async def call(server: ApiServer, method: str, path: str, body: object = None, **more: Any) -> HttpResponse:
    """Send a request from a thread, so that the webhook can respond in the meantime."""
    return await asyncio.to_thread(server.request, method, path, body, **more)


async def kubectl(server: ApiServer, *arguments: str, stdin: str | None = None) -> Any:
    """Run kubectl in a thread."""
    return await asyncio.to_thread(server.kubectl_result, *arguments, stdin=stdin)


def installed(server: ApiServer) -> str:
    """Install the shipped CRD, RBAC rules and webhook configurations, and return a ServiceAccount token."""
    server.kubectl("apply", "-f", str(CRD))
    token = server.service_account_token("beehive", "kubeedge", CONFIGS / "rbac.yaml", CONFIGS / "webhooks.yaml")
    wait_until(lambda: server.request("GET", JOBS).status == 200, "the API server to serve the jobs", 20)
    wait_until(lambda: not server.kubectl_result("get", "nuj").returncode, "kubectl to know the short name", 20)
    return token


def emptied(server: ApiServer) -> None:
    """Delete all jobs, regardless of their finalizers."""
    server.request("DELETE", JOBS)
    for name in (one["metadata"]["name"] for one in server.request("GET", JOBS).json()["items"]):
        server.request("PATCH", f"{JOBS}/{name}", {"metadata": {"finalizers": None}}, kind=MERGE)


def removed(server: ApiServer) -> None:
    """Remove the webhook configurations and restore the shipped CRD."""
    for kind in ("validating", "mutating"):
        server.request("DELETE", f"{HOOKS}/{kind}webhookconfigurations/beehive")
    shipped = {"url": None, "caBundle": None, "service": {**SERVICE, "path": "/convert"}}
    stanza = {"spec": {"conversion": {"webhook": {"clientConfig": shipped}}}}
    assert server.request("PATCH", DEFINITION, stanza, kind=MERGE).status == 200


@asynccontextmanager
async def webhook(
    server: ApiServer, token: str, secrets: Secrets | None = None, port: int = 0, nodes: Nodes | None = None
) -> AsyncIterator[Admission]:
    """Run the admission module until the API server calls it. It registers with `token`, and stays registered."""
    port = port or free_ports(1)[0]
    config = Config(
        address="127.0.0.1", port=port, initial_backoff=Duration(0.05), resync_interval=Duration(0.5),
        register=Register(url=f"https://127.0.0.1:{port}"),
    )  # fmt: skip
    module = Admission(config, Environment())
    done: list[WriteResult] = []

    async def patched(request: PatchObject) -> WriteResult:
        kind = STRATEGIC_PATCH if request.strategic else MERGE
        answer = await call(server, "PATCH", request.path, request.patch, token=token, kind=kind)
        refused = NotFound() if answer.status == 404 else Rejected(answer.body.decode())
        done.append(Patched() if answer.status == 200 else refused)
        return done[-1]

    async with alone(module, name="admission") as peers:
        answering(peers, secrets or Secrets(), nodes or Nodes(()), Jobs(()))
        peers.answer(PatchObject, patched)
        peers.answer(CheckDrainAccess, lambda _: Rejected("set the chart value allowDrain"))
        await until(lambda: module.ca and listens(port) and len(done) >= 3)
        assert done[:3] == [Patched()] * 3, done
        await asyncio.to_thread(wait_until_called, server)
        yield module


def wait_until_called(server: ApiServer, seconds: float = 30) -> None:
    """Wait until the API server calls the webhook for conversion, defaults and validation.

    A ready cloud may not have registered yet, and the API server applies each registration some time after its write.
    A list of v1alpha1 jobs proves nothing, because an empty one needs no conversion.
    """

    def successful_calls(name: str) -> int:
        return webhook_calls(server, name, 'code="200"')

    def is_called() -> bool:
        before = {name: successful_calls(name) for name in (MUTATING_WEBHOOK, VALIDATING_WEBHOOK)}
        converted = server.request("POST", f"{JOBS1}?dryRun=All", job("probe", "v1alpha1"))
        return converted.status == 201 and all(successful_calls(name) > count for name, count in before.items())

    wait_until(is_called, "the API server to call the webhook", seconds)


def webhook_calls(server: ApiServer, name: str, *labels: str) -> int:
    """Return the API server's count of its calls to the named webhook, or only of those with these labels."""
    lines = server.request("GET", "/metrics").body.decode().splitlines()
    wanted = ("apiserver_admission_webhook_request_total{", f'name="{name}"', *labels)
    return int(sum(float(line.rpartition(" ")[2]) for line in lines if all(part in line for part in wanted)))


def job(name: str, api: str = "v1alpha2", **fields: Any) -> dict[str, Any]:
    """Return a valid job with `fields` overridden. A value of None removes the field."""
    spec = {"version": "v1.23.1", "nodeNames": ["edge-a"], **fields}
    return {
        "apiVersion": f"operations.kubeedge.io/{api}",
        "kind": "NodeUpgradeJob",
        "metadata": {"name": name},
        "spec": {key: value for key, value in spec.items() if value is not None},
    }

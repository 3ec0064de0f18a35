"""A hub with its mirror on, jobs that a test makes up, and nodes that download with the host's own image client."""

import contextlib
import json
import re
from collections.abc import AsyncIterator, Mapping
from pathlib import Path
from typing import Any

import httpx
import msgspec

import modules.cloudhub
from beehive.api.objects.nodeupgradejob import NodeUpgradeJob
from beehive.messages.kubernetes import Jobs, ListJobs
from modules.clients.images import Access, ImageRequest, RegistrySource, WantedFile, fetch
from modules.clients.net import trust
from modules.clients.oci.reference import parse_repository
from modules.clients.oci.registry import Tls
from modules.cloudhub import metrics
from modules.cloudhub.config import Mirror
from modules.edgehub import identity
from tests.support.hub.loopback import Hub, Secrets, hub

VERSION, PROGRAM = "v1.34.3", "/usr/local/bin/kubelet"
_PATHS = json.loads(Path(modules.cloudhub.__file__).with_name("openapi.json").read_text())["paths"]


def job(
    image: str, nodes: Mapping[str, str], name: str = "j", phase: str = "InProgress", **spec: Any
) -> NodeUpgradeJob:
    """Return a job whose status has these phases by node."""
    status = {"phase": phase, "nodeStatus": [{"nodeName": node, "phase": one} for node, one in nodes.items()]}
    spec = {"version": VERSION, "image": image, **spec}
    return msgspec.convert({"metadata": {"name": name, "uid": name}, "spec": spec, "status": status}, NodeUpgradeJob)


async def download(address: str, node: Path, image: str, pin: str = "", **access: Any) -> bytes:
    """Fetch the image's program from the hub at `address` as the node whose identity is in `node`."""
    tls = Tls(ca_files=(node / identity.CA,), system_cas=False, certificate=node / identity.PAIR)
    source = RegistrySource(host=address, namespace=parse_repository(image).host, tls=tls, is_hub=True)
    request = ImageRequest(image=image, version=VERSION, architecture="amd64", pin=pin)
    wanted = WantedFile(path=PROGRAM, to=node / "program", policy="any")
    await fetch(request, [wanted], [source], node / "download", access=Access(**{"pause": 0.05, **access}))
    return wanted.to.read_bytes()


class MirrorHub:
    """A leading hub. `jobs` are in its informer's cache, and `unseen` are so far only in the API server."""

    def __init__(self, running: Hub, directory: Path) -> None:
        self.hub, self._directory = running, directory
        self.address = running.url.removeprefix("https://")
        self.jobs: list[NodeUpgradeJob] = []
        self.unseen: list[NodeUpgradeJob] = []
        running.peers.answer(ListJobs, lambda request: Jobs((*self.jobs, *(self.unseen if request.fresh else ()))))

    async def node(self, name: str) -> Path:
        """Join a node, and return the directory with its identity."""
        return await self.hub.join(name, self._directory / name)

    def client(self, node: Path, *, certificate: bool = True) -> httpx.AsyncClient:
        """Return a client that also checks each response's status against the hub's OpenAPI document."""
        context = identity.load(node)[1] if certificate else trust.client_context([node / identity.CA])
        hooks = {"response": [_check_documented]}
        return httpx.AsyncClient(base_url=self.hub.url, verify=context, trust_env=False, timeout=60, event_hooks=hooks)

    def sent(self) -> float:
        return self.hub.module.metrics.numbers(metrics.MIRROR_BYTES)["out",]

    def gauge(self, metric: Any) -> float:
        return self.hub.module.metrics.numbers(metric)[()]


async def _check_documented(response: httpx.Response) -> None:
    path = re.sub(r"/v2/.+/(\w+)/[^/]+$", r"/v2/{name}/\1/{reference}", response.url.path)
    if path in _PATHS and response.request.method in ("GET", "HEAD"):
        assert str(response.status_code) in _PATHS[path]["get"]["responses"], response


@contextlib.asynccontextmanager
async def mirror_hub(directory: Path, secrets: Secrets | None = None, **settings: Any) -> AsyncIterator[MirrorHub]:
    """Run a leading hub with these settings of `cloudhub.mirror`. By default it allows no repository."""
    async with hub(directory, secrets, mirror=Mirror(**{"enabled": True, "allow": (), **settings})) as running:
        made = MirrorHub(running, directory)
        await running.lead()
        yield made

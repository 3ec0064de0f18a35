"""kubectl gets the same results from the embedded API server as from kube-apiserver."""

import json
import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import httpx
import pytest
import trustme

from tests.support.contracts.api import Api
from tests.support.contracts.installed import installed
from tests.support.contracts.kubernetes_kubectl import Kubectl, KubectlContract
from tests.support.contracts.rollout import CRD
from tests.support.servers.apiserver import ApiServer, remove_directory
from tests.support.servers.build import KUBECTL, build
from tests.support.servers.embedded_apiserver import TOKEN, subprocess_server


@dataclass(frozen=True)
class Served:
    """A running API server of either kind."""

    url: str
    token: str
    tls: ssl.SSLContext
    kubeconfig: Path


@contextmanager
def _kube_apiserver(directory: Path) -> Iterator[Served]:
    server = ApiServer.started(directory)
    try:
        installed(server, CRD)
        yield Served(server.url, server.admin_token, server.tls(), server.kubeconfig)
    finally:
        server.remove()
        remove_directory(directory)


@contextmanager
def _embedded(directory: Path) -> Iterator[Served]:
    """Run the embedded server with TLS, because kubectl sends no token over plain HTTP."""
    authority = trustme.CA()
    leaf = authority.issue_cert("127.0.0.1")
    authority.cert_pem.write_to_path(str(directory / "ca.crt"))
    leaf.private_key_and_cert_chain_pem.write_to_path(str(directory / "serving.pem"))
    serving = directory / "serving.pem"
    with subprocess_server(directory, CRD, f"--certificate={serving}", f"--key={serving}") as address:
        tls = ssl.create_default_context(cafile=str(directory / "ca.crt"))
        yield Served(address, TOKEN, tls, _kubeconfig(directory, address))


def _kubeconfig(directory: Path, address: str) -> Path:
    cluster = {"server": address, "certificate-authority": str(directory / "ca.crt")}
    kubeconfig = {
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "embedded",
        "clusters": [{"name": "embedded", "cluster": cluster}],
        "users": [{"name": "embedded", "user": {"token": TOKEN}}],
        "contexts": [{"name": "embedded", "context": {"cluster": "embedded", "user": "embedded"}}],
    }
    path = directory / "kubeconfig"
    path.write_text(json.dumps(kubeconfig))
    return path


@pytest.fixture(scope="module", params=[_kube_apiserver, _embedded], ids=["kube-apiserver", "embedded"])
def served(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Served]:
    """Yield each of the two servers in turn."""
    with request.param(tmp_path_factory.mktemp("kubectl")) as running:
        yield running


@pytest.fixture
def api(served: Served) -> Iterator[Api]:
    """A direct client of the server that kubectl uses."""
    headers = {"Authorization": f"Bearer {served.token}"}
    with httpx.Client(base_url=served.url, headers=headers, timeout=10, verify=served.tls) as client:
        made = Api(client, served.tls)
        yield made
        made.tidy()


@pytest.fixture
def kubectl(served: Served, tmp_path: Path) -> Kubectl:
    """A kubectl of the same version as the servers."""
    return Kubectl(build(KUBECTL), served.kubeconfig, tmp_path)


class TestKubectl(KubectlContract):
    """The kubectl contract, run against both servers."""

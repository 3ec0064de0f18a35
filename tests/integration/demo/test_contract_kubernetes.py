"""kube-apiserver passes the same contract tests as the embedded API server."""

from collections.abc import Iterator
from functools import partial

import httpx
import pytest

from beehive.api.crd.upgrade_job_crd import crd
from tests.support.contracts.api import BUILT_IN, Api, Forget
from tests.support.contracts.installed import _served, installed
from tests.support.contracts.kubernetes import KubernetesContract
from tests.support.contracts.kubernetes_jobs import JOBS
from tests.support.contracts.rollout import CRD, ROLLOUTS
from tests.support.servers.apiserver import ApiServer, remove_directory
from tests.support.servers.build import build, kubernetes
from tests.support.tools.waiting import wait_until

IMITATED = kubernetes("kube-apiserver")
"""The embedded server has the very messages of this version, whichever one the other tests run with."""


@pytest.fixture(scope="module")
def real(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApiServer]:
    """A kube-apiserver with the contract's CRD. It is private to this module, because tests compact its history."""
    directory = tmp_path_factory.mktemp("contract-apiserver")
    build(IMITATED)
    server = ApiServer.started(directory, IMITATED)
    installed(server, CRD)
    installed(server, crd())
    yield server
    server.remove()
    remove_directory(directory)


@pytest.fixture(scope="module")
def _client(real: ApiServer) -> Iterator[Api]:
    headers = {"Authorization": f"Bearer {real.admin_token}"}
    with httpx.Client(base_url=real.url, headers=headers, timeout=10, verify=real.tls()) as client:
        yield Api(client, real.tls())


@pytest.fixture
def api(_client: Api) -> Iterator[Api]:
    """A client that deletes the objects that it created."""
    yield _client
    _client.tidy()


@pytest.fixture
def forget(real: ApiServer) -> Forget:
    """Return a function that compacts etcd, restarts the server, and waits until every kind is served again."""

    def forgotten() -> None:
        real.forget_history()
        for path in (ROLLOUTS, JOBS, *BUILT_IN):
            wait_until(partial(_served, real, path), f"{path} is served again", 20)

    return forgotten


class TestKubeApiserver(KubernetesContract):
    """The Kubernetes contract, run against kube-apiserver."""

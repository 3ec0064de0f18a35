"""Fixtures for real servers. Each starts on first use and stops at the end of its scope.

A test that starts its own processes must use ``tests.support.servers.processes.Daemon``, or at least pass on the
environment variable ``BEEHIVE_TEST_SESSION``. The check at the end of the session uses it to find leftover processes.
"""

import ctypes
import os
import subprocess
import tempfile
import uuid
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.support.etcd.cluster_with_cloud import EtcdEnvironment
from tests.support.fleets.real_agents import Build, Fleet
from tests.support.servers import leftovers, standins
from tests.support.servers.apiserver import ApiServer, remove_directory
from tests.support.servers.etcd import EtcdCluster
from tests.support.servers.processes import PORTS
from tests.support.servers.registry import Registry

_CLONE_NEWNET = 0x40000000


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Keep warnings about unclosed sockets from failing these tests, which kill servers that have open connections.

    The garbage collector raises such a warning in whichever test happens to be running. Leaked processes, ports and
    files are checked at the end of the session instead.
    """
    for item in items:
        if "tests/integration/" in item.path.as_posix():
            item.add_marker(pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"))


@pytest.fixture(scope="session", autouse=True)
def _nothing_left(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Fail the session if it leaves a process, a listening port or a temporary file behind."""
    tmp_path_factory.getbasetemp()  # pytest's own directories keep their location
    mark = uuid.uuid4().hex
    with pytest.MonkeyPatch.context() as patch:
        temporary = Path(tempfile.mkdtemp(prefix="beehive-"))
        patch.setenv(leftovers.MARK, mark)
        patch.setenv("TMPDIR", str(temporary))
        patch.setattr(tempfile, "tempdir", str(temporary))
        yield
        left = leftovers.found(mark, PORTS, temporary, timeout=30)
    if not left:
        temporary.rmdir()
    assert not left, "the tests left something behind:\n  " + "\n  ".join(left)


@pytest.fixture(scope="session")
def apiserver(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApiServer]:
    """A kube-apiserver with RBAC. It is shared, so use unique names and delete your cluster-scoped objects."""
    yield from _apiserver(tmp_path_factory.mktemp("apiserver"))


@pytest.fixture
def own_apiserver(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApiServer]:
    """A kube-apiserver that is private to the test, which may pause, stop, restart or fill it."""
    yield from _apiserver(tmp_path_factory.mktemp("own-apiserver"))


def _apiserver(directory: Path) -> Iterator[ApiServer]:
    server = ApiServer.started(directory)
    yield server
    server.remove()
    remove_directory(directory)


@pytest.fixture
def etcd_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EtcdCluster]:
    """Three etcd members with mutual TLS that are private to the test."""
    cluster = EtcdCluster.started(tmp_path_factory.mktemp("etcd") / "cluster")
    yield cluster
    cluster.remove()


@pytest.fixture(scope="session")
def registry(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Registry]:
    """An image registry over plain HTTP, shared by the session."""
    server = Registry.started(tmp_path_factory.mktemp("registry"))
    yield server
    server.remove()


@pytest.fixture(scope="session")
def secure_registry(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Registry]:
    """An image registry with TLS and basic authentication, shared by the session."""
    server = Registry.started(tmp_path_factory.mktemp("secure-registry"), secure=True)
    yield server
    server.remove()


@pytest.fixture(scope="session")
def standin() -> Callable[..., Path]:
    """Return a function that builds a program to upgrade, as in ``standin("v1.23.0", Variant.CRASHING)``."""
    return standins.standin


@pytest.fixture
def fleet(own_apiserver: ApiServer, registry: Registry, standin: Build, tmp_path: Path) -> Iterator[Fleet]:
    """A private fleet with everything that an upgrade needs. Its cloud is ready."""
    made = Fleet(own_apiserver, registry, standin, tmp_path)
    try:
        made.cloud.start()
        made.cloud.wait_until_ready()
        yield made
    finally:
        made.end()


@pytest.fixture
def etcd_place(own_apiserver: ApiServer, etcd_cluster: EtcdCluster, tmp_path: Path) -> Iterator[EtcdEnvironment]:
    """An API server and a separate etcd cluster."""
    made = EtcdEnvironment(own_apiserver, etcd_cluster, tmp_path)
    try:
        yield made
    finally:
        made.end()


@pytest.fixture
def own_network():
    """Give this thread and the processes that it starts a private loopback interface with no route out."""
    libc = ctypes.CDLL(None, use_errno=True)
    with open("/proc/thread-self/ns/net") as before:
        assert libc.unshare(_CLONE_NEWNET) == 0, f"this test needs root: {os.strerror(ctypes.get_errno())}"
        try:
            # kube-apiserver does not start without a default route. This one leads to the namespace's own loopback.
            for words in ("link set lo up", "address add 192.0.2.1/32 dev lo", "route add default dev lo"):
                subprocess.run(["ip", *words.split()], check=True)
            yield
        finally:
            assert libc.setns(before.fileno(), _CLONE_NEWNET) == 0

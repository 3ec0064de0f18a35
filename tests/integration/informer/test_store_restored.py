"""etcd is restored from a backup while the controller runs, so resource versions go backwards."""

import asyncio
import os
import shutil
import signal
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from urllib.request import urlopen

import pytest

from modules.clients.kube.watch import Delays
from tests.support.fakes.edges import names
from tests.support.fleets.scripted_agents import QUICK, RolloutEnvironment
from tests.support.servers.apiserver import ApiServer

pytestmark = pytest.mark.exhaustive


_FILLERS = [
    ("POST", "/api/v1/namespaces/default/configmaps", {"metadata": {"name": f"filler-{number}"}})
    for number in range(500)
]
"""These objects raise the revision, so that the restored store does not catch up during the test."""
_LONG_LEASE = {"duration": "120s", "renewDeadline": "100s", "retryPeriod": "1s"}
"""The Lease outlasts the restore, so that a leader change cannot hide a failure to detect it."""


@contextmanager
def stopped(server: ApiServer, writes: int = 0) -> Iterator[None]:
    """Stop the API server and etcd. Afterwards, make `writes` writes to etcd before the API server restarts."""
    server.process.stop(2)
    server.etcd.process.stop()
    yield
    server.etcd.start()
    for _ in range(writes):
        urlopen(f"{server.etcd.url}/v3/kv/put", b'{"key": "eA=="}', timeout=10).close()
    server.start()


@pytest.mark.timeout(180)
@pytest.mark.parametrize("how", ["plain", "bumped", "unseen"])
def test_controller_continues_from_restored_state(own_apiserver: ApiServer, tmp_path: Path, how: str) -> None:
    """With `bumped`, etcd's revision is raised above the old one as by `--bump-revision`, but objects keep theirs.

    With `unseen`, the controller is paused during the restore, so no watch fails to open and its lease expires.
    """
    server, field = own_apiserver, RolloutEnvironment(own_apiserver, tmp_path, names(3))
    try:
        cloud = field.add_cloud(lease=QUICK if how == "unseen" else _LONG_LEASE)
        cloud.start()
        field.wait_for_leader()
        with stopped(server):
            shutil.copytree(server.etcd.data, tmp_path / "backup")
        cloud.wait_until_ready()
        with field.edges(work=0.1):
            asyncio.run(field.each(_FILLERS))
            field.apply_job("lost", concurrency=3)
            field.wait_for_end("lost")
            assert cloud.process
            if how == "unseen":
                time.sleep(
                    Delays().healthy_after
                )  # the watches now count as healthy, and would resume without a relist
                os.kill(cloud.process.pid, signal.SIGSTOP)
            with stopped(server, writes=2 * len(_FILLERS) * (how == "bumped")):
                shutil.rmtree(server.etcd.data)
                shutil.move(tmp_path / "backup", server.etcd.data)
                time.sleep(Delays().first)  # a restore takes longer than the backoff of a broken watch
            os.kill(cloud.process.pid, signal.SIGCONT)
            field.apply_job("after", concurrency=3)
            assert field.wait_for_end("after")["successful"] == 3
        assert server.requests_total(verb="PATCH", resource="nodes") < 30
    finally:
        field.end()

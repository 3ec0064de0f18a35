"""The informer's initial sync time and memory use with 5,000 Nodes of realistic size.

`pytest -s` prints the measurements.
"""

import base64
import json
import subprocess
import sys
import urllib.request
import uuid
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import msgspec
import pytest

from modules.informer import Config
from tests import TOP
from tests.support.fakes.edges import edge_node, names
from tests.support.informer.account import NAMESPACE, reached
from tests.support.informer.process import Found
from tests.support.servers.apiserver import ApiServer

pytestmark = pytest.mark.exhaustive


COUNT = 5000
_PUTS = 100
"""Nodes per etcd transaction, which comes to half a megabyte."""
_MOST = 25_000_000
"""Bytes that the informer may use for these Nodes: 20 MB of cache plus its own start-up overhead."""
_PLAIN = 4
"""The maximum ratio of the initial sync time to a plain read of the same pages in the same run."""


def node(name: str) -> dict[str, Any]:
    """Return a 5 KB Node with everything that a kubelet writes: images, addresses and capacity."""
    body: dict[str, Any] = edge_node(name)
    body["metadata"]["annotations"] = {f"example.org/note-{n}": f"{name} {n} " + "x" * 40 for n in range(8)}
    body["status"] |= {
        "images": [
            {"names": [f"registry.example.org/part-{n}@sha256:{n:064x}", f"registry.example.org/part-{n}:v{n}"],
             "sizeBytes": 10_000_000 + n}
            for n in range(20)
        ],
        "addresses": [{"type": "InternalIP", "address": "10.0.0.1"}, {"type": "Hostname", "address": name}],
        "capacity": {"cpu": "4", "memory": "8Gi", "pods": "110", "ephemeral-storage": "100Gi"},
        "allocatable": {"cpu": "4", "memory": "7Gi", "pods": "110", "ephemeral-storage": "90Gi"},
    }  # fmt: skip
    return body


@pytest.fixture
def full(own_apiserver: ApiServer, tmp_path: Path) -> Config:
    """Fill a server with the Nodes, and return the ServiceAccount's connection settings."""
    account = reached(own_apiserver, tmp_path)[1]
    made = own_apiserver.request("POST", "/api/v1/nodes", node("edge-first")).json()
    metadata = {key: made["metadata"][key] for key in ("labels", "annotations", "creationTimestamp", "managedFields")}
    found = names(COUNT)
    for at in range(0, COUNT, _PUTS):
        new = [{**metadata, "name": name, "uid": str(uuid.uuid4())} for name in found[at : at + _PUTS]]
        store(own_apiserver, [{**made, "metadata": one} for one in new])
    own_apiserver.request("DELETE", "/api/v1/nodes/edge-first")
    return account


def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def store(server: ApiServer, objects: Sequence[dict[str, Any]]) -> None:
    """Write the objects directly to etcd. Creating them through the API server would take a minute."""
    puts = [
        {
            "requestPut": {
                "key": encoded(f"/registry/minions/{one['metadata']['name']}"),
                "value": encoded(json.dumps(one)),
            }
        }
        for one in objects
    ]
    body = json.dumps({"success": puts}).encode()
    with urllib.request.urlopen(urllib.request.Request(f"{server.etcd.url}/v3/kv/txn", body), timeout=60) as answer:
        assert json.load(answer)["succeeded"]


def measured(config: Config, directory: Path) -> Found:
    """Measure the informer in a separate process."""
    path = directory / "reach.json"
    reach = {"server": config.server, "tokenFile": config.token_file, "caFile": config.ca_file}
    path.write_text(json.dumps({**reach, "namespace": NAMESPACE}))
    done = subprocess.run(
        (sys.executable, "-m", "tests.support.informer.process", str(path)),
        cwd=TOP, capture_output=True, timeout=300, check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stderr.decode()
    return msgspec.json.decode(done.stdout, type=Found)


def test_sync_time_and_memory_with_5000_nodes(full: Config, tmp_path: Path, record_property: Any) -> None:
    found = measured(full, tmp_path)
    kept = found.after - found.before
    summary = (
        f"{found.nodes} nodes, {found.plain_bytes / 1e6:.1f} MB as listed: first sync {found.sync:.2f} s, "
        f"bare reading {found.plain:.2f} s, kept {kept / 1e6:.1f} MB"
    )
    record_property("figures", summary)
    print(summary)  # noqa: T201 - `pytest -s` shows it
    assert found.nodes == COUNT
    assert found.plain_bytes > 3_000 * COUNT, "as large as real ones"
    assert kept <= _MOST, summary
    assert found.sync <= _PLAIN * found.plain, summary

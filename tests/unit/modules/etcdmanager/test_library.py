"""The parts of aetcd 1.0.0 that Beehive relies on, and the module's behavior without etcd."""

import importlib.metadata
import subprocess
import sys

import pytest
from aetcd import rpc

from modules.etcdmanager.config import Config
from modules.etcdmanager.module import EtcdManager
from modules.etcdmanager.probe.channels import Channels, EtcdError
from modules.etcdmanager.reader import ReportReader
from tests import TOP

FIELDS = {
    "StatusResponse": {"header", "version", "dbSize", "leader", "raftIndex", "raftTerm", "raftAppliedIndex", "errors",
                       "dbSizeInUse", "isLearner"},
    "MemberListRequest": {"linearizable"},
    "MemberPromoteRequest": {"ID"},
    "MemberRemoveRequest": {"ID"},
    "MoveLeaderRequest": {"targetID"},
    "Member": {"ID", "name", "peerURLs", "clientURLs", "isLearner"},
    "ResponseHeader": {"cluster_id", "member_id"},
    "Compare": {"result", "target", "key", "mod_revision"},
}  # fmt: skip
CALLS = {
    "KVStub": ("Range", "Txn"), "ClusterStub": ("MemberList", "MemberPromote", "MemberRemove"),
    "MaintenanceStub": ("Status", "MoveLeader"),
}  # fmt: skip


class _Channel:
    """A fake gRPC channel that returns each method's path."""

    def __getattr__(self, _: str) -> object:
        return lambda path, **_: path


def test_aetcd_version_is_pinned() -> None:
    assert importlib.metadata.version("aetcd") == "1.0.0"
    pyproject = (TOP / "pyproject.toml").read_text(encoding="utf-8")
    assert '"aetcd==1.0.0"' in pyproject


@pytest.mark.parametrize("name", FIELDS)
def test_aetcd_messages_have_required_fields(name: str) -> None:
    assert FIELDS[name] <= {field.name for field in getattr(rpc, name).DESCRIPTOR.fields}


@pytest.mark.parametrize("name", CALLS)
def test_aetcd_stubs_have_required_methods(name: str) -> None:
    stub = getattr(rpc, name)(_Channel())
    for call in CALLS[name]:
        assert getattr(stub, call) == f"/etcdserverpb.{name.removesuffix('Stub')}/{call}"


def test_grpc_is_not_imported_without_endpoints() -> None:
    code = (
        "import sys; from beehive.journal import Journal; from beehive.environment import Environment;"
        "from pathlib import Path;"
        "from modules import etcdmanager as e; e.make(e.Config(), Environment(), Journal(Path('/nonexistent')));"
        "print([one for one in ('grpc', 'aetcd') if one in sys.modules])"
    )
    process = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True, timeout=60)
    assert process.stdout == "[]\n"


def test_reading_and_probing_module_declare_same_messages() -> None:
    assert ReportReader.accepts == EtcdManager.accepts
    assert ReportReader.sends == EtcdManager.sends
    assert ReportReader.asks == EtcdManager.asks


@pytest.mark.parametrize(
    "url", ["", "x", "ftp://h:1", "https://h", "https://h:1/x", "https://u@h:1", "https://[::1:2", "//"]
)
async def test_invalid_client_url_is_rejected_locally(url: str) -> None:
    channels = Channels(Config(endpoints=(url,)))
    with pytest.raises(EtcdError) as refused:
        await channels.call(url, rpc.MaintenanceStub, "Status", rpc.StatusRequest(), 1)
    assert refused.value.ours
    assert refused.value.message == f"{url} is not a client URL of etcd; write one like https://10.0.0.1:2379"
    await channels.close()

"""The informer's settings, its creation, and the preconditions of its patches."""

import subprocess
import sys
from pathlib import Path

import msgspec
import pytest

from beehive.config import Duration, Source, load
from beehive.environment import Environment
from beehive.errors import ConfigError
from beehive.journal import Journal
from beehive.messages.kubernetes import PatchOperation
from modules.informer import Config, make
from modules.informer.config import Lease, checked
from modules.informer.patcher import guarded
from tests import TOP
from tests.support.fakes.peers import alone


def test_documented_defaults() -> None:
    config = checked(Config())
    assert (config.namespace, config.leader_election) == ("kubeedge", True)
    lease = config.lease
    assert [float(one) for one in (lease.duration, lease.renew_deadline, lease.retry_period)] == [15, 10, 2]


def test_settings_are_read_from_yaml() -> None:
    text = "informer:\n  server: http://127.0.0.1:1\n  lease: {duration: 3s, renewDeadline: 2s, retryPeriod: 200ms}\n"
    config = load({"informer": Config}, Source(text=text))["informer"]
    assert config.lease.retry_period == 0.2
    assert checked(config) is config


@pytest.mark.parametrize(
    ("config", "message"),
    [
        (Config(lease=Lease(renew_deadline=Duration(15))), "retryPeriod must be less than renewDeadline"),
        (Config(lease=Lease(retry_period=Duration(0))), "retryPeriod"),
        (Config(lease=Lease(duration=Duration(0.5), renew_deadline=Duration(0.3), retry_period=Duration(0.1))), "1s"),
        (Config(server="http://a", kubeconfig="b"), "not both"),
        (Config(token_file="/t"), "give the URL"),
        (Config(max_concurrent_writes=0), "informer.maxConcurrentWrites: must be at least 1"),
        (Config(request_timeout=Duration(0)), "informer.requestTimeout"),
        (Config(watch_timeout=Duration(0)), "informer.watchTimeout"),
    ],
)
def test_inconsistent_settings_are_rejected(config: Config, message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        checked(config)


def test_all_setting_problems_are_reported_together() -> None:
    with pytest.raises(ConfigError, match="2 problems"):
        checked(Config(server="http://a", kubeconfig="b", max_concurrent_writes=0))


def test_patch_starts_with_preconditions() -> None:
    operations = (PatchOperation("remove", "/metadata/finalizers"), PatchOperation("add", "/spec/a", None))
    assert msgspec.json.decode(guarded(operations, "u", "7")) == [
        {"op": "test", "path": "/metadata/uid", "value": "u"},
        {"op": "replace", "path": "/metadata/resourceVersion", "value": "7"},
        {"op": "remove", "path": "/metadata/finalizers"},
        {"op": "add", "path": "/spec/a", "value": None},
    ]
    assert len(msgspec.json.decode(guarded((), "u", ""))) == 1


def test_package_does_not_import_kubernetes_client() -> None:
    """Every process imports the package. Only creating the module may cost a second and 70 MB."""
    code = "import sys, modules.informer; sys.exit('kubernetes_asyncio' in sys.modules or 'aiohttp' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", code], check=False, cwd=TOP).returncode == 0


async def test_missing_cluster_fails_at_run_not_creation(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """`beehive routes` creates every module only to read its declarations."""
    for name in ("KUBECONFIG", "KUBERNETES_SERVICE_HOST"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("HOME", str(tmp_path))
    module = make(Config(), Environment(), Journal(tmp_path))
    with pytest.raises(ExceptionGroup) as failed:
        async with alone(module):
            pass
    assert failed.group_contains(ConfigError, match="give a kubeconfig file", depth=1)

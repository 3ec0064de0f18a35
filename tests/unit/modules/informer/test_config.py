"""The informer's settings, connection setup, path validation and decoding."""

import asyncio
import os
import subprocess
import sys
from pathlib import Path

import msgspec
import pytest
import trustme

from beehive.api.nodeupgradejob import JobStatus, NodeEntry
from beehive.config import Duration, Source, load
from beehive.environment import Environment
from beehive.errors import ConfigError, UnavailableError
from beehive.journal import Journal
from beehive.messages.kubernetes import PatchOperation
from modules.informer import Config, kubeconfig, make
from modules.informer.config import Lease, checked
from modules.informer.connection import Connection, explain
from modules.informer.kinds import JOBS, NODES, header, secrets_in
from modules.informer.patcher import guarded
from modules.informer.uncached import is_api_path
from tests import TOP
from tests.support.fakes.jobs import a_job, with_status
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
    ("config", "said"),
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
def test_inconsistent_settings_are_rejected(config: Config, said: str) -> None:
    with pytest.raises(ConfigError, match=said):
        checked(config)


def test_all_setting_problems_are_reported_together() -> None:
    with pytest.raises(ConfigError, match="2 problems"):
        checked(Config(server="http://a", kubeconfig="b", max_concurrent_writes=0))


# ---- connection -----------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("environment", "url"),
    [
        ({"KUBERNETES_SERVICE_HOST": "10.0.0.1", "KUBERNETES_SERVICE_PORT": "6443"}, "https://10.0.0.1:6443"),
        ({"KUBERNETES_SERVICE_HOST": "fd00::1"}, "https://[fd00::1]:443"),
    ],
)
def test_in_cluster_server_address(environment: dict[str, str], url: str) -> None:
    assert Connection(Config(), environment).url == url


def test_missing_configuration_suggests_kubeconfig(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    with pytest.raises(ConfigError, match="give a kubeconfig file"):
        Connection(Config(), {})
    with pytest.raises(ConfigError, match="give a kubeconfig file"):
        Connection(Config(), {"KUBECONFIG": str(tmp_path / "none")})


async def test_invalid_kubeconfig_is_config_error(tmp_path: Path) -> None:
    path = tmp_path / "config"
    no_context = "current-context: a\ncontexts: []\nclusters: []\n"
    for text, error_message in (
        ("a: [", "cannot be used"), ("apiVersion: v1\nkind: Config\n", "cannot be used"),
        (no_context, "has no context a"), ("", "cannot be used"),
    ):  # fmt: skip
        path.write_text(text)
        async with Connection(Config(kubeconfig=str(path)), {}) as connection:
            with pytest.raises(ConfigError, match=error_message):
                await connection.session()


async def test_missing_files_are_transient_errors(tmp_path: Path) -> None:
    missing = str(tmp_path / "missing")
    async with Connection(Config(kubeconfig=missing), {}) as connection:
        with pytest.raises(UnavailableError, match="no such file"):
            await connection.session()
    async with Connection(Config(server="https://a", ca_file=missing), {}) as connection:
        with pytest.raises(UnavailableError, match="CA file"):
            await connection.session()


async def test_token_file_is_stripped_and_reloaded(tmp_path: Path) -> None:
    token = tmp_path / "token"
    token.write_text("one\n")
    async with Connection(Config(server="http://a", token_file=str(token)), {}) as connection:
        assert connection.headers() == {"Authorization": "Bearer one"}
        beside = tmp_path / "beside"
        beside.write_text("two")
        beside.rename(token)
        await asyncio.sleep(0.3)  # the file is checked every 0.25 s
        assert connection.headers() == {"Authorization": "Bearer two"}


async def test_credential_reload_keeps_active_sessions_open(tmp_path: Path) -> None:
    """A new token reuses the session and a new CA replaces it. A session that may be in use is not closed."""
    ca, path = tmp_path / "ca.crt", tmp_path / "config"

    def write(token: str) -> None:
        trustme.CA().cert_pem.write_to_path(str(ca)) if token == "third" else None
        cluster = {"server": "https://127.0.0.1:1", "certificate-authority": str(ca)}
        path.write_text(
            msgspec.json.encode(
                {
                    "current-context": "c",
                    "contexts": [{"name": "c", "context": {"cluster": "k", "user": "u"}}],
                    "clusters": [{"name": "k", "cluster": cluster}],
                    "users": [{"name": "u", "user": {"token": token}}],
                }
            ).decode()
        )

    trustme.CA().cert_pem.write_to_path(str(ca))
    write("first")
    async with Connection(Config(kubeconfig=str(path)), {}) as connection:
        session = await connection.session()
        assert connection.headers() == {"Authorization": "Bearer first"}
        write("second")
        connection.renew(connection.generation - 1)  # an outdated generation is ignored
        assert (await connection.session(), connection.generation) == (session, 1)
        connection.renew(connection.generation)
        assert await connection.session() is session
        assert connection.headers() == {"Authorization": "Bearer second"}
        write("third")
        connection.renew(connection.generation)
        newest = await connection.session()
        assert newest is not session
        assert [session.closed] == [False]
        for _ in range(6):
            write("third")
            connection.renew(connection.generation)
            newest = await connection.session()
        assert session.closed
    assert newest.closed


def test_connection_error_messages() -> None:
    assert explain(ConnectionRefusedError(111, "Connect call failed ('127.0.0.1', 1)")) == "connection refused"
    assert explain(TimeoutError()) == "the request timed out"
    assert explain(ValueError()) == "ValueError"
    assert explain(ValueError("two\nlines")) == "two lines"


# ---- paths, patches and decoding ------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("path", "good"),
    [
        ("/api/v1/namespaces/kubeedge/pods/beehive-0", True),
        ("/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations/beehive", True),
        ("/api/v1/../../etc", False),
        ("/api/v1/nodes/a?dryRun=All", False),
        ("/api/v1/nodes/a#b", False),
        ("/api/v1//nodes", False),
        ("/api/v1/nodes/a%2fb", False),
        ("/api/v1/nodes/a b", False),
        ("/api/v1/nodes/a\n", False),
        ("/version", False),
        ("http://elsewhere/api/v1/nodes/a", False),
        ("", False),
    ],
)
def test_api_path_validation(path: str, good: bool) -> None:
    assert is_api_path(path) is good


def test_patch_starts_with_preconditions() -> None:
    operations = (PatchOperation("remove", "/metadata/finalizers"), PatchOperation("add", "/spec/a", None))
    assert msgspec.json.decode(guarded(operations, "u", "7")) == [
        {"op": "test", "path": "/metadata/uid", "value": "u"},
        {"op": "replace", "path": "/metadata/resourceVersion", "value": "7"},
        {"op": "remove", "path": "/metadata/finalizers"},
        {"op": "add", "path": "/spec/a", "value": None},
    ]
    assert len(msgspec.json.decode(guarded((), "u", ""))) == 1


@pytest.mark.parametrize("version", ["", "x", "-1", "1.5"])
def test_non_numeric_resource_version_is_rejected(version: str) -> None:
    raw = msgspec.json.encode({"metadata": {"name": "a", "resourceVersion": version}})
    with pytest.raises(ValueError, match="not a number"):
        NODES.read(raw)


def test_cached_secret_holds_only_a_hash() -> None:
    kind = secrets_in("kubeedge")
    body = {"metadata": {"name": "a", "resourceVersion": "7"}, "data": {"key": "c2VjcmV0"}}
    mark = kind.read(msgspec.json.encode(body))
    assert b"c2VjcmV0" not in msgspec.json.encode(mark)
    other = kind.read(msgspec.json.encode(body | {"data": {"key": "b3RoZXI="}}))
    assert not kind.equivalent(mark, other)


def test_job_decoding() -> None:
    raw = b'{"metadata":{"name":"a","resourceVersion":"7"},"spec":{"version":"v1.23.0","nodeNames":["n"],"retry":2}}'
    job = JOBS.read(raw)
    assert (job.spec.node_names, job.spec.retry, job.status.phase) == (("n",), 2, "")


@pytest.mark.parametrize("raw", [b"", b"7", b"{", b'{"metadata":7}', b'{"metadata":{"name":7}}'])
def test_header_of_invalid_object_is_empty(raw: bytes) -> None:
    assert header(raw).name == ""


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


@pytest.mark.parametrize(("phase", "copies"), [("InProgress", 3), ("Completed", 1), ("Failure", 1)])
def test_finished_job_deduplicates_strings(phase: str, copies: int) -> None:
    """A finished job stays cached until it is deleted. A running job is decoded too often to justify the work."""
    names = ("edge-a", "edge-b", "edge-c")
    entries = tuple(NodeEntry(node_name=name, phase="Successful", since="2026-01-01T00:00:00Z") for name in names)
    job = with_status(a_job(*names), JobStatus(phase=phase, node_status=entries))
    read = JOBS.read(msgspec.json.encode(job))
    assert read == job
    found = read.status.node_status or ()
    assert len({id(one.phase) for one in found}) == len({id(one.since) for one in found}) == copies
    named = {id(name) for name in read.spec.node_names or ()}
    assert ({id(one.node_name) for one in found} == named) == (copies == 1)


@pytest.fixture
def denied(monkeypatch):
    """Deny access to everything below /private, as root is never denied."""
    stat = os.stat

    def checked(path, *arguments, **options):
        if str(path).startswith("/private/"):
            raise PermissionError(13, "Permission denied", str(path))
        return stat(path, *arguments, **options)

    monkeypatch.setattr(os, "stat", checked)


def test_home_directory_that_cannot_be_entered_has_no_kubeconfig(denied, monkeypatch):
    monkeypatch.setenv("HOME", "/private")
    assert kubeconfig.files("", {}) == []


def test_user_without_a_home_directory_has_no_kubeconfig(monkeypatch):
    monkeypatch.delenv("HOME")
    monkeypatch.setattr(os, "getuid", lambda: 1_234_567)
    assert kubeconfig.files("", {}) == []


def test_listed_kubeconfig_that_cannot_be_reached_is_not_skipped(denied):
    """Skipping it could select another cluster."""
    assert kubeconfig.files("", {"KUBECONFIG": "/private/config:/absent"}) == [Path("/private/config")]

"""How the client finds the API server and its credentials, and what it says when it cannot."""

import asyncio
import os
from pathlib import Path

import msgspec
import pytest
import trustme

from beehive.errors import ConfigError, UnavailableError
from modules.clients.kube import kubeconfig
from modules.clients.kube.config import Config
from modules.clients.kube.connection import Connection, explain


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

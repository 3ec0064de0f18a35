"""How the process environment affects the connection to kube-apiserver."""

import json
from pathlib import Path

import pytest
from aiohttp import web

from beehive.errors import ConfigError
from beehive_demo.apiserver.server import Server
from modules.clients.kube.client import Client
from modules.clients.kube.config import Config
from modules.clients.kube.connection import Connection
from modules.clients.kube.kubeconfig import select
from tests.support.contracts.faults import Proxy, answers
from tests.support.informer.helpers import kubeconfig


@pytest.fixture
def token(tmp_path: Path) -> str:
    path = tmp_path / "token"
    path.write_text("ours\n")
    return str(path)


async def test_netrc_does_not_override_token(
    proxy: Proxy, token: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A host may have a `default` netrc entry for other tools."""
    netrc = tmp_path / "netrc"
    netrc.write_text("default login somebody password else\n")
    netrc.chmod(0o600)
    monkeypatch.setenv("NETRC", str(netrc))
    shown: list[str] = []

    async def act(request: web.Request) -> web.StreamResponse:
        shown.append(request.headers["Authorization"])
        return await answers(200, "{}")(request)

    proxy.fail(lambda _: True, act)
    async with Connection(Config(server=proxy.address, token_file=token)) as connection:
        assert (await Client(connection, 5).get("/version")).status == 200
    assert shown == ["Bearer ours"]


async def test_loopback_server_is_reached_without_the_proxy(server: Server, proxy: Proxy) -> None:
    async with Connection(Config(server=server.address), {"HTTP_PROXY": proxy.address}) as connection:
        assert (await Client(connection, 5).get("/version")).status == 200
    assert proxy.count("/version") == 0


async def test_credential_plugin_may_exceed_request_timeout(server: Server, tmp_path: Path) -> None:
    """A kubeconfig's credential plugin may wait for a browser login."""
    version = "client.authentication.k8s.io/v1beta1"
    credential = json.dumps({"apiVersion": version, "kind": "ExecCredential", "status": {"token": "ours"}})
    plugin = {"apiVersion": version, "command": "sh", "args": ["-c", 'sleep 2.5; echo "$0"', credential]}
    async with Connection(kubeconfig(tmp_path, {"server": server.address}, {"exec": plugin})) as connection:
        assert (await Client(connection, 2).get("/version")).status == 200
        assert connection.headers() == {"Authorization": "Bearer ours"}


def test_huge_kubeconfig_is_refused_without_being_parsed(tmp_path):
    with (tmp_path / "config").open("wb") as file:
        file.truncate(200 << 20)
    with pytest.raises(ConfigError, match="config cannot be used: it is larger than 8 MiB"):
        select([tmp_path / "config"], "")

"""At a request's timeout, an API server sometimes closes the connection instead of responding with 504."""

from types import SimpleNamespace

import anyio
import pytest

from beehive.errors import UnavailableError
from beehive_cli.doctor.checks import installation
from beehive_cli.doctor.checks.cluster import Cluster
from beehive_cli.doctor.findings import Check
from modules.clients.kube.responses import Reply


def examine(*, is_server_up):
    async def create(*_):
        raise UnavailableError("the connection was closed unexpectedly")

    async def get(path):
        if path == "/version" and not is_server_up:
            raise UnavailableError("connection refused")
        return Reply(404, b"{}")

    admission = SimpleNamespace(port=9443, register=SimpleNamespace(service="beehive-webhook", url="", name="beehive"))
    cluster = Cluster(SimpleNamespace(create=create, get=get), "kubeedge", {"admission": admission}, "1.0.0", 0)
    cluster.has_settings = True
    return anyio.run(installation.webhooks, cluster, Check("webhooks"))[-1]


def test_connection_closed_at_the_timeout_names_the_firewall(monkeypatch):
    monkeypatch.setattr(installation, "_WEBHOOK_TIMEOUT", 0)
    assert "reach port 9443 of the Pods" in examine(is_server_up=True).message


@pytest.mark.parametrize(("timeout", "is_server_up"), [(0, False), (3600, True)])
def test_other_broken_connections_do_not_blame_the_firewall(monkeypatch, timeout, is_server_up):
    monkeypatch.setattr(installation, "_WEBHOOK_TIMEOUT", timeout)
    with pytest.raises(UnavailableError):
        examine(is_server_up=is_server_up)

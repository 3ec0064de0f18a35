"""A node can report only for itself, whatever its frames claim. These tests use no sockets."""

from typing import Any

import pytest

from beehive.environment import Environment
from beehive.messages import wire
from beehive.messages.tasks import TaskReport
from modules.cloudhub.config import Config
from modules.cloudhub.credentials.cert_store import CertStore
from modules.cloudhub.credentials.secret_store import SecretStore
from modules.cloudhub.ports.handshake import HandshakeHandler
from tests.support.hub.loopback import report
from tests.support.hub.registry import Connected, fleet
from tests.vectors import KUBEEDGE


def ours(node: str) -> bytes:
    return wire.to_cloud(report(1), node, "m-1", 1.0)


def legacys(node: str) -> bytes:
    """Return a recorded report from an upstream EdgeCore, changed to name this node."""
    return (KUBEEDGE / "ws_upstream_v1alpha2_check_ok.json").read_bytes().replace(b"edge-a", node.encode())


@pytest.mark.parametrize(("frame", "legacy"), [(ours, False), (legacys, True)])
async def test_message_about_another_node_is_dropped(frame: Any, legacy: bool) -> None:
    one, peer = fleet(), Connected("edge-a", legacy=legacy)
    one.frame(peer, frame("edge-b"))  # type: ignore[arg-type]
    assert peer.received == []
    assert one.counters["about_another_node"] == 1
    if not legacy:  # an upstream EdgeCore does not read responses
        assert b"edge-a may not report for edge-b" in peer.written[0]
    one.frame(peer, frame("edge-a"))  # type: ignore[arg-type]
    assert [(message.node, message.epoch, type(message.body)) for message in peer.received] == [
        ("edge-a", 7, TaskReport)
    ]
    assert not peer.closed


async def test_repeated_impersonation_closes_the_connection() -> None:
    one, peer = fleet(), Connected("edge-a", legacy=False)
    for _ in range(21):
        assert not peer.closed
        one.frame(peer, ours("edge-b"))  # type: ignore[arg-type]
    assert "edge-a may not report for edge-b" in peer.closed


class Comes(Connected):
    """A fake connection that has not been admitted yet."""

    def __init__(self, claims: str) -> None:
        super().__init__("", legacy=False)
        self.claims = claims


async def test_one_certificate_with_many_names_logs_one_line(caplog: pytest.LogCaptureFixture) -> None:
    """Only a limited number of peers are logged per minute, so one peer must not crowd out the others."""
    one = fleet()
    cert_store = CertStore(SecretStore(one._endpoint.ask, Config().secrets), Config(), Environment())
    reception = HandshakeHandler(one, cert_store, 1.0, 1.0)
    life = {"notBefore": "Jan  1 00:00:00 2020 GMT", "notAfter": "Jan  1 00:00:00 2120 GMT"}
    for name in (*(f"edge-{number}" for number in range(1500)), "last"):
        node = "edge-b" if name == "last" else "edge-a"
        subject = ((("commonName", f"system:node:{node}"),), (("organizationName", "system:nodes"),))
        reception._admit(Comes(name), {"subject": subject, **life})  # type: ignore[arg-type]
    assert one.counters["refused_identity"] == 1501
    assert [line.partition(":")[0] for line in caplog.messages] == [
        "a connection as 'edge-0' was refused", "a connection as 'last' was refused",
    ]  # fmt: skip

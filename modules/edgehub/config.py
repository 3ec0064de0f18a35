"""The `edgehub` settings for the connection to the cloud."""

import re
from collections.abc import Iterator
from typing import ClassVar

from beehive.config import Duration, Settings
from modules.clients.net.proxy import parse, without_credentials

NO_SOCKS = "the environment names a SOCKS proxy, and only HTTP proxies are supported; unset it, or set edgehub.proxy"
"""The first release's error message for a SOCKS proxy, kept for programs that import it."""

_SERVER = re.compile(r"([\w.-]+|\[[\w:.%]+\])(:[0-9]{1,5})?")


class Config(Settings, frozen=True, kw_only=True):
    """The agent's connection to the cloud."""

    POSITIVE: ClassVar = (
        "heartbeat",
        "dead_after",
        "connect_timeout",
        "initial_backoff",
        "max_backoff",
        "resend_interval",
    )

    FORMER_NAMES: ClassVar = {
        "first_delay": "initial_backoff",
        "longest_delay": "max_backoff",
        "quiet_after": "backoff_reset_after",
        "repeat": "resend_interval",
    }

    servers: tuple[str, ...] = ("127.0.0.1:10000",)
    """The hub's addresses as `host:port`. The first is tried first, and the others in random order. A standby or a
    full hub rejects the connection at once.
    """
    identity: str = "/etc/beehive/pki"
    """Directory with `ca.crt`, `node.pem` and `identity.json`, as `beehive edge join` writes them."""
    cloud: str = ""
    """URL of the hub's HTTPS port, for certificate renewal. If empty, the URL that issued the current certificate is
    used. If that fails, the same port is tried on each of `servers`.
    """
    token_file: str = ""
    """File with a join token, with which a host rejoins after its certificate has expired. If empty, it must be
    rejoined manually.
    """
    ca_file: str = ""
    """PEM file with additional CAs to trust for the hub's certificate. If empty, only the CA in `identity` is
    trusted.
    """
    proxy: str = ""
    """HTTP proxy for all of this host's traffic, `http://[user:password@]host:port`. Registries on loopback or in
    $NO_PROXY are still reached directly. If empty, $HTTPS_PROXY and $NO_PROXY apply.
    """
    project: str = "e632aba927ea4ac2b575ec1603d56f10"
    """KubeEdge's project ID. It is part of the websocket path and is not checked."""
    heartbeat: Duration = Duration(15)
    """Interval between heartbeats. The hub honours up to 10m. A
    slower heartbeat saves data, but both sides notice a lost link that much later, and a NAT or a load balancer may
    drop the idle connection.
    """
    dead_after: Duration = Duration(40)
    """The agent reconnects if the cloud sends nothing for this long, not even a response to a ping. If this is not
    longer than `heartbeat`, a ping may take 25s.
    """
    connect_timeout: Duration = Duration(15)
    """Timeout for one connection attempt, including TCP, TLS and the websocket upgrade."""
    initial_backoff: Duration = Duration(0.5)
    """Delay before the second connection attempt. Each further delay is random and up to twice as long."""
    max_backoff: Duration = Duration(30)
    """Longest delay between connection attempts."""
    backoff_reset_after: Duration = Duration(60)
    """The backoff is reset once a connection has lasted this long."""
    resend_interval: Duration = Duration(20)
    """Interval at which an unacknowledged report is resent while the agent is connected."""

    def problems(self) -> Iterator[tuple[str, str]]:
        """Yield the field name and error message for each invalid setting."""
        for server in self.servers:
            if not _SERVER.fullmatch(server):
                yield "servers", f"{without_credentials(server)!r} is not host:port; write one like cloud.example:10000"
        try:
            if self.proxy:
                parse(self.proxy)
        except ValueError as error:
            yield "proxy", str(error)

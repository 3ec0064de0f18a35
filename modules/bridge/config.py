"""The `bridge` settings: the NATS servers through which hubs and the controller communicate."""

import re
from collections.abc import Iterator

from beehive.config import Settings


class Config(Settings, frozen=True, kw_only=True):
    """The connection to NATS, for hubs that run as separate processes. It always uses mutual TLS."""

    servers: tuple[str, ...] = ()
    """The `host:port` of each NATS server. `--mode hub` needs at least one. If any is set, `--mode cloud` accepts no
    nodes itself and leaves that to the hubs.
    """
    ca_file: str = ""
    """A PEM file with the CAs to trust for the servers' certificates."""
    cert_file: str = ""
    """A PEM file with this process's client certificate, by which NATS tells a hub from a controller. The three files
    are read again for each connection.
    """
    key_file: str = ""
    """A PEM file with the key of that certificate."""

    def problems(self) -> Iterator[tuple[str, str]]:
        """Yield the key and error message of each invalid setting."""
        for nth, server in enumerate(self.servers, 1):
            match = re.fullmatch(r"(?:[\w.-]+|\[[0-9a-fA-F:.]+\]):(?P<port>[0-9]{1,5})", server)
            if not match or not 0 < int(match["port"]) < 65536:  # A URL may hold a password, so it is not repeated.
                yield "servers", f"entry {nth} is not host:port; write one like nats.example:4222, without a scheme"
        for key, path in (("caFile", self.ca_file), ("certFile", self.cert_file), ("keyFile", self.key_file)):
            if self.servers and not path:
                yield key, "must be set together with bridge.servers, because the connection uses mutual TLS"

"""The TLS contexts of both ports, which require TLS 1.2 or later and trust only Beehive's CAs.

Each accepted socket gets the current context, so certificates and CAs can change without a restart and without
affecting open connections.

TLS 1.2 can resume a session by its ID without checking a certificate, and `ssl` cannot disable that. Such sessions end
with their context, so none outlives its CA, and `CertStore.holder` checks the certificate's expiry.
"""

import ssl
import tempfile
from pathlib import Path

from modules.clients.certificates import Pair
from modules.cloudhub.credentials import pki
from modules.cloudhub.credentials.pki import Authority


def context(authority: Authority, server: Pair, client_certificate: ssl.VerifyMode) -> ssl.SSLContext:
    """Build a server context. `client_certificate` says whether a client certificate is required or optional."""
    server_context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server_context.minimum_version = ssl.TLSVersion.TLSv1_2
    server_context.options |= ssl.OP_NO_RENEGOTIATION | ssl.OP_NO_COMPRESSION | ssl.OP_NO_TICKET
    server_context.num_tickets = 0
    certificates = (authority.ca.certificate, *authority.trusted)
    server_context.load_verify_locations(cadata="".join(pki.to_pem(der).decode() for der in certificates))
    server_context.verify_mode = client_certificate
    chain = b"".join(pki.to_pem(der) for der in (server.certificate, *authority.crosses))
    with tempfile.TemporaryDirectory(prefix="beehive-hub-") as directory:  # OpenSSL loads a chain only from a file
        path = Path(directory, "server.pem")
        path.touch(0o600)
        path.write_bytes(chain + pki.key_to_pem(server.key))
        server_context.load_cert_chain(path)
    return server_context


class Contexts:
    """The current TLS context of one port."""

    def __init__(self, client_certificate: ssl.VerifyMode) -> None:
        self._client_certificate = client_certificate
        self._current: ssl.SSLContext | None = None
        self.retirements = 0
        """How often a CA has been retired. A handshake that began at a lower count must not be trusted."""

    @property
    def current(self) -> ssl.SSLContext:
        """The context for the next handshake. It exists after the first call of `use`."""
        assert self._current is not None
        return self._current

    def use(self, authority: Authority, server: Pair, *, retired: bool) -> None:
        """Use these certificates for new connections. `retired` says that a previously trusted CA was removed."""
        self._current = context(authority, server, self._client_certificate)
        self.retirements += retired

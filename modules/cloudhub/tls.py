"""TLS of the two ports: 1.2 or later, our CAs and no other (spec/kubeedge.md 5.2).

Each accepted socket is handed the context of the hour. So certificates and CAs change without a restart, and who is
connected notices nothing.

Under TLS 1.2 a session can be resumed by its id, which `ssl` cannot switch off, and then no certificate is looked at.
Sessions end with their context, so none outlasts its CA; the certificate's own end is looked at in `Keyring.holder`.
"""

import ssl
import tempfile
from pathlib import Path

from modules.cloudhub import pki
from modules.cloudhub.pki import Authority, Pair


def context(authority: Authority, server: Pair, client_certificate: ssl.VerifyMode) -> ssl.SSLContext:
    """A server's context; `client_certificate` says whether a peer must show one of ours, or may."""
    made = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    made.minimum_version = ssl.TLSVersion.TLSv1_2
    made.options |= ssl.OP_NO_RENEGOTIATION | ssl.OP_NO_COMPRESSION | ssl.OP_NO_TICKET
    made.num_tickets = 0
    certificates = (authority.ca.certificate, *authority.trusted)
    made.load_verify_locations(cadata="".join(pki.to_pem(one).decode() for one in certificates))
    made.verify_mode = client_certificate
    chain = b"".join(pki.to_pem(one) for one in (server.certificate, *authority.crosses))
    with tempfile.TemporaryDirectory(prefix="beehive-hub-") as directory:  # OpenSSL takes a chain from files only
        path = Path(directory, "server.pem")
        path.touch(0o600)
        path.write_bytes(chain + pki.key_to_pem(server.key))
        made.load_cert_chain(path)
    return made


class Contexts:
    """The contexts of one port."""

    def __init__(self, client_certificate: ssl.VerifyMode) -> None:
        self._client_certificate = client_certificate
        self._current: ssl.SSLContext | None = None
        self.retirements = 0
        """So often a CA was believed no more: a handshake that began at a lower count proves nothing."""

    @property
    def current(self) -> ssl.SSLContext:
        """For the next handshake; there is one after the first `use`."""
        assert self._current is not None
        return self._current

    def use(self, authority: Authority, server: Pair, *, retired: bool) -> None:
        """From the next connection on; `retired`: a CA of before is not among these."""
        self._current = context(authority, server, self._client_certificate)
        self.retirements += retired

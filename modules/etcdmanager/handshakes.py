"""Open a new connection to a member, as a restarted peer or API server must, and read its certificate.

Connections that are open outlive an expired certificate and a new firewall rule, so they prove nothing about a restart.
"""

import asyncio
import contextlib
import ssl
from pathlib import Path

import anyio
from cryptography import x509

from beehive.errors import RejectedError
from modules.etcdmanager.config import Config
from modules.etcdmanager.snapshot import Handshake, Validity
from modules.etcdmanager.tls_diagnosis import address, context

_SELF_SIGNED = 18
_UNKNOWN_ISSUER = (7, 19, 20, 21)
"""OpenSSL's codes for a certificate that none of the trusted CAs has signed."""


async def handshake(url: str, config: Config, seconds: float) -> Handshake:
    """Connect to a client URL or peer URL. Errors are returned in the result."""
    try:
        with anyio.fail_after(seconds):
            return await _verify(url, config)
    except ssl.SSLError:
        return Handshake(url)  # With TLS 1.2, a port that rejects our certificate does not let us read its own.
    except TimeoutError:
        return Handshake(url, unreachable=f"no response in {seconds:g} s")
    except ConnectionRefusedError:
        return Handshake(url, unreachable="connection refused")
    except (OSError, ValueError, RejectedError) as error:
        return Handshake(url, unreachable=getattr(error, "strerror", None) or str(error))


async def _verify(url: str, config: Config) -> Handshake:
    if address(url).scheme != "https":
        return Handshake(url, await _connect(url, None))
    own = context(config)
    try:
        return Handshake(url, await _connect(url, own))
    except ssl.SSLCertVerificationError as error:
        if error.verify_code == _SELF_SIGNED:
            return Handshake(url)  # Members with --peer-auto-tls do not verify each other.
        own.check_hostname, own.verify_mode = False, ssl.CERT_NONE
        validity = await _connect(url, own)
        return Handshake(url, validity, invalid=error.verify_message, has_other_ca=error.verify_code in _UNKNOWN_ISSUER)


async def _connect(url: str, own: ssl.SSLContext | None) -> Validity | None:
    """Return the validity of the server's certificate.

    The last message of a TLS 1.3 handshake is not sent. It would hold our client certificate, which the peer port of
    K3s does not accept, and etcd would log each rejection.
    """
    parts = address(url)
    reader, writer = await asyncio.open_connection(parts.hostname, parts.port)
    with contextlib.closing(writer):
        if own is None:
            return None
        incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        session = own.wrap_bio(incoming, outgoing, server_hostname=parts.hostname)
        while True:
            with contextlib.suppress(ssl.SSLWantReadError):
                session.do_handshake()
                return _validity(x509.load_der_x509_certificate(session.getpeercert(binary_form=True) or b""))
            writer.write(outgoing.read())
            if not (data := await reader.read(65536)):
                raise ConnectionError("the connection was closed")
            incoming.write(data)


def own_certificates(config: Config) -> dict[str, Validity]:
    """Return the validity of the observer's certificate and of the newest CA, by description."""
    found = {}
    for title, name, choose in (("the CA", config.ca_file, max), ("Beehive's client", config.cert_file, min)):
        with contextlib.suppress(OSError, ValueError):  # The channels report a file that is unusable.
            certificates = x509.load_pem_x509_certificates(Path(name).read_bytes())
            found[f"{title} certificate"] = choose(map(_validity, certificates))
    return found


def _validity(certificate: x509.Certificate) -> Validity:
    return Validity(certificate.not_valid_after_utc.timestamp(), certificate.not_valid_before_utc.timestamp())

"""Open a new connection to a member, as a restarted peer or API server must, and read its certificate.

Connections that are open outlive an expired certificate and a new firewall rule, so they prove nothing about a restart.
"""

import asyncio
import contextlib
import os
import ssl
from pathlib import Path

import anyio
from cryptography import x509
from msgspec.structs import replace

from beehive.errors import RejectedError
from beehive.files import read_bytes
from modules.etcdmanager.config import Config
from modules.etcdmanager.distributions import PEER_FILES
from modules.etcdmanager.probe.snapshot import Handshake, Validity
from modules.etcdmanager.probe.tls_diagnosis import address, context

_CLOSE_TIMEOUT = 0.5
_SELF_SIGNED = 18
_UNKNOWN_ISSUER = (7, 19, 20, 21)
"""OpenSSL's codes for a certificate that none of the trusted CAs has signed."""


def as_peer(config: Config) -> Config | None:
    """Return the settings with the files for the peer ports in place of those for clients, if there are any."""
    ca = config.peer_ca_file
    certificate = config.peer_cert_file
    key = config.peer_key_file
    if not ca:
        ca, certificate, key = (str(Path(config.ca_file).parent / name) for name in PEER_FILES)
        are_readable = all(os.access(file, os.R_OK) for file in (ca, certificate, key))
        if not config.ca_file or not are_readable:
            return None
    return replace(config, ca_file=ca, cert_file=certificate, key_file=key)


async def handshake(url: str, config: Config, seconds: float, *, finish: bool) -> Handshake:
    """Connect to a client URL or peer URL. Errors are returned in the result.

    `finish` sends the last message of a TLS 1.3 handshake, which holds our certificate. It is meant for etcd before
    3.6, which logs a warning if that message is missing. Later versions accept its absence, and would instead log a
    warning if the port does not accept our certificate.
    """
    try:
        with anyio.fail_after(seconds):
            return await _verify(url, config, finish)
    except ssl.SSLError:
        return Handshake(url)  # With TLS 1.2, a port that rejects our certificate does not let us read its own.
    except TimeoutError:
        return Handshake(url, unreachable=f"no response in {seconds:g} s")
    except ConnectionRefusedError:
        return Handshake(url, unreachable="connection refused")
    except (OSError, ValueError, RejectedError) as error:
        return Handshake(url, unreachable=getattr(error, "strerror", None) or str(error))


async def _verify(url: str, config: Config, finish: bool) -> Handshake:
    """Connect and verify the server's certificate. If it is invalid, connect again unverified to read its dates."""
    if address(url).scheme != "https":
        return Handshake(url, await _connect(url, None))
    tls_context = context(config)
    try:
        return Handshake(url, await _connect(url, tls_context, finish))
    except ssl.SSLCertVerificationError as error:
        if error.verify_code == _SELF_SIGNED:
            return Handshake(url)  # Members with --peer-auto-tls do not verify each other.
        tls_context.check_hostname = False
        tls_context.verify_mode = ssl.CERT_NONE
        validity = await _connect(url, tls_context)
        return Handshake(url, validity, invalid=error.verify_message, has_other_ca=error.verify_code in _UNKNOWN_ISSUER)


async def _connect(url: str, tls_context: ssl.SSLContext | None, finish: bool = False) -> Validity | None:
    """Connect, and return the validity of the server's certificate. Without TLS, return None.

    With `finish`, also send the last message of the handshake, and wait briefly for the server to close.
    """
    parts = address(url)
    reader, writer = await asyncio.open_connection(parts.hostname, parts.port)
    with contextlib.closing(writer):
        if tls_context is None:
            return None
        # The handshake is driven by hand, because asyncio would always send its last message.
        incoming = ssl.MemoryBIO()
        outgoing = ssl.MemoryBIO()
        session = tls_context.wrap_bio(incoming, outgoing, server_hostname=parts.hostname)
        while True:
            with contextlib.suppress(ssl.SSLWantReadError):
                session.do_handshake()
                break
            writer.write(outgoing.read())
            data = await reader.read(65536)
            if not data:
                raise ConnectionError("the connection was closed")
            incoming.write(data)
        certificate = session.getpeercert(binary_form=True) or b""
        if finish:
            # Closing with unread data would reset the connection, which etcd logs too.
            with contextlib.suppress(OSError), anyio.move_on_after(_CLOSE_TIMEOUT):
                writer.write(outgoing.read())
                writer.write_eof()
                while await reader.read(65536):
                    pass
        return _validity(x509.load_der_x509_certificate(certificate))


def own_certificates(config: Config) -> dict[str, Validity]:
    """Return the validity of the observer's certificate and of the newest CA, by description."""
    validities = {}
    with contextlib.suppress(OSError, ValueError):  # The channels report a file that is unusable.
        validities["the CA certificate"] = max(_authorities(config.ca_file))
    with contextlib.suppress(OSError, ValueError):
        first = _validity(x509.load_pem_x509_certificate(read_bytes(Path(config.cert_file))))
        validities["Beehive's client certificate"] = min([first, *_authorities(config.cert_file)])
    return validities


def _authorities(file: str) -> list[Validity]:
    """Have OpenSSL read the CAs in a file. Those of K3s have the serial number 0, which `cryptography` objects to."""
    store = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    store.load_verify_locations(file)
    dates = ((str(ca["notAfter"]), str(ca["notBefore"])) for ca in store.get_ca_certs())
    return [Validity(*map(ssl.cert_time_to_seconds, pair)) for pair in dates]


def _validity(certificate: x509.Certificate) -> Validity:
    return Validity(certificate.not_valid_after_utc.timestamp(), certificate.not_valid_before_utc.timestamp())

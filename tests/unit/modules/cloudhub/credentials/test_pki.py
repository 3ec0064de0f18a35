"""The hub's PKI. A node's certificate gets what the node is entitled to, regardless of its CSR."""

import asyncio
import contextlib
import datetime
import ssl
import time
from collections.abc import Callable, Iterator

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID

from beehive.errors import RejectedError, UnavailableError
from modules.clients.certificates import Pair
from modules.cloudhub.credentials import pki
from modules.cloudhub.ports.tls import context
from modules.edgehub import join
from tests.support.fakes.listener import listening
from tests.support.hub.certificates import csr

NOW = 1767225600.0
CA = pki.make_ca(NOW)


def test_node_certificate_takes_only_the_key_from_the_csr() -> None:
    key = ec.generate_private_key(ec.SECP256R1())
    made = x509.load_der_x509_certificate(pki.sign_node(CA, csr(key), "edge-1", NOW, 86400.0))
    assert made.subject.rfc4514_string() == "CN=system:node:edge-1,O=system:nodes"
    assert made.public_key() == key.public_key()
    made.verify_directly_issued_by(x509.load_der_x509_certificate(CA.certificate))
    extensions = made.extensions
    usage = extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    assert list(usage) == [ExtendedKeyUsageOID.CLIENT_AUTH]
    assert extensions.get_extension_for_class(x509.BasicConstraints).value.ca is False
    with pytest.raises(x509.ExtensionNotFound):
        extensions.get_extension_for_class(x509.SubjectAlternativeName)
    assert made.not_valid_after_utc == datetime.datetime.fromtimestamp(NOW + 86400, datetime.UTC)


@pytest.mark.parametrize(
    ("data", "text"),
    [
        (b"", "not a certificate signing request"),
        (b"-----BEGIN CERTIFICATE REQUEST-----", "not a certificate signing request"),
        (b"\x30" * 5000, "not a certificate signing request"),
        (CA.certificate, "not a certificate signing request"),
        (csr(rsa.generate_private_key(65537, 2048)), "no ECDSA key"),
        (csr(ec.generate_private_key(ec.SECP256K1())), "no ECDSA key"),
    ],
    ids=["empty", "pem", "garbage", "certificate", "rsa", "secp256k1"],
)
def test_invalid_csr_is_rejected(data: bytes, text: str) -> None:
    with pytest.raises(RejectedError, match=text):
        pki.sign_node(CA, data, "edge-1", NOW, 86400.0)


def test_csr_with_a_bad_signature_is_rejected() -> None:
    data = bytearray(csr())
    data[-1] ^= 1
    with pytest.raises(RejectedError, match="not signed by its own key"):
        pki.sign_node(CA, bytes(data), "edge-1", NOW, 86400.0)


def test_fingerprint_depends_only_on_the_key() -> None:
    key = ec.generate_private_key(ec.SECP256R1())
    assert pki.fingerprint(csr(key)) == pki.fingerprint(csr(key, CN="x"))
    assert pki.fingerprint(csr()) != pki.fingerprint(csr())
    assert len(pki.fingerprint(csr())) == 32


def test_server_certificate_is_reissued_when_needed() -> None:
    names = ("10.0.0.1", "cloud.example.org", "fd00::1")
    server = pki.make_server(CA, names, NOW)
    year = pki.SERVER_LIFETIME
    assert pki.is_good_server(CA, server, names, NOW)
    assert pki.is_good_server(CA, server, names[:1], NOW + year / 2)
    assert not pki.is_good_server(CA, server, (*names, "10.0.0.2"), NOW)
    assert not pki.is_good_server(CA, server, names, NOW + year * 0.7)
    assert not pki.is_good_server(pki.make_ca(NOW), server, names, NOW)
    assert not pki.is_good_server(CA, Pair(server.certificate, CA.key), names, NOW)
    assert not pki.is_good_server(CA, Pair(b"", b""), names, NOW)


async def test_host_with_a_slow_clock_trusts_a_new_certificate() -> None:
    """A host's clock can be weeks behind after a long power cut. The CA may also have been rotated meanwhile.

    The test's clock is the host's, so the cloud issues its certificates in the future.
    """
    host_time = time.time()
    cloud_time_at_rotation = host_time + 20 * 86400
    cloud_time_at_issue = host_time + 30 * 86400
    old = pki.Authority(pki.make_ca(host_time))
    for authority in (old, pki.rotate(old, cloud_time_at_rotation)):
        server = pki.make_server(authority.ca, ("127.0.0.1",), cloud_time_at_issue)
        async with listening(_hang_up, context(authority, server, ssl.CERT_NONE)) as host:
            trusting_old_ca = ssl.create_default_context(cadata=pki.to_pem(old.ca.certificate).decode())
            # The handshake is the real check. It raises if the host does not accept the certificate.
            reader, writer = await asyncio.open_connection(*host.split(":"), ssl=trusting_old_ca)
            assert await reader.read() == b""
            writer.close()
            await writer.wait_closed()


async def _hang_up(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    writer.close()


@pytest.mark.parametrize(
    "pair", [Pair(b"", b""), Pair(CA.certificate, b"x"), Pair(CA.certificate, pki.make_ca(NOW).key)]
)
def test_invalid_ca_is_rejected(pair: Pair) -> None:
    with pytest.raises(RejectedError):
        pki.check_ca(pair)
    pki.check_ca(CA)


def changed(data: bytes) -> Iterator[bytes]:
    """Yield copies of the data with one byte changed, in four ways for each byte."""
    for at, byte in enumerate(data):
        for bits in (0x01, 0x04, 0x0F, 0x80):
            yield data[:at] + bytes((byte ^ bits,)) + data[at + 1 :]


KEY = ec.generate_private_key(ec.SECP256R1())
SERVER = pki.make_server(CA, ["hub"], NOW)
NODE = pki.sign_node(CA, csr(KEY), "edge-1", NOW, 86400.0)
READERS: dict[str, tuple[bytes, Callable[[bytes], object]]] = {
    "request": (csr(), pki.fingerprint),
    "CA": (CA.certificate, lambda der: pki.check_ca(Pair(der, CA.key))),
    "key": (CA.key, lambda der: pki.check_ca(Pair(CA.certificate, der))),
    "hub": (SERVER.certificate, lambda der: pki.is_good_server(CA, Pair(der, SERVER.key), ["hub"], NOW)),
    "list": (CA.certificate, pki.split),
    "at a host": (NODE, lambda der: join._check(join._parsed(der), join._parsed(CA.certificate), KEY, "edge-1")),
}


@pytest.mark.filterwarnings("ignore::UserWarning")  # odd serial numbers and names are still parsed
@pytest.mark.parametrize(("good", "read"), READERS.values(), ids=READERS.keys())
def test_corrupted_byte_is_rejected_or_harmless(good: bytes, read: Callable[[bytes], object]) -> None:
    read(good)
    for data in changed(good):
        with contextlib.suppress(RejectedError, UnavailableError):
            read(data)

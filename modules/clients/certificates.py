"""Create and check X.509 certificates with ECDSA keys. Times are in seconds since the epoch."""

import ipaddress
import math
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import NamedTuple

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID
from msgspec import Struct

from beehive.errors import RejectedError
from beehive.text import shortened

CA_LIFETIME = 100 * 364 * 86400.0
BACKDATE = 3600.0
"""Seconds by which certificates are backdated to allow for clock skew."""
UNREADABLE = (ValueError, TypeError, KeyError, UnsupportedAlgorithm, InvalidSignature, x509.InvalidVersion)
"""The exceptions that `cryptography` raises for malformed input, in some cases only when a field is accessed."""


class Pair(Struct, frozen=True):
    """A certificate and its private key as they are stored, both in DER or both in PEM."""

    certificate: bytes = b""
    key: bytes = b""


class ParsedPair(NamedTuple):
    """A certificate and its private key."""

    certificate: x509.Certificate
    key: ec.EllipticCurvePrivateKey

    @property
    def is_matching(self) -> bool:
        return self.certificate.public_key() == self.key.public_key()

    def encoded(self, encoding: Encoding) -> Pair:
        """Encode both. A key in DER has the format SEC1, as KubeEdge stores it."""
        key_format = PrivateFormat.TraditionalOpenSSL if encoding is Encoding.DER else PrivateFormat.PKCS8
        return Pair(
            self.certificate.public_bytes(encoding), self.key.private_bytes(encoding, key_format, NoEncryption())
        )


class Validity(NamedTuple):
    """The period in which a certificate is valid."""

    begin: float
    end: float


def parse(pair: Pair, encoding: Encoding) -> ParsedPair:
    """Parse a certificate and its private key. Raise RejectedError if either is unusable."""
    try:
        if encoding is Encoding.DER:
            certificate = x509.load_der_x509_certificate(pair.certificate)
            key = serialization.load_der_private_key(pair.key, None)
        else:
            certificate = x509.load_pem_x509_certificate(pair.certificate)
            key = serialization.load_pem_private_key(pair.key, None)
        # These fields are parsed only on access, so reading them here reveals damage early.
        _ = certificate.public_key(), certificate.subject
    except UNREADABLE as error:
        raise RejectedError(f"a certificate or its key cannot be read: {shortened(str(error), 120)}") from None
    if not isinstance(key, ec.EllipticCurvePrivateKey):
        raise RejectedError("a private key is not an ECDSA key")
    return ParsedPair(certificate, key)


def new_key() -> ec.EllipticCurvePrivateKey:
    return ec.generate_private_key(ec.SECP256R1())


def subject_name(common: str, organisation: str | None = None) -> x509.Name:
    attributes = ((NameOID.ORGANIZATION_NAME, organisation), (NameOID.COMMON_NAME, common))
    return x509.Name(x509.NameAttribute(kind, value) for kind, value in attributes if value is not None)


def self_signed(
    subject: x509.Name,
    key: ec.EllipticCurvePrivateKey,
    validity: Validity,
    *,
    path_length: int | None,
    hosts: Sequence[str] = (),
) -> ParsedPair:
    """Create a CA, below which `path_length` further CAs may be. With `hosts`, it can also serve those itself."""
    builder = _builder(subject, subject, key.public_key(), validity, list(map(_host_name, hosts)))
    return ParsedPair(_with_role(builder, is_ca=True, path_length=path_length).sign(key, hashes.SHA256()), key)


def issue(
    ca: ParsedPair,
    subject: x509.Name,
    key: ec.EllipticCurvePublicKey,
    validity: Validity,
    purpose: x509.ObjectIdentifier | None,
    alternative_names: Sequence[x509.GeneralName] = (),
) -> x509.Certificate:
    """Sign a key for one purpose, such as clientAuth. With None, the certificate is that of a CA."""
    if not isinstance(ca_key := ca.certificate.public_key(), ec.EllipticCurvePublicKey):
        raise RejectedError("the CA has no ECDSA key")
    builder = _builder(subject, ca.certificate.subject, key, validity, alternative_names)
    builder = builder.add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(ca_key), critical=False)
    if purpose is not None:
        builder = builder.add_extension(x509.ExtendedKeyUsage([purpose]), critical=False)
    return _with_role(builder, is_ca=purpose is None).sign(ca.key, hashes.SHA256())


def issue_server(ca: ParsedPair, subject: x509.Name, hosts: Sequence[str], validity: Validity) -> ParsedPair:
    """Create a key and a serving certificate for these IP addresses and DNS names."""
    key = new_key()
    names = list(map(_host_name, hosts))
    return ParsedPair(issue(ca, subject, key.public_key(), validity, ExtendedKeyUsageOID.SERVER_AUTH, names), key)


def can_serve(
    ca: Pair, server: Pair, encoding: Encoding, hosts: Sequence[str], now: float, longest: float = math.inf
) -> bool:
    """Return whether the server's certificate is from this CA, covers these hosts and is not due for renewal.

    Renewal is due in the last third of its lifetime, or of `longest` seconds if that is shorter.
    """
    try:
        parsed = parse(server, encoding)
        parsed.certificate.verify_directly_issued_by(parse(ca, encoding).certificate)
        covered = parsed.certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except (RejectedError, *UNREADABLE, x509.ExtensionNotFound):
        return False
    begin = parsed.certificate.not_valid_before_utc.timestamp()
    end = parsed.certificate.not_valid_after_utc.timestamp()
    is_current = begin <= now < end - min(end - begin, longest) / 3
    return is_current and parsed.is_matching and set(map(_host_name, hosts)) <= set(covered)


def _builder(
    subject: x509.Name,
    issuer: x509.Name,
    key: ec.EllipticCurvePublicKey,
    validity: Validity,
    alternative_names: Sequence[x509.GeneralName],
) -> x509.CertificateBuilder:
    begin, end = (datetime.fromtimestamp(int(moment), UTC) for moment in validity)
    builder = x509.CertificateBuilder(issuer, subject, key, x509.random_serial_number())
    builder = builder.not_valid_before(begin).not_valid_after(end)
    if alternative_names:
        builder = builder.add_extension(x509.SubjectAlternativeName(alternative_names), critical=False)
    return builder.add_extension(x509.SubjectKeyIdentifier.from_public_key(key), critical=False)


def _with_role(
    builder: x509.CertificateBuilder, *, is_ca: bool, path_length: int | None = None
) -> x509.CertificateBuilder:
    usage = x509.KeyUsage(
        digital_signature=True,
        key_cert_sign=is_ca,
        crl_sign=is_ca,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )
    constraints = x509.BasicConstraints(ca=is_ca, path_length=path_length)
    return builder.add_extension(constraints, critical=True).add_extension(usage, critical=True)


def _host_name(host: str) -> x509.GeneralName:
    """Return the subject alternative name for an IP address or a DNS name."""
    try:
        return x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        return x509.DNSName(host)

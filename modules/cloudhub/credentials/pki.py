"""Create and check the certificates of the CA, the hub and the nodes. They use ECDSA P-256 and are stored as DER.

`now` and lifetimes are in seconds. The hub sets every field of a node's certificate itself, and takes only the public
key from the CSR.
"""

import hashlib
import ipaddress
from collections.abc import Sequence
from datetime import UTC, datetime

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
    load_der_private_key,
)
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID
from msgspec import Struct

from beehive.api.nodes.identities import IDENTITY_URI
from beehive.api.nodes.node_certificate import MAX_PLAIN_LENGTH, URI_PREFIX
from beehive.errors import RejectedError
from beehive.text import shortened
from modules.cloudhub.credentials.identity import ORGANISATION, common_name

CA_LIFETIME = 100 * 364 * 86400.0
SERVER_LIFETIME = 365 * 86400.0
_UNREADABLE = (ValueError, TypeError, KeyError, UnsupportedAlgorithm, InvalidSignature, x509.InvalidVersion)
"""The exceptions that `cryptography` raises for malformed input, in some cases only when a field is accessed."""
_EARLIER = 3600.0
"""Seconds by which certificates are backdated for clock skew. Short-lived ones use a tenth of their lifetime."""
_ALWAYS = 0.0
"""The start of validity of the chain that the hub presents, so that a host whose clock is weeks behind trusts it."""


class Pair(Struct, frozen=True):
    """A certificate and its private key, both in DER. The key is in SEC1 format, as KubeEdge stores it."""

    certificate: bytes
    key: bytes


class Authority(Struct, frozen=True):
    """The signing CA and, during a rotation, its predecessors."""

    ca: Pair
    trusted: tuple[bytes, ...] = ()
    """The earlier CA certificates whose nodes are still admitted, in DER."""
    crosses: tuple[bytes, ...] = ()
    """Each CA's key cross-signed by its predecessor, newest first, in DER. They let a node that knows only an earlier
    CA verify the hub.
    """


def make_ca(now: float) -> Pair:
    """Create a self-signed CA."""
    key = ec.generate_private_key(ec.SECP256R1())
    digest = hashlib.sha256(_spki(key.public_key())).hexdigest()
    name = _name("Beehive", f"Beehive CA {digest[:8]}")
    builder = _as_ca(_builder(name, name, key.public_key(), _since(now, CA_LIFETIME), now + CA_LIFETIME))
    return Pair(_signed(builder, key), _key_bytes(key))


def rotate(authority: Authority, now: float) -> Authority:
    """Create a new CA and cross-sign it with the old one, so that nodes that know only the old CA trust it at once."""
    return with_predecessor(Authority(make_ca(now)), authority, now)


def with_predecessor(authority: Authority, earlier: Authority, now: float) -> Authority:
    """Return `authority` as if it had been rotated from `earlier`, so that it serves the nodes of both.

    The CA of `earlier` cross-signs the oldest CA of `authority`, and all CAs of `earlier` become trusted.

    The hub presents the cross-signed certificates with its own. A node that trusts only an earlier CA can then follow
    that chain up to the CA that it knows.
    """
    old, old_key = _opened(earlier.ca)
    oldest_of_authority = authority.trusted[-1] if authority.trusted else authority.ca.certificate
    oldest_certificate = x509.load_der_x509_certificate(oldest_of_authority)
    builder = _builder(oldest_certificate.subject, old.subject, _ec(oldest_certificate), _ALWAYS, now + CA_LIFETIME)
    identifier = x509.AuthorityKeyIdentifier.from_issuer_public_key(_ec(old))
    cross = _signed(_as_ca(builder).add_extension(identifier, critical=False), old_key)
    trusted = (*authority.trusted, earlier.ca.certificate, *earlier.trusted)
    return Authority(authority.ca, trusted, (*authority.crosses, cross, *earlier.crosses))


def retire(authority: Authority) -> Authority:
    """Return the authority without its earlier CAs."""
    return Authority(authority.ca)


def _as_ca(builder: x509.CertificateBuilder) -> x509.CertificateBuilder:
    constraints = x509.BasicConstraints(ca=True, path_length=None)
    usage = _usage(key_cert_sign=True, crl_sign=True)
    return builder.add_extension(constraints, critical=True).add_extension(usage, critical=True)


def make_server(ca: Pair, names: Sequence[str], now: float) -> Pair:
    """Create the hub's server certificate for these addresses and DNS names."""
    key = ec.generate_private_key(ec.SECP256R1())
    issuer, ca_key = _opened(ca)
    name = _name("Beehive", "Beehive hub")
    builder = (
        _builder(name, issuer.subject, key.public_key(), _ALWAYS, now + SERVER_LIFETIME)
        .add_extension(x509.SubjectAlternativeName([_general(name) for name in names]), critical=False)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        .add_extension(_usage(), critical=True)
    )
    return Pair(_signed(_by(builder, issuer), ca_key), _key_bytes(key))


def sign_node(
    ca: Pair, csr: bytes, node: str, now: float, lifetime: float, not_before: float = 0.0, identity: int | None = None
) -> bytes:
    """Sign a node's certificate for clientAuth only. The CSR gives only the key. May raise RejectedError.

    The certificate is valid from shortly before `now`, but never from before `not_before`.
    """
    name = _name(ORGANISATION, common_name(node))
    key = csr_key(csr)
    issuer, ca_key = _opened(ca)
    builder = (
        _builder(name, issuer.subject, key, max(_since(now, lifetime), not_before), now + lifetime)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH]), critical=False)
        .add_extension(_usage(), critical=True)
    )
    uris = [URI_PREFIX + node] if len(node) > MAX_PLAIN_LENGTH else []
    if identity is not None:
        uris.append(f"{IDENTITY_URI}{identity}")
    if uris:
        alternative_names = x509.SubjectAlternativeName(map(x509.UniformResourceIdentifier, uris))
        builder = builder.add_extension(alternative_names, critical=False)
    return _signed(_by(builder, issuer), ca_key)


def csr_key(csr: bytes) -> ec.EllipticCurvePublicKey:
    """Return the public key of a DER CSR. Raise RejectedError if the CSR, its signature or its key type is invalid."""
    try:
        request = x509.load_der_x509_csr(csr)
        key = request.public_key()
        is_signed = request.is_signature_valid
    except _UNREADABLE as error:
        raise RejectedError(
            f"the body is not a certificate signing request in DER: {shortened(str(error), 120)}"
        ) from None
    if not is_signed:
        raise RejectedError("the signing request is not signed by its own key")
    if not isinstance(key, ec.EllipticCurvePublicKey) or key.curve.name not in ("secp256r1", "secp384r1"):
        raise RejectedError("the signing request has no ECDSA key on P-256 or P-384")
    return key


def fingerprint(csr: bytes) -> str:
    """Return the fingerprint of a CSR's key as 32 hex digits. Raise RejectedError if the CSR is invalid."""
    return hashlib.sha256(_spki(csr_key(csr))).hexdigest()[:32]


def check_ca(ca: Pair) -> None:
    """Raise RejectedError if the CA's certificate and key are unreadable or do not match."""
    certificate, key = _opened(ca)
    if certificate.public_key() != key.public_key():
        raise RejectedError("the CA's certificate and its key do not match")


def is_good_server(ca: Pair, server: Pair, names: Sequence[str], now: float) -> bool:
    """Return whether the server certificate is from this CA, covers these names and is not due for renewal.

    Renewal is due in the last third of a year, or of the certificate's lifetime if that is shorter.
    """
    try:
        certificate, key = _opened(server)
        certificate.verify_directly_issued_by(_opened(ca)[0])
        covered = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except (RejectedError, *_UNREADABLE, x509.ExtensionNotFound):
        return False
    begin = certificate.not_valid_before_utc.timestamp()
    end = certificate.not_valid_after_utc.timestamp()
    is_not_due = now < end - min(end - begin, SERVER_LIFETIME) / 3
    return (
        is_not_due
        and certificate.public_key() == key.public_key()
        and {_general(name) for name in names} <= set(covered)
    )


def has_issued(ca: Pair, certificate: bytes) -> bool:
    """Return whether this CA has signed the certificate."""
    try:
        x509.load_der_x509_certificate(certificate).verify_directly_issued_by(_opened(ca)[0])
    except (RejectedError, *_UNREADABLE):
        return False
    return True


def end_of(der: bytes) -> float:
    """Return when a certificate expires, in seconds since the epoch."""
    return x509.load_der_x509_certificate(der).not_valid_after_utc.timestamp()


def split(concatenated: bytes) -> tuple[bytes, ...]:
    """Split concatenated DER certificates. Raise RejectedError if any is malformed."""
    certificates: list[bytes] = []
    while concatenated:
        # A certificate begins with the DER tag of a SEQUENCE (0x30), then 0x82 for a length of two bytes, then the
        # length.
        if concatenated[:2] != b"\x30\x82" or len(concatenated) < 4:
            raise RejectedError("a list of certificates in DER cannot be read")
        length = 4 + int.from_bytes(concatenated[2:4], "big")
        certificates.append(concatenated[:length])
        concatenated = concatenated[length:]
    try:
        for certificate in certificates:
            x509.load_der_x509_certificate(certificate)
    except _UNREADABLE as error:
        raise RejectedError(f"a list of certificates in DER cannot be read: {error}") from None
    return tuple(certificates)


def to_pem(der: bytes) -> bytes:
    """Convert a certificate from DER to PEM."""
    return x509.load_der_x509_certificate(der).public_bytes(Encoding.PEM)


def key_to_pem(der: bytes) -> bytes:
    """Convert a private key from DER to PEM."""
    key = load_der_private_key(der, None)
    return key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption())


def _opened(pair: Pair) -> tuple[x509.Certificate, ec.EllipticCurvePrivateKey]:
    """Parse a certificate and its private key. Raise RejectedError if either is unusable."""
    try:
        certificate = x509.load_der_x509_certificate(pair.certificate)
        key = load_der_private_key(pair.key, None)
        # These fields are parsed only on access, so reading them here reveals damage early.
        _ = certificate.public_key(), certificate.subject
    except _UNREADABLE as error:
        raise RejectedError(f"a certificate or its key cannot be read: {shortened(str(error), 120)}") from None
    if not isinstance(key, ec.EllipticCurvePrivateKey):
        raise RejectedError("a private key is not an ECDSA key")
    return certificate, key


def _since(now: float, lifetime: float) -> float:
    """Return the start of a new certificate's validity, which is backdated to allow for clock skew."""
    return now - min(_EARLIER, lifetime / 10)


def _builder(
    subject: x509.Name, issuer: x509.Name, key: ec.EllipticCurvePublicKey, begin: float, end: float
) -> x509.CertificateBuilder:
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(datetime.fromtimestamp(int(begin), UTC))
        .not_valid_after(datetime.fromtimestamp(int(end), UTC))
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key), critical=False)
    )


def _by(builder: x509.CertificateBuilder, issuer: x509.Certificate) -> x509.CertificateBuilder:
    """Add the extensions of a certificate that is not a CA and is signed by `issuer`."""
    identifier = x509.AuthorityKeyIdentifier.from_issuer_public_key(_ec(issuer))
    return builder.add_extension(identifier, critical=False).add_extension(
        x509.BasicConstraints(ca=False, path_length=None), critical=True
    )


def _ec(certificate: x509.Certificate) -> ec.EllipticCurvePublicKey:
    """Return the certificate's public key. Raise RejectedError if it is not an ECDSA key."""
    key = certificate.public_key()
    if not isinstance(key, ec.EllipticCurvePublicKey):
        raise RejectedError("the CA has no ECDSA key")
    return key


def _spki(key: ec.EllipticCurvePublicKey) -> bytes:
    """Encode a public key as a DER SubjectPublicKeyInfo."""
    return key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)


def _signed(builder: x509.CertificateBuilder, key: ec.EllipticCurvePrivateKey) -> bytes:
    return builder.sign(key, hashes.SHA256()).public_bytes(Encoding.DER)


def _key_bytes(key: ec.EllipticCurvePrivateKey) -> bytes:
    return key.private_bytes(Encoding.DER, PrivateFormat.TraditionalOpenSSL, NoEncryption())


def _name(organisation: str, common: str) -> x509.Name:
    return x509.Name(
        [x509.NameAttribute(NameOID.ORGANIZATION_NAME, organisation), x509.NameAttribute(NameOID.COMMON_NAME, common)]
    )


def _general(name: str) -> x509.GeneralName:
    """Return the subject alternative name for an IP address or a DNS name."""
    try:
        return x509.IPAddress(ipaddress.ip_address(name))
    except ValueError:
        return x509.DNSName(name)


def _usage(key_cert_sign: bool = False, crl_sign: bool = False) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=True,
        key_cert_sign=key_cert_sign,
        crl_sign=crl_sign,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )

"""Create and check the certificates of the CA, the hub and the nodes. They use ECDSA P-256 and are stored as DER.

`now` and lifetimes are in seconds. The hub sets every field of a node's certificate itself, and takes only the public
key from the CSR.
"""

import hashlib
from collections.abc import Sequence

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
    load_der_private_key,
)
from cryptography.x509.oid import ExtendedKeyUsageOID
from msgspec import Struct

from beehive.api.nodes.identities import IDENTITY_URI
from beehive.api.nodes.node_certificate import MAX_PLAIN_LENGTH, URI_PREFIX
from beehive.errors import RejectedError
from beehive.text import shortened
from modules.clients import certificates
from modules.clients.certificates import BACKDATE, CA_LIFETIME, UNREADABLE, Pair, Validity, subject_name
from modules.cloudhub.credentials.identity import ORGANISATION, common_name

SERVER_LIFETIME = 365 * 86400.0
_ALWAYS = 0.0
"""The start of validity of the chain that the hub presents, so that a host whose clock is weeks behind trusts it."""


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
    key = certificates.new_key()
    digest = hashlib.sha256(_spki(key.public_key())).hexdigest()
    name = subject_name(f"Beehive CA {digest[:8]}", "Beehive")
    validity = Validity(now - BACKDATE, now + CA_LIFETIME)
    return certificates.self_signed(name, key, validity, path_length=None).encoded(Encoding.DER)


def rotate(authority: Authority, now: float) -> Authority:
    """Create a new CA and cross-sign it with the old one, so that nodes that know only the old CA trust it at once."""
    return with_predecessor(Authority(make_ca(now)), authority, now)


def with_predecessor(authority: Authority, earlier: Authority, now: float) -> Authority:
    """Return `authority` as if it had been rotated from `earlier`, so that it serves the nodes of both.

    The CA of `earlier` cross-signs the oldest CA of `authority`, and all CAs of `earlier` become trusted.

    The hub presents the cross-signed certificates with its own. A node that trusts only an earlier CA can then follow
    that chain up to the CA that it knows.
    """
    old = _parsed(earlier.ca)
    oldest = x509.load_der_x509_certificate(authority.trusted[-1] if authority.trusted else authority.ca.certificate)
    key = oldest.public_key()
    if not isinstance(key, ec.EllipticCurvePublicKey):
        raise RejectedError("the CA has no ECDSA key")
    validity = Validity(_ALWAYS, now + CA_LIFETIME)
    cross = certificates.issue(old, oldest.subject, key, validity, purpose=None).public_bytes(Encoding.DER)
    trusted = (*authority.trusted, earlier.ca.certificate, *earlier.trusted)
    return Authority(authority.ca, trusted, (*authority.crosses, cross, *earlier.crosses))


def retire(authority: Authority) -> Authority:
    """Return the authority without its earlier CAs."""
    return Authority(authority.ca)


def make_server(ca: Pair, names: Sequence[str], now: float) -> Pair:
    """Create the hub's server certificate for these addresses and DNS names."""
    validity = Validity(_ALWAYS, now + SERVER_LIFETIME)
    server = certificates.issue_server(_parsed(ca), subject_name("Beehive hub", "Beehive"), names, validity)
    return server.encoded(Encoding.DER)


def sign_node(
    ca: Pair, csr: bytes, node: str, now: float, lifetime: float, not_before: float = 0.0, identity: int | None = None
) -> bytes:
    """Sign a node's certificate for clientAuth only. The CSR gives only the key. May raise RejectedError.

    The certificate is valid from shortly before `now`, but never from before `not_before`.
    """
    name = subject_name(common_name(node), ORGANISATION)
    key = csr_key(csr)
    backdated = now - min(BACKDATE, lifetime / 10)
    validity = Validity(max(backdated, not_before), now + lifetime)
    uris = [URI_PREFIX + node] if len(node) > MAX_PLAIN_LENGTH else []
    if identity is not None:
        uris.append(f"{IDENTITY_URI}{identity}")
    alternative_names = list(map(x509.UniformResourceIdentifier, uris))
    issued = certificates.issue(_parsed(ca), name, key, validity, ExtendedKeyUsageOID.CLIENT_AUTH, alternative_names)
    return issued.public_bytes(Encoding.DER)


def csr_key(csr: bytes) -> ec.EllipticCurvePublicKey:
    """Return the public key of a DER CSR. Raise RejectedError if the CSR, its signature or its key type is invalid."""
    try:
        request = x509.load_der_x509_csr(csr)
        key = request.public_key()
        is_signed = request.is_signature_valid
    except UNREADABLE as error:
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
    if not _parsed(ca).is_matching:
        raise RejectedError("the CA's certificate and its key do not match")


def is_good_server(ca: Pair, server: Pair, names: Sequence[str], now: float) -> bool:
    """Return whether the server certificate is from this CA, covers these names and is not due for renewal."""
    return certificates.can_serve(ca, server, Encoding.DER, names, now, longest=SERVER_LIFETIME)


def has_issued(ca: Pair, certificate: bytes) -> bool:
    """Return whether this CA has signed the certificate."""
    try:
        x509.load_der_x509_certificate(certificate).verify_directly_issued_by(_parsed(ca).certificate)
    except (RejectedError, *UNREADABLE):
        return False
    return True


def end_of(der: bytes) -> float:
    """Return when a certificate expires, in seconds since the epoch."""
    return x509.load_der_x509_certificate(der).not_valid_after_utc.timestamp()


def split(concatenated: bytes) -> tuple[bytes, ...]:
    """Split concatenated DER certificates. Raise RejectedError if any is malformed."""
    parts: list[bytes] = []
    while concatenated:
        # A certificate begins with the DER tag of a SEQUENCE (0x30), then 0x82 for a length of two bytes, then the
        # length.
        if concatenated[:2] != b"\x30\x82" or len(concatenated) < 4:
            raise RejectedError("a list of certificates in DER cannot be read")
        length = 4 + int.from_bytes(concatenated[2:4], "big")
        parts.append(concatenated[:length])
        concatenated = concatenated[length:]
    try:
        for certificate in parts:
            x509.load_der_x509_certificate(certificate)
    except UNREADABLE as error:
        raise RejectedError(f"a list of certificates in DER cannot be read: {error}") from None
    return tuple(parts)


def to_pem(der: bytes) -> bytes:
    """Convert a certificate from DER to PEM."""
    return x509.load_der_x509_certificate(der).public_bytes(Encoding.PEM)


def key_to_pem(der: bytes) -> bytes:
    """Convert a private key from DER to PEM."""
    key = load_der_private_key(der, None)
    return key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption())


def _parsed(pair: Pair) -> certificates.ParsedPair:
    return certificates.parse(pair, Encoding.DER)


def _spki(key: ec.EllipticCurvePublicKey) -> bytes:
    """Encode a public key as a DER SubjectPublicKeyInfo."""
    return key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)

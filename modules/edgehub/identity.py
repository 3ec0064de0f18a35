"""Stores the node's identity as three files in one directory, and builds the TLS context from them.

Each file is replaced atomically, and `node.pem` holds both the certificate and the key. A power loss during renewal
therefore never leaves a certificate with the wrong key.
"""

import ssl
from pathlib import Path

import msgspec
from msgspec import Struct

from beehive.errors import UnavailableError
from beehive.files import Files, read_bytes
from beehive.journal import write_durably
from modules.clients.net import trust

CA = "ca.crt"
PAIR = "node.pem"
ABOUT = "identity.json"


class About(Struct, frozen=True, omit_defaults=True):
    """The content of `identity.json`, which saves parsing the certificate at every start."""

    node: str
    cloud: str = ""
    """The URL of the hub's HTTPS port that issued the certificate, such as `https://host:10002`."""
    begins: float = 0.0
    """The start of the certificate's validity, in seconds since the epoch."""
    ends: float = 0.0
    """The certificate's expiry, in seconds since the epoch, or 0.0 if it was not recorded."""
    ca: str = ""
    """The hex SHA-256 digest of the CA certificate."""
    joined: float = 0.0
    """The start of the first certificate's validity, as the join time by the cloud's clock. 0.0 if not recorded."""


class NotJoinedError(UnavailableError):
    """The host has no identity yet."""


def read(directory: Path) -> About:
    """Read `identity.json`. Raises UnavailableError if it is missing or invalid."""
    try:
        return msgspec.json.decode(read_bytes(directory / ABOUT), type=About)
    except FileNotFoundError:
        raise NotJoinedError(f"there is no {directory / ABOUT}: run `beehive edge join` on this host") from None
    except (OSError, msgspec.MsgspecError, ValueError) as error:
        raise UnavailableError(f"the identity in {directory} cannot be used: {error}") from None


def read_or_none(directory: Path) -> About:
    """Read `identity.json`, or return an identity with an empty node name if that fails."""
    try:
        return read(directory)
    except UnavailableError:
        return About("")


def load(directory: Path, now: float | None = None, ca_file: str = "") -> tuple[str, ssl.SSLContext]:
    """Return the node's name and a TLS client context that trusts only the cluster's CA and those in `ca_file`.

    If `now` is before the node certificate's validity (such as 1970 after a boot), the clock must be wrong. Validity
    dates are then ignored, and only the cloud's CA and name are verified. Raises UnavailableError.
    """
    about = read(directory)
    try:
        context = trust.client_context([directory / CA])
        context.load_cert_chain(directory / PAIR)
    except FileNotFoundError as error:
        raise NotJoinedError(
            f"there is no {error.filename or directory}: run `beehive edge join` on this host"
        ) from None
    except (OSError, ssl.SSLError) as error:
        raise UnavailableError(f"the identity in {directory} cannot be used: {error}") from None
    trust_more(context, ca_file)
    if now is not None and now < about.begins:
        trust.ignore_validity_period(context)
    return about.node, context


def trust_more(context: ssl.SSLContext, ca_file: str) -> None:
    """Add the CAs in `ca_file`, if set, to the context. Raises UnavailableError if the file is unusable."""
    try:
        if ca_file:
            context.load_verify_locations(ca_file)
    except (OSError, ssl.SSLError) as error:
        why = error.strerror if isinstance(error, FileNotFoundError) else f"it holds no certificates in PEM ({error})"
        raise UnavailableError(f"edgehub.caFile: {ca_file} cannot be used: {why}") from None


def store(directory: Path, about: About, ca: bytes, certificate: bytes, key: bytes) -> None:
    """Write the identity durably, with `identity.json` last. The CA, certificate and key are PEM. Raises OSError.

    If the node name changes, the old `identity.json` is removed first, so it is never paired with the new certificate.
    A change of the cloud's address, which any renewal may bring, does not need that.
    """
    Files().directory(directory)
    if read_or_none(directory).node != about.node:
        (directory / ABOUT).unlink(missing_ok=True)
    write_durably(directory / CA, ca, 0o600)
    write_durably(directory / PAIR, certificate + key, 0o600)
    write_durably(directory / ABOUT, msgspec.json.encode(about) + b"\n", 0o600)

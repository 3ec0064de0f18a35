"""Create TLS client contexts that trust what Go's `crypto/x509` trusts on the same host.

The packaged OpenSSL looks for CAs only where the build machine keeps them, so the system's store is searched for here.
As in Go, any certificate in a store is a trust anchor, even an intermediate CA.
"""

import contextlib
import os
import ssl
from collections.abc import Iterable, Mapping
from pathlib import Path

from beehive.files import read_bytes

BUNDLES = (
    "/etc/ssl/certs/ca-certificates.crt",  # Debian, Ubuntu, Arch, Gentoo
    "/etc/pki/tls/certs/ca-bundle.crt",  # Fedora, RHEL
    "/etc/ssl/ca-bundle.pem",  # SUSE
    "/etc/pki/tls/cacert.pem",  # OpenELEC
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",  # CentOS, RHEL
    "/etc/ssl/cert.pem",  # Alpine
)
DIRECTORIES = ("/etc/ssl/certs", "/etc/pki/tls/certs")
_UNKNOWN_ISSUER = (18, 19, 20, 21)
"""OpenSSL's codes for a chain that does not end at a trusted CA."""
_NO_CHECK_TIME = 0x200000
"""OpenSSL's X509_V_FLAG_NO_CHECK_TIME."""


def client_context(ca_files: Iterable[str | Path] = (), *, system: bool = False) -> ssl.SSLContext:
    """Return a context for TLS 1.2 or later that trusts these files. Raise OSError if one is unusable."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    accept_intermediates(context)
    if system:
        load_system_cas(context)
    for file in ca_files:
        context.load_verify_locations(file)
    return context


def accept_intermediates(context: ssl.SSLContext) -> None:
    """Let a trusted intermediate CA end a certificate chain, without its root."""
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN


def ignore_validity_period(context: ssl.SSLContext) -> None:
    """Disable the check of certificate validity dates in this context."""
    context.verify_flags |= ssl.VerifyFlags(_NO_CHECK_TIME)


def load_system_cas(context: ssl.SSLContext, environment: Mapping[str, str] = os.environ) -> None:
    """Trust the first of `BUNDLES` that exists, and `DIRECTORIES`. `SSL_CERT_FILE` and `SSL_CERT_DIR` replace them."""
    bundle = environment.get("SSL_CERT_FILE")
    directories = environment.get("SSL_CERT_DIR")
    loaded: set[bytes] = set()

    def load(path: Path) -> None:
        """Trust the certificates in a file, unless all of them are loaded already.

        Parsing is slow, and a directory often holds the bundle's certificates three times.
        """
        certificates = {pem.strip() for pem in read_bytes(path).split(b"-----END CERTIFICATE-----")}
        if not certificates <= loaded:
            context.load_verify_locations(path)
            loaded.update(certificates)

    bundles = (bundle,) if bundle else BUNDLES
    for file in bundles:
        with contextlib.suppress(OSError):
            load(Path(file))
            break
    searched = directories.split(":") if directories else DIRECTORIES
    for directory in searched:
        for path in Path(directory).glob("*"):
            # In a standard directory, the links lead to the bundle's certificates, and other files are the
            # administrator's additions. In a directory from `SSL_CERT_DIR`, every file counts.
            repeats_bundle = not directories and (path.is_symlink() or str(path) in BUNDLES)
            if not repeats_bundle:
                with contextlib.suppress(OSError):
                    load(path)
        if Path(directory).is_dir():
            context.load_verify_locations(capath=directory)


def has_unknown_issuer(error: BaseException | None) -> bool:
    """Return whether this error, or one that caused it, is about a certificate from a CA that is not trusted."""
    while error is not None and not isinstance(error, ssl.SSLCertVerificationError):
        error = error.__cause__ or error.__context__
    return error is not None and error.verify_code in _UNKNOWN_ISSUER

"""Create a certificate for the demo's API server, because kubectl sends no token over plain HTTP."""

import time
from pathlib import Path

from cryptography.hazmat.primitives.serialization import Encoding

from modules.clients.certificates import BACKDATE, Validity, new_key, self_signed, subject_name


def write_certificate(certificate: Path, key: Path) -> None:
    """Write a self-signed certificate for 127.0.0.1 and localhost, valid for a week. Clients use it as the CA."""
    now = time.time()
    validity = Validity(now - BACKDATE, now + 7 * 86400)
    hosts = ("localhost", "127.0.0.1")
    pair = self_signed(subject_name("beehive demo"), new_key(), validity, path_length=0, hosts=hosts).encoded(
        Encoding.PEM
    )
    certificate.write_bytes(pair.certificate)
    key.touch(mode=0o600)
    key.write_bytes(pair.key)

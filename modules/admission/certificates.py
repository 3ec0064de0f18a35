"""The webhook's CA and serving certificate, which are stored in PEM. `now` is in seconds since the epoch."""

from collections.abc import Sequence

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from beehive.errors import RejectedError
from modules.clients import certificates
from modules.clients.certificates import BACKDATE, CA_LIFETIME, Pair, Validity, parse, subject_name


def make_ca(now: float) -> Pair:
    """Create a self-signed CA."""
    validity = Validity(now - BACKDATE, now + CA_LIFETIME)
    ca = certificates.self_signed(subject_name("Beehive admission CA"), certificates.new_key(), validity, path_length=0)
    return ca.encoded(Encoding.PEM)


def make_server(ca: Pair, names: Sequence[str], now: float, lifetime: float) -> Pair:
    """Issue a serving certificate for these IP addresses and DNS names, valid for `lifetime` seconds."""
    validity = Validity(now - BACKDATE, now + lifetime)
    server = certificates.issue_server(parse(ca, Encoding.PEM), subject_name("Beehive admission"), names, validity)
    return server.encoded(Encoding.PEM)


def is_ca(pair: Pair) -> bool:
    """Return whether the pair is a readable certificate with its matching private key."""
    try:
        return parse(pair, Encoding.PEM).is_matching
    except RejectedError:
        return False


def is_valid(ca: Pair, server: Pair, names: Sequence[str], now: float) -> bool:
    """Return whether `server` was issued by `ca`, covers `names` and has over a third of its lifetime left."""
    return certificates.can_serve(ca, server, Encoding.PEM, names, now)


def expiry(chain: bytes) -> float:
    """Return when the first PEM certificate expires, in seconds since the epoch. Raise ValueError if it is invalid."""
    return x509.load_pem_x509_certificate(chain).not_valid_after_utc.timestamp()

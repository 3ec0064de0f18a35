"""Classify etcd errors by text first and gRPC code second, because UNKNOWN and UNAVAILABLE each have several causes."""

from beehive.errors import UnavailableError
from beehive.text import shortened

NEXT = "next"
"""The member did not accept the request, so try another."""
UNKNOWN = "unknown"
"""The request may have been applied."""
REFUSED = "refused"
"""The request was rejected in the cluster's current state."""
GONE = "gone"
"""The member is no longer in the member list."""
WAIT = "wait"
"""The learner has not caught up yet."""
RETRY = "again"
"""The leader has just changed, so retry once."""

_TEXTS = (
    ("rpc not supported for learner", NEXT),
    ("in sync with leader", WAIT),
    ("member not found", GONE),
    ("leader changed", RETRY),
    ("unhealthy cluster", REFUSED),
    ("not enough started members", REFUSED),
    ("too many learner members", REFUSED),
    ("can only promote a learner", REFUSED),
    ("bad leader transferee", REFUSED),
    ("not leader", NEXT),
    ("database space exceeded", REFUSED),
    ("corrupt cluster", REFUSED),
    ("user name is empty", REFUSED),
    ("failed to connect to all addresses", NEXT),
    ("Connection refused", NEXT),
    ("CERTIFICATE_VERIFY_FAILED", NEXT),
    ("Hostname Verification Check failed", NEXT),
    ("errors resolving", NEXT),
)
_CODES = {
    "INVALID_ARGUMENT": REFUSED,
    "FAILED_PRECONDITION": REFUSED,
    "PERMISSION_DENIED": REFUSED,
    "UNAUTHENTICATED": REFUSED,
    "RESOURCE_EXHAUSTED": REFUSED,
    "DATA_LOSS": REFUSED,
    "NOT_FOUND": REFUSED,
    "UNIMPLEMENTED": NEXT,
}


class RefusedError(UnavailableError):
    """etcd responds but refuses to list its members, as it does once authentication is enabled."""


def meaning(code: str, details: str) -> str:
    """Return the error class for a gRPC code name and text. An unrecognized error is UNKNOWN: it may have applied."""
    for text, kind in _TEXTS:
        if text in details:
            return kind
    return _CODES.get(code, UNKNOWN)


def is_port_closed(details: str) -> bool:
    """Return whether gRPC's text says that nothing listens at the address."""
    return "Connection refused" in details


def is_from_learner(details: str) -> bool:
    """Return whether etcd's text says that a learner has declined the call."""
    return "not supported for learner" in details


def describe_error(code: str, details: str) -> str:
    """Return a short one-line description, omitting the details that vary between calls where possible."""
    plain = " ".join(details.split())
    if is_port_closed(details):
        return "connection refused"
    if code == "UNAVAILABLE" and "Socket closed" in plain:
        return "the connection was closed immediately; write https:// if the member uses TLS"
    if "http1.x" in plain or "Received http2 header with status" in plain:
        return "the server at this address is not etcd"
    return f"{code.lower()}: {shortened(plain, 200)}"

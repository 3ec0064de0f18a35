"""Identify a node by the subject of its certificate, never by what it claims."""

from collections.abc import Iterable, Mapping
from ssl import cert_time_to_seconds
from typing import Any

from beehive.errors import RejectedError
from beehive.messages import wire

ORGANISATION = "system:nodes"
PREFIX = "system:node:"
EXPIRED = "its certificate has expired"
MAX_NAME_LENGTH = 64 - len(PREFIX)
"""The longest node name. X.509 limits a common name to 64 characters (ub-common-name)."""


def common_name(node: str) -> str:
    """Return the CN for a node's certificate. Raise RejectedError if the name is invalid or too long."""
    if not wire.is_name(node):
        raise RejectedError(f"{node[:60]!r} is not a valid node name: use lower-case letters, digits, '-' and '.'")
    if len(node) > MAX_NAME_LENGTH:
        raise RejectedError(
            f"the node name {node!r} has {len(node)} characters, but a certificate can hold only {MAX_NAME_LENGTH}"
        )
    return PREFIX + node


def node_of(certificate: Mapping[str, Any] | None) -> str:
    """Return the node of a verified certificate, as `ssl` decodes it. Raise RejectedError if it is not a node's."""
    pairs = list(_pairs((certificate or {}).get("subject", ())))
    names = [value for key, value in pairs if key == "commonName"]
    organisations = [value for key, value in pairs if key == "organizationName"]
    if len(names) != 1 or not names[0].startswith(PREFIX) or not wire.is_name(names[0][len(PREFIX) :]):
        raise RejectedError(f"its certificate is for {', '.join(names)[:120]!r}, not for one node")
    if ORGANISATION not in organisations:
        raise RejectedError(
            f"its certificate has the organisation {', '.join(organisations)[:60]!r}, not {ORGANISATION!r}"
        )
    return names[0][len(PREFIX) :]


def subject_of(certificate: Mapping[str, Any] | None) -> str:
    """Return the certificate's subject, which identifies a rejected peer regardless of the name that it claims."""
    return str((certificate or {}).get("subject"))[:200]


def lifetime_of(certificate: Mapping[str, Any]) -> tuple[float, float]:
    """Return the start and end of the certificate's validity, in seconds since the epoch."""
    return float(cert_time_to_seconds(certificate["notBefore"])), float(cert_time_to_seconds(certificate["notAfter"]))


def check_claim(node: str, claimed: str) -> None:
    """Raise RejectedError if the claimed node name differs from the one in the certificate."""
    if claimed != node:
        raise RejectedError(f"it claims to be {claimed[:60]!r}, but its certificate is for {node!r}")


def counter_of(error: RejectedError) -> str:
    """Return the name of the counter for a rejected certificate."""
    return "refused_expired" if error.reason == EXPIRED else "refused_identity"


def _pairs(subject: Iterable[Iterable[tuple[str, str]]]) -> Iterable[tuple[str, str]]:
    for relative in subject:
        yield from relative

"""Identify a node by the subject of its certificate, never by what it claims."""

from collections.abc import Iterable, Mapping
from ssl import cert_time_to_seconds
from typing import Any

from beehive.api.nodes.identities import Identity, identity_in_certificate
from beehive.api.nodes.node_certificate import COMMON_NAME_PREFIX, URI_PREFIX, abbreviated
from beehive.errors import RejectedError
from beehive.messages import wire

ORGANISATION = "system:nodes"
EXPIRED = "its certificate has expired"


class ExpiredError(RejectedError):
    """A node's certificate has expired."""


def common_name(node: str) -> str:
    """Return the CN for a node's certificate. Raise RejectedError if the name is invalid."""
    if not wire.is_name(node):
        raise RejectedError(
            f"{node[:60]!r} is not a valid node name: use at most 253 lower-case letters, digits, '-' and '.'"
        )
    return COMMON_NAME_PREFIX + abbreviated(node)


def node_of(certificate: Mapping[str, Any] | None) -> str:
    """Return the node of a verified certificate, as `ssl` decodes it. Raise RejectedError if it is not a node's."""
    certificate = certificate or {}
    pairs = list(_pairs(certificate.get("subject", ())))
    names = [value for key, value in pairs if key == "commonName"]
    organisations = [value for key, value in pairs if key == "organizationName"]
    node = _named_node(names[0], certificate.get("subjectAltName", ())) if len(names) == 1 else None
    if node is None or not wire.is_name(node):
        raise RejectedError(f"its certificate is for {', '.join(names)[:120]!r}, not for one node")
    if ORGANISATION not in organisations:
        raise RejectedError(
            f"its certificate has the organisation {', '.join(organisations)[:60]!r}, not {ORGANISATION!r}"
        )
    return node


def _named_node(common: str, alternative_names: Iterable[tuple[str, Any]]) -> str | None:
    """Return the node that a common name stands for, or None if it is not a node's.

    A long node name is abbreviated in the common name, and stands in full in a URI among the alternative names.
    """
    if not common.startswith(COMMON_NAME_PREFIX):
        return None
    name = common.removeprefix(COMMON_NAME_PREFIX)
    for kind, value in alternative_names:
        if kind == "URI" and value.startswith(URI_PREFIX):
            whole_name: str = value.removeprefix(URI_PREFIX)
            if abbreviated(whole_name) == name:
                return whole_name
    return name


def subject_of(certificate: Mapping[str, Any] | None) -> str:
    """Return the certificate's subject, which identifies a rejected peer regardless of the name that it claims."""
    return str((certificate or {}).get("subject"))[:200]


def lifetime_of(certificate: Mapping[str, Any]) -> tuple[float, float]:
    """Return the start and end of the certificate's validity, in seconds since the epoch."""
    return float(cert_time_to_seconds(certificate["notBefore"])), float(cert_time_to_seconds(certificate["notAfter"]))


def identity_of(certificate: Mapping[str, Any]) -> Identity:
    """Return which of the boxes that have had the node's name holds the certificate."""
    uris = (value for kind, value in certificate.get("subjectAltName", ()) if kind == "URI")
    return identity_in_certificate(uris, *lifetime_of(certificate))


def check_claim(node: str, claimed: str) -> None:
    """Raise RejectedError if the claimed node name differs from the one in the certificate."""
    if claimed != node:
        raise RejectedError(f"it claims to be {claimed[:60]!r}, but its certificate is for {node!r}")


def counter_of(error: RejectedError) -> str:
    """Return the name of the counter for a rejected certificate."""
    return "refused_expired" if isinstance(error, ExpiredError) else "refused_identity"


def _pairs(subject: Iterable[Iterable[tuple[str, str]]]) -> Iterable[tuple[str, str]]:
    for relative in subject:
        yield from relative

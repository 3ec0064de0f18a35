"""The resource kinds that the informer caches: their API paths, decoders and equality checks."""

import hashlib
from collections.abc import Callable
from typing import Generic, TypeVar

import msgspec
from msgspec import Struct

from beehive.api.meta import ObjectMeta
from beehive.api.node import Node, NodeCondition
from beehive.api.nodeupgradejob import API_VERSION, PLURAL, NodeUpgradeJob
from modules.informer.cache import Kept
from modules.informer.compaction import shared

T = TypeVar("T", bound=Kept)


class ListMeta(Struct, frozen=True, rename="camel"):
    resource_version: str = ""
    token: str = msgspec.field(name="continue", default="")


class ListBody(Struct, frozen=True):
    """One page of a list. Items are decoded separately, so that an invalid item does not affect the others."""

    metadata: ListMeta
    items: list[msgspec.Raw] | None = None


class WatchLine(Struct, frozen=True):
    type: str
    """`ADDED`, `MODIFIED`, `DELETED`, `BOOKMARK` or `ERROR`."""
    object: msgspec.Raw


class _Headed(Struct, frozen=True):
    metadata: ObjectMeta


page_of = msgspec.json.Decoder(ListBody).decode
line_of = msgspec.json.Decoder(WatchLine).decode
_headed = msgspec.json.Decoder(_Headed).decode


class SecretMark(Struct, frozen=True):
    """The cached form of a Secret. It holds a hash of the data, which reveals changes but not the content."""

    metadata: ObjectMeta
    digest: bytes


class _SecretBody(Struct, frozen=True):
    metadata: ObjectMeta
    data: msgspec.Raw = msgspec.Raw(b"null")


class Kind(Struct, Generic[T], frozen=True):
    """A resource kind in the Kubernetes API."""

    title: str
    """The plural name, for use in messages."""
    path: str
    """The API path of the collection."""
    read: Callable[[bytes | msgspec.Raw], T]
    """Decodes an object. Raises msgspec.MsgspecError if it is invalid, or ValueError if its version is not numeric."""
    alike: Callable[[T, T], bool]
    page: int
    """The number of objects to request per page."""
    absent: str = ""
    """The advice to show when the API server does not serve this kind."""


def header(raw: bytes | msgspec.Raw) -> ObjectMeta:
    """Decode only the metadata of an object. Return empty metadata if that fails."""
    try:
        return _headed(raw).metadata
    except msgspec.MsgspecError:
        return ObjectMeta()


def same_job(one: NodeUpgradeJob, other: NodeUpgradeJob) -> bool:
    """Return whether two states of a job are equal, ignoring the resource version."""
    return _same_meta(one.metadata, other.metadata) and one.spec == other.spec and one.status == other.status


def same_node(one: Node, other: Node) -> bool:
    """Return whether two states of a Node are equal, ignoring the resource version and heartbeat times."""
    return (
        _same_meta(one.metadata, other.metadata)
        and one.spec == other.spec
        and one.status.node_info == other.status.node_info
        and _standings(one) == _standings(other)
    )


def _standings(node: Node) -> list[tuple[str, str, str, str, str | None]]:
    return [_standing(one) for one in node.status.conditions or ()]


def _standing(one: NodeCondition) -> tuple[str, str, str, str, str | None]:
    return one.type, one.status, one.reason, one.message, one.last_transition_time


def same_secret(one: SecretMark, other: SecretMark) -> bool:
    """Return whether two states of a Secret have the same UID and data."""
    return one.metadata.uid == other.metadata.uid and one.digest == other.digest


def _same_meta(one: ObjectMeta, other: ObjectMeta) -> bool:
    return (
        one.uid == other.uid
        and one.generation == other.generation
        and one.labels == other.labels
        and one.annotations == other.annotations
        and one.finalizers == other.finalizers
        and one.deletion_timestamp == other.deletion_timestamp
    )


_job = msgspec.json.Decoder(NodeUpgradeJob).decode
_node = msgspec.json.Decoder(Node).decode
_secret = msgspec.json.Decoder(_SecretBody).decode


def _numbered(one: T) -> T:
    version = one.metadata.resource_version
    if not version.isdecimal() or not one.metadata.name:
        raise ValueError(f"{one.metadata.name!r} has the version {version!r}, which is not a number")
    return one


def _read_secret(raw: bytes | msgspec.Raw) -> SecretMark:
    body = _secret(raw)
    return _numbered(SecretMark(body.metadata, hashlib.sha256(body.data).digest()))


JOBS: Kind[NodeUpgradeJob] = Kind(
    title="NodeUpgradeJobs",
    path=f"/apis/{API_VERSION}/{PLURAL}",
    read=lambda raw: shared(_numbered(_job(raw))),
    alike=same_job,
    page=20,  # a job can be as large as 1 MiB
    absent="its definition is not installed: kubectl apply -f configs/crd, or beehive crd | kubectl apply -f -",
)
NODES: Kind[Node] = Kind(
    title="Nodes",
    path="/api/v1/nodes",
    read=lambda raw: _numbered(_node(raw)),
    alike=same_node,
    page=500,
)


def secrets_in(namespace: str) -> Kind[SecretMark]:
    """Return the Kind for the Secrets in one namespace."""
    path = f"/api/v1/namespaces/{namespace}/secrets"
    return Kind(title="Secrets", path=path, read=_read_secret, alike=same_secret, page=100)

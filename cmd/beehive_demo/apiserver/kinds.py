"""The description of a served kind: its names, schema, printer columns and kind-specific behavior."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

from beehive_demo.apiserver.object_schema import whole

Schema = Mapping[str, Any]


@dataclass(frozen=True)
class Column:
    """One column of ``kubectl get``."""

    name: str
    path: str
    """A JSONPath as in a CRD, or the name of a computed cell, which has no leading dot."""
    type: str = "string"
    format: str = ""
    description: str = ""
    priority: int = 0
    """Columns with priority 0 are always shown, and others only with ``-o wide``."""


@dataclass(frozen=True, eq=False)
class Kind:
    """A resource kind that this server stores."""

    group: str
    """Empty for the core group."""
    version: str
    kind: str
    plural: str
    singular: str
    namespaced: bool
    schema: Schema
    """The structural schema, as in a CRD."""
    short_names: tuple[str, ...] = ()
    categories: tuple[str, ...] = ()
    columns: tuple[Column, ...] = ()
    has_status: bool = False
    """Whether the kind has the ``/status`` subresource."""
    custom: bool = False
    """Whether the kind comes from a CRD. If so, it tracks a generation and rejects strategic merge patches."""
    blind_update: bool = True
    """Whether a PUT without a resourceVersion is allowed. For custom resources, it is not."""
    create_on_update: bool = False
    """Whether a PUT creates an object that does not exist."""
    status_on_create: bool = False
    """Whether a status given at creation is stored."""
    metadata_by_status: bool = False
    """Whether a write to ``/status`` may change labels and annotations."""
    returns_deleted: bool = False
    """Whether DELETE returns the object instead of a Status."""
    merge_keys: Mapping[str, str] = field(default_factory=dict)
    """The merge key for strategic merge patches, by the path of the list."""
    field_selectors: frozenset[str] = frozenset({"metadata.name", "metadata.namespace"})

    @cached_property
    def whole(self) -> Schema:
        """The schema, including the fields that every object has."""
        return whole(self.schema)

    @property
    def api_version(self) -> str:
        """The value of ``apiVersion``."""
        return f"{self.group}/{self.version}" if self.group else self.version

    @property
    def resource(self) -> str:
        """The resource name in messages, such as ``nodeupgradejobs.operations.kubeedge.io``."""
        return f"{self.plural}.{self.group}" if self.group else self.plural

    @property
    def qualified(self) -> str:
        """The kind name in validation errors, such as ``NodeUpgradeJob.operations.kubeedge.io``."""
        return f"{self.kind}.{self.group}" if self.group else self.kind

    @property
    def prefix(self) -> str:
        """The URL path of the group and version, without the leading slash."""
        return f"apis/{self.group}/{self.version}" if self.group else f"api/{self.version}"


def from_crd(crd: Mapping[str, Any], version: str = "") -> Kind:
    """Return the Kind that an ``apiextensions.k8s.io/v1`` CRD defines. ``version`` defaults to the storage version.

    Raise ``ValueError`` if the CRD has no such version, and ``KeyError`` if it lacks a field such as the schema.
    """
    spec = crd["spec"]
    names = crd["spec"]["names"]
    if version:
        chosen = [listed for listed in spec["versions"] if listed["name"] == version]
    else:
        chosen = [listed for listed in spec["versions"] if listed.get("storage")]
    if len(chosen) != 1:
        known = [listed["name"] for listed in spec["versions"]]
        raise ValueError(f"The CRD has no version {version or 'that is stored'}; it has {known}.")
    served = chosen[0]
    return Kind(
        group=spec["group"],
        version=served["name"],
        kind=names["kind"],
        plural=names["plural"],
        singular=names.get("singular") or names["kind"].lower(),
        namespaced=spec["scope"] == "Namespaced",
        schema=served["schema"]["openAPIV3Schema"],
        short_names=tuple(names.get("shortNames", ())),
        categories=tuple(names.get("categories", ())),
        columns=_columns(served.get("additionalPrinterColumns", ())),
        has_status="status" in served.get("subresources", {}),
        custom=True,
        blind_update=False,
    )


def _columns(printed: Any) -> tuple[Column, ...]:
    columns = tuple(
        Column(c["name"], c["jsonPath"], c["type"], c.get("format", ""), c.get("description", ""), c.get("priority", 0))
        for c in printed
    )
    return columns or (Column("Age", ".metadata.creationTimestamp", "date"),)

"""Generate the CustomResourceDefinition of NodeUpgradeJob from its Structs.

`configs/crd/nodeupgradejobs.yaml` holds the output, and a test fails if the two differ. The CRD needs Kubernetes 1.27
or newer. Without a running webhook, everything works except reading and writing v1alpha1.
"""

from collections.abc import Mapping
from typing import Any

import msgspec
from msgspec import Struct

from beehive.api.crd import schema_rules
from beehive.api.crd.openapi import docstrings, struct_schema
from beehive.api.objects.kinds import UPGRADES
from beehive.api.objects.nodeupgradejob import GROUP, PLURAL, VERSION, JobStatus, NodeUpgradeJob, NodeUpgradeJobSpec
from beehive.api.v1alpha1 import objects as v1alpha1
from beehive.api.values.field_limits import Schema

NAME = f"{PLURAL}.{GROUP}"
CONVERT_PATH = "/convert"
SERVICE = {"name": "beehive-admission", "namespace": "kubeedge", "port": 443}
"""The Service through which the API server reaches the webhook, unless `admission.register` changes it."""


def crd() -> dict[str, object]:
    """Return the CRD as a JSON object."""
    versions = [
        served_version(VERSION, schema(), COLUMNS, stored=True),
        served_version(v1alpha1.VERSION, schema_v1alpha1(), _COLUMNS_V1ALPHA1, stored=False),
    ]
    return definition(GROUP, UPGRADES.name, PLURAL, UPGRADES.short_name, versions)


def definition(group: str, kind: str, plural: str, short_name: str, versions: list[dict[str, Any]]) -> dict[str, Any]:
    """Return the CRD of a kind. With several versions, it needs the conversion webhook."""
    # The null removes a URL that a cloud has registered; the API server rejects a URL beside a Service.
    webhook = conversion({"service": {**SERVICE, "path": CONVERT_PATH}, "url": None})
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.{group}"},
        "spec": {
            "group": group,
            "scope": "Cluster",
            "names": {
                "kind": kind,
                "listKind": f"{kind}List",
                "plural": plural,
                "singular": kind.lower(),
                "shortNames": [short_name],
                "categories": ["beehive"],
            },
            **({"conversion": webhook} if len(versions) > 1 else {}),
            "versions": versions,
        },
    }


def conversion(client: Mapping[str, Any]) -> dict[str, Any]:
    """Return the CRD's `conversion` section with this `clientConfig`. The cloud process adds the caBundle."""
    return {
        "strategy": "Webhook",
        "webhook": {"clientConfig": dict(client), "conversionReviewVersions": ["v1"]},
    }


def crd_yaml() -> str:
    """Return the CRD as YAML, with its keys in reading order."""
    return as_yaml(crd())


def as_yaml(definition: Mapping[str, object]) -> str:
    """Return any CRD as YAML, with its keys in reading order."""
    without_shared_parts = msgspec.json.decode(msgspec.json.encode(definition))  # avoids YAML anchors
    return msgspec.yaml.encode(without_shared_parts).decode()


def schema() -> Schema:
    """Return the structural schema of v1alpha2."""
    return _object_schema(NodeUpgradeJob, NodeUpgradeJobSpec, JobStatus)


def schema_v1alpha1() -> Schema:
    """Return the structural schema of v1alpha1."""
    return _object_schema(v1alpha1.NodeUpgradeJob, v1alpha1.JobSpec, v1alpha1.JobStatus)


def _object_schema(kind: type[Struct], spec: type[Struct], status: type[Struct]) -> Schema:
    rules = schema_rules.OF_OBJECTS
    return object_schema(kind, struct_schema(spec, rules), struct_schema(status, rules)) | schema_rules.OF_THE_OBJECT


def object_schema(kind: type[Struct], spec: Schema, status: Schema) -> Schema:
    """Return the schema of a whole object with this spec and status, described by the docstrings of `kind`."""
    descriptions = docstrings(kind)
    return {
        "type": "object",
        "description": " ".join((kind.__doc__ or "").split()),
        "required": ["spec"],
        "properties": {
            "apiVersion": {"type": "string", "description": descriptions["api_version"]},
            "kind": {"type": "string", "description": descriptions["kind"]},
            "metadata": {"type": "object"},
            "spec": {"description": descriptions["spec"], **spec},
            "status": {"description": descriptions["status"], **status},
        },
    }


Column = tuple[str, str, str, int]
"""A column of `kubectl get`: its title, JSONPath, type and priority. Priority 1 is shown only with `-o wide`."""
COLUMNS: tuple[Column, ...] = (
    ("Version", ".spec.version", "string", 0),
    ("Phase", ".status.phase", "string", 0),
    ("Done", ".status.done", "string", 0),
    ("Failed", ".status.failed", "integer", 0),
    ("Upgraded", ".status.successful", "integer", 0),
    ("Skipped", ".status.skipped", "integer", 0),
    ("Age", ".metadata.creationTimestamp", "date", 0),
    ("Waiting", ".status.waiting", "string", 1),
    ("Reason", ".status.reason", "string", 1),
)
_COLUMNS_V1ALPHA1: tuple[Column, ...] = (
    ("Version", ".spec.version", "string", 0),
    ("State", ".status.state", "string", 0),
    ("Age", ".metadata.creationTimestamp", "date", 0),
    ("Reason", ".status.reason", "string", 1),
)


def served_version(name: str, schema: Schema, columns: tuple[Column, ...], *, stored: bool) -> dict[str, Any]:
    """Return an item of a CRD's `versions`, with the status subresource."""
    return {
        "name": name,
        "served": True,
        "storage": stored,
        "subresources": {"status": {}},
        "additionalPrinterColumns": [_column(*column) for column in columns],
        "schema": {"openAPIV3Schema": schema},
    }


def _column(name: str, path: str, kind: str, priority: int) -> dict[str, Any]:
    column: dict[str, Any] = {"name": name, "type": kind, "jsonPath": path}
    return column | {"priority": priority} if priority else column

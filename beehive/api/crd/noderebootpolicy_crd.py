"""Generate the CustomResourceDefinition of NodeRebootPolicy. `configs/crd/noderebootpolicies.yaml` holds the output."""

from collections.abc import Mapping
from typing import Any

from msgspec import Struct

from beehive.api.crd import schema_rules
from beehive.api.crd.kind_crd import kind_schema
from beehive.api.crd.noderollout_crd import as_template
from beehive.api.crd.openapi import Converter, Schema
from beehive.api.crd.upgrade_job_crd import object_schema, served_version
from beehive.api.objects import noderebootpolicy as api
from beehive.api.objects.kinds import REBOOTS
from beehive.api.objects.noderollout import GROUP, VERSION
from beehive.api.validation.rollout_rules import MAX_HISTORY

NAME = f"{api.PLURAL}.{GROUP}"
_COLUMNS = (
    ("Phase", ".status.phase", "string", 0),
    ("Pending", ".status.pending", "integer", 0),
    ("Failed", ".status.failed", "integer", 0),
    ("Age", ".metadata.creationTimestamp", "date", 0),
    ("Waiting", ".status.waiting", "string", 1),
)
_OF_FIELDS: Mapping[type[Struct], Mapping[str, Schema]] = {
    **schema_rules.OF_FIELDS,
    api.RebootPolicySpec: {"historyLimit": {"format": "int32", "minimum": 0, "maximum": MAX_HISTORY}},
    api.RebootPolicyStatus: {
        "observedGeneration": {"format": "int64"},
        "hosts": {"x-kubernetes-list-type": "atomic"},
        "conditions": {"maxItems": 16, "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["type"]},
    },
}


def policy_crd() -> dict[str, Any]:
    """Return the CRD as a JSON object."""
    names = {"kind": api.KIND, "listKind": f"{api.KIND}List", "plural": api.PLURAL, "singular": api.KIND.lower()}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": NAME},
        "spec": {
            "group": GROUP,
            "scope": "Cluster",
            "names": {**names, "shortNames": ["nrp"], "categories": ["beehive"]},
            "versions": [served_version(VERSION, _schema(), _COLUMNS, stored=True)],
        },
    }


def _schema() -> Schema:
    converter = Converter(_OF_FIELDS, schema_rules.OF_OBJECTS)
    spec = converter.struct(api.RebootPolicySpec)
    spec["properties"]["template"] = _template() | {"description": spec["properties"]["template"]["description"]}
    # Flux takes an object without a status for healthy, so a new policy needs one that is out of date.
    status = {**converter.struct(api.RebootPolicyStatus), "default": {"observedGeneration": -1}}
    short_name = {
        "rule": f"size(self.metadata.name) <= {api.MAX_NAME_LENGTH}",
        "message": f"the name of a policy has at most {api.MAX_NAME_LENGTH} characters, as it is a label of its jobs",
    }
    return object_schema(api.NodeRebootPolicy, spec, status) | {"x-kubernetes-validations": [short_name]}


def _template() -> Schema:
    template = as_template(kind_schema(REBOOTS)["properties"]["spec"], api.MANAGED_FIELDS)
    template["properties"]["failureTolerate"] |= {
        "default": api.DEFAULT_TOLERANCE,
        "description": "The share of the selected hosts that may have failed and not recovered, such as 1%. Default 0.",
    }
    return template

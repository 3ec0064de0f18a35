"""Generate the CustomResourceDefinition of NodeRebootPolicy. `configs/crd/noderebootpolicies.yaml` holds the output."""

from typing import Any

from beehive.api.crd import schema_rules
from beehive.api.crd.kind_crd import kind_schema
from beehive.api.crd.noderollout_crd import as_template
from beehive.api.crd.openapi import struct_schema
from beehive.api.crd.upgrade_job_crd import definition, object_schema, served_version
from beehive.api.objects import noderebootpolicy as api
from beehive.api.objects.kinds import REBOOTS
from beehive.api.objects.noderollout import GROUP, VERSION
from beehive.api.values.field_limits import Schema

NAME = f"{api.PLURAL}.{GROUP}"
_COLUMNS = (
    ("Phase", ".status.phase", "string", 0),
    ("Pending", ".status.pending", "integer", 0),
    ("Failed", ".status.failed", "integer", 0),
    ("Age", ".metadata.creationTimestamp", "date", 0),
    ("Waiting", ".status.waiting", "string", 1),
)


def policy_crd() -> dict[str, Any]:
    """Return the CRD as a JSON object."""
    return definition(GROUP, api.KIND, api.PLURAL, "nrp", [served_version(VERSION, _schema(), _COLUMNS, stored=True)])


def _schema() -> Schema:
    spec = struct_schema(api.RebootPolicySpec, schema_rules.OF_OBJECTS)
    spec["properties"]["template"] = _template() | {"description": spec["properties"]["template"]["description"]}
    # Flux takes an object without a status for healthy, so a new policy needs one that is out of date.
    status = {**struct_schema(api.RebootPolicyStatus, schema_rules.OF_OBJECTS), "default": {"observedGeneration": -1}}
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
    template["properties"]["pauseSeconds"] |= {
        "description": "Seconds for which a rebooted host must stay healthy before the next one starts. "
        f"Default {api.DEFAULT_PAUSE_SECONDS}.",
    }
    return template

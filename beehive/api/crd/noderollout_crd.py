"""Generate the CustomResourceDefinition of NodeRollout from its Structs.

The template's schema is the job's, without the fields that the rollout manages and without the rules that make a job
immutable. `configs/crd/noderollouts.yaml` holds the output, and a test fails if the two differ.
"""

from collections.abc import Mapping
from typing import Any

from msgspec import Struct
from msgspec import inspect as shapes

from beehive.api.crd import schema_rules
from beehive.api.crd.openapi import Converter, Schema
from beehive.api.crd.upgrade_job_crd import as_yaml, object_schema, served_version
from beehive.api.objects import noderollout as api
from beehive.api.objects.noderollout import Check, Follow, NodeRollout, NodeRolloutSpec, RolloutStatus, Stage
from beehive.api.validation import rollout_rules as rules
from beehive.api.values import limits
from beehive.api.values.version_range import MAX_RANGE_LENGTH

NAME = f"{api.PLURAL}.{api.GROUP}"
_RULES = "x-kubernetes-validations"
_COLUMNS = (
    ("Version", ".spec.template.version", "string", 0),
    ("Phase", ".status.phase", "string", 0),
    ("Stage", ".status.stage", "string", 0),
    ("Updated", ".status.done", "string", 0),
    ("Failed", ".status.failed", "integer", 0),
    ("Age", ".metadata.creationTimestamp", "date", 0),
    ("Revision", ".status.revision", "integer", 1),
    ("Release", ".status.version", "string", 1),
    ("Waiting", ".status.waiting", "string", 1),
)


def _validations(*pairs: tuple[str, str]) -> Schema:
    return {_RULES: [{"rule": rule, "message": message} for rule, message in pairs]}


def _name(example: str, *more: tuple[str, str]) -> Schema:
    advice = f"not a valid name; write lower-case letters, digits and hyphens, such as {example}"
    return {"maxLength": rules.MAX_STAGE_NAME_LENGTH} | _validations(
        (f"self.matches(r'^({rules.STAGE_NAME})$')", advice), *more
    )


def _named_list(most: int) -> Schema:
    """Return the schema of a list with unique names. It is atomic, so that server-side apply keeps its order."""
    unique = (
        "self.all(one, self.exists_one(other, other.name == one.name))",
        "two items have the same name; write names like wave-1 and wave-2",
    )
    return {"maxItems": most, "x-kubernetes-list-type": "atomic"} | _validations(unique)


_SIZE = (
    "type(self) == int ? self >= 1 : self.endsWith('%')",
    'not a size; write a count such as 3 or a percentage such as "5%"',
)
"""The webhook checks the percentage. Kubernetes 1.29 estimates any pattern on an int-or-string as too expensive."""
_RESERVED = (f"!(self in {list(rules.RESERVED_STAGES)})", "reserved for jobs outside the stages; write one like rest")
# A CEL condition on the spec `{0}`: no stage before the last has an empty selector without a size. Such a stage would
# take every node. The two rules below require this of a rollout that the controller has not seen yet, and of an edit to
# a rollout that has met the condition so far.
_LIMITED = (
    "!has({0}.stages) || {0}.stages.all(one, has(one.size) || !has(one.selector)"
    " || (has(one.selector.matchLabels) && size(one.selector.matchLabels) > 0)"
    " || (has(one.selector.matchExpressions) && size(one.selector.matchExpressions) > 0)"
    " || one.name == {0}.stages[size({0}.stages) - 1].name)"
)
_LIMITED_IF_NEW = (
    "(has(self.status) && has(self.status.observedGeneration) && self.status.observedGeneration > 0) || "
    + _LIMITED.format("self.spec"),
    f"spec.stages: {rules.EMPTY_SELECTOR}",
)
_STAYS_LIMITED = (f"!({_LIMITED.format('oldSelf')}) || {_LIMITED.format('self')}", rules.EMPTY_SELECTOR)
"""These two spare a rollout that an earlier release has stored. Kubernetes 1.29 would refuse every write to it."""
_OF_FIELDS: Mapping[type[Struct], Mapping[str, Schema]] = {
    **schema_rules.OF_FIELDS,
    NodeRolloutSpec: {
        "stages": _named_list(rules.MAX_STAGES),
        "onFailure": {"enum": list(rules.ON_FAILURE)},
        "historyLimit": {"format": "int32", "minimum": 0, "maximum": rules.MAX_HISTORY},
        "via": {"maxItems": rules.MAX_VIA, "x-kubernetes-list-type": "atomic"},
    },
    Follow: {
        "channel": {"maxLength": rules.MAX_CHANNEL_LENGTH},
        "tags": {"maxLength": MAX_RANGE_LENGTH},
        "minAgeSeconds": {"format": "int32", "minimum": 0, "maximum": limits.MAX_SECONDS},
    },
    Stage: {
        "name": _name("canary", _RESERVED),
        "size": {"maxLength": limits.MAX_TOLERANCE_LENGTH} | _validations(_SIZE),
        "soakSeconds": {"format": "int32", "minimum": 0, "maximum": limits.MAX_SECONDS},
        "checks": _named_list(rules.MAX_CHECKS),
        "approval": {"enum": list(rules.APPROVALS)},
    },
    Check: {"name": _name("errors"), "query": {"minLength": 1, "maxLength": rules.MAX_QUERY_LENGTH}},
    RolloutStatus: {
        "observedGeneration": {"format": "int64"},
        "stages": {"x-kubernetes-list-type": "atomic"},
        "conditions": {"maxItems": 16, "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["type"]},
    },
}


class _Converter(Converter):
    """A converter that also knows Kubernetes' int-or-string."""

    def _type(self, type_: shapes.Type) -> Schema:
        members = {type(member) for member in type_.types} if isinstance(type_, shapes.UnionType) else set()
        if {shapes.IntType, shapes.StrType} <= members:
            return {"x-kubernetes-int-or-string": True}
        return super()._type(type_)


def rollout_crd() -> dict[str, Any]:
    """Return the CRD as a JSON object."""
    names = {"kind": api.KIND, "listKind": f"{api.KIND}List", "plural": api.PLURAL, "singular": api.KIND.lower()}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": NAME},
        "spec": {
            "group": api.GROUP,
            "scope": "Cluster",
            "names": {**names, "shortNames": ["nro"], "categories": ["beehive"]},
            "versions": [served_version(api.VERSION, rollout_schema(), _COLUMNS, stored=True)],
        },
    }


def rollout_crd_yaml() -> str:
    """Return the CRD as YAML, with its keys in reading order."""
    return as_yaml(rollout_crd())


def rollout_schema() -> Schema:
    """Return the structural schema."""
    converter = _Converter(_OF_FIELDS, schema_rules.OF_OBJECTS)
    spec = converter.struct(NodeRolloutSpec) | _validations(_STAYS_LIMITED)
    spec["properties"]["template"] = as_template(spec["properties"]["template"], api.NOT_IN_TEMPLATE)
    # Flux takes an object without a status for healthy, so a new rollout needs one that is out of date.
    status = {**converter.struct(RolloutStatus), "default": {"observedGeneration": -1}}
    too_long = (
        f"the name of a rollout has at most {rules.MAX_NAME_LENGTH} characters, because it is a label of its jobs"
    )
    checks = _validations((f"size(self.metadata.name) <= {rules.MAX_NAME_LENGTH}", too_long), _LIMITED_IF_NEW)
    return object_schema(NodeRollout, spec, status) | checks


def as_template(job_spec: Schema, managed: tuple[str, ...]) -> Schema:
    """Return the schema of a job's spec without the `managed` fields, and without the rules that make it immutable.

    A rule about a managed field is removed too, because it would refer to a field that the template does not have.
    """
    fields = {name: schema for name, schema in job_spec["properties"].items() if name not in managed}
    template = {key: value for key, value in job_spec.items() if key != _RULES}
    template["properties"] = fields
    kept_rules = []
    for rule in job_spec[_RULES]:
        restricts_changes = "oldSelf" in rule["rule"]
        uses_managed_field = any(f"self.{name}" in rule["rule"] for name in managed)
        if not restricts_changes and not uses_managed_field:
            kept_rules.append(rule)
    if kept_rules:
        template[_RULES] = kept_rules
    return template

"""The CEL rules of a job that concern several fields, or a change. The API server enforces them without the webhook.

The limits of single fields stand beside those. Rules use only `rule`, `message` and `messageExpression`: Kubernetes
1.27 rejects `reason` and `fieldPath`, and 1.29 rejects `optionalOldSelf`.
"""

from collections.abc import Iterable

from beehive.api.crd.openapi import Additions
from beehive.api.objects.nodeupgradejob import (
    NodeEntry,
    NodeUpgradeJobSpec,
    Rehearse,
    SelectorRequirement,
    Verification,
    WaitCondition,
    Window,
)
from beehive.api.v1alpha1 import objects as v1alpha1
from beehive.api.validation.job_rules import SELECTOR_BESIDE_REHEARSE
from beehive.api.values import limits
from beehive.api.values.field_limits import CEL_RULES, Schema
from beehive.api.values.field_types import NOT_A_VERSION

Rule = tuple[str, str]
"""A CEL condition, and the message for an object that does not meet it."""


def cel(*rules: Rule) -> Schema:
    """Return the part of a schema that has these rules."""
    return {CEL_RULES: [{"rule": test, "message": message} for test, message in rules]}


# CEL conditions that the field `{0}` is unchanged. An absent list equals an empty one, and an absent flag equals false.
_SAME_LIST = "(has(self.{0}) ? self.{0} : []) == (has(oldSelf.{0}) ? oldSelf.{0} : [])"
_SAME_FLAG = "(has(self.{0}) && self.{0}) == (has(oldSelf.{0}) && oldSelf.{0})"
_SAME_WHEN = {
    **dict.fromkeys(("nodeNames", "checkItems", "windows", "waitFor"), _SAME_LIST),
    **dict.fromkeys(("allowNotReady", "allowVersionSkew", "allowQuorumLoss", "skipDrain"), _SAME_FLAG),
}
_SAME = "has(self.{0}) == has(oldSelf.{0}) && (!has(self.{0}) || self.{0} == oldSelf.{0})"
_MUTABLE = ("suspend", "abort", "retry", "ttlSecondsAfterFinished")


def immutable(fields: Iterable[str]) -> list[Rule]:
    """Return a rule for each of these fields that cannot change."""
    advice = "cannot change after creation (only abort, retry, suspend and the TTL can); create a new job"
    return [
        (_SAME_WHEN.get(field, _SAME).format(field), f"{field} {advice}") for field in fields if field not in _MUTABLE
    ]


OF_THE_OBJECT = cel(
    (
        f"has(self.status) || size(self.metadata.name) <= {limits.MAX_JOB_NAME_LENGTH}",
        f"the name of a job has at most {limits.MAX_JOB_NAME_LENGTH} characters, because its Events are named after it",
    )
)
"""Rules for new jobs only. The API server drops the status of a new object, so a job with one is already stored."""

_RETRY = {"maximum": limits.MAX_INT32} | cel(
    ("self >= oldSelf", "it can only increase"),
    (f"self == oldSelf || self <= {limits.MAX_RETRIES}", f"it can be at most {limits.MAX_RETRIES}; raise it by 1"),
)
"""The limit applies to changes only. As a `maximum`, it would keep a job with a higher value from being deleted."""

_ONE_OF = "give exactly one of nodeNames and labelSelector"
_NAMED = "has(self.nodeNames) && size(self.nodeNames) > 0"
ONE_SELECTOR = (
    (f"({_NAMED}) || has(self.labelSelector)", _ONE_OF),
    (f"!({_NAMED}) || !has(self.labelSelector)", _ONE_OF),
)
SELECTOR_OR_REHEARSAL = (
    (f"({_NAMED}) || has(self.labelSelector) || has(self.rehearse)", _ONE_OF),
    ONE_SELECTOR[1],
    (f"!has(self.rehearse) || !(({_NAMED}) || has(self.labelSelector))", SELECTOR_BESIDE_REHEARSE),
)
ABORT_IS_FINAL = (
    "!self.abort || self.retry == oldSelf.retry",
    "retry cannot change in an aborted job; create a new job",
)
# The pattern of `version` also allows two or four numbers. This rule limits those to targets that are not presets.
_THREE_NUMBERS = (
    f"(has(self.target) && !(self.target in {list(limits.PRESET_NAMES)}))"
    r" || !self.version.matches(r'^v?[0-9]+\.[0-9]+(\.[0-9]+\.[0-9]+)?([-+].*)?$')",
    f"version: {NOT_A_VERSION}, or name a target that is not a preset",
)

OF_OBJECTS: Additions = {
    NodeUpgradeJobSpec: {
        "properties": {
            "abort": cel(("self || !oldSelf", "an abort cannot be undone; create a new job")),
            "retry": _RETRY,
        },
        **cel(
            *SELECTOR_OR_REHEARSAL,
            *immutable(NodeUpgradeJobSpec.__struct_encode_fields__),
            ABORT_IS_FINAL,
            _THREE_NUMBERS,
        ),
    },
    Rehearse: cel(*ONE_SELECTOR),
    v1alpha1.JobSpec: cel(*ONE_SELECTOR, *immutable(v1alpha1.JobSpec.__struct_encode_fields__)),
    NodeEntry: {"properties": {"imageStatus": None, "changes": None}},  # only other kinds have these
    Verification: cel(
        ("self.node != 'None' || !self.pods", "pods cannot be verified if node is None; use Auto or Required")
    ),
    Window: cel(("self.start != self.end", 'start and end must differ; for a whole day write "00:00" and "24:00"')),
    WaitCondition: cel(
        (
            "has(self.objects) == (has(self.expr) && self.expr != '')"
            " && has(self.objects) != (has(self.query) && self.query != '')",
            "give either query, or objects and expr",
        )
    ),
    SelectorRequirement: cel(
        (
            "(self.operator in ['In', 'NotIn']) == (has(self.values) && size(self.values) > 0)",
            "In and NotIn need values, Exists and DoesNotExist take none",
        )
    ),
}

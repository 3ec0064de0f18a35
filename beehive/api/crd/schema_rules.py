"""The CRD's validation rules for a NodeUpgradeJob, which the API server enforces even while the webhook is down.

Formats are CEL rules, because a failed `pattern` would print only the regular expression. A pattern is used where a
rule for each of 5,000 items would exceed the cost limit. Rules use only `rule`, `message` and `messageExpression`:
Kubernetes 1.27 rejects `reason` and `fieldPath`, and 1.29 rejects `optionalOldSelf`.
"""

from collections.abc import Mapping
from typing import Any

from msgspec import Struct

from beehive.api.objects.meta import Condition
from beehive.api.objects.nodeupgradejob import (
    ActionResult,
    DisruptionBudget,
    Drain,
    ImageDigests,
    JobStatus,
    LabelSelector,
    NodeEntry,
    NodeLog,
    NodeUpgradeJobSpec,
    ObjectSelection,
    Prefetch,
    RegistryAPI,
    Rollback,
    RollbackKeepingData,
    SelectorRequirement,
    Verification,
    WaitCondition,
    Window,
)
from beehive.api.objects.remarks.codes import Remark
from beehive.api.objects.remarks.fitting import MAX_ITEMS
from beehive.api.objects.waits import WaitStatus
from beehive.api.values import limits

Schema = dict[str, Any]

_MAX_MESSAGE_LENGTH = 32768
_SHORT_STRING = {"maxLength": 64}


def _rule(test: str, message: str) -> Schema:
    return {"rule": test, "message": message}


def _matches(pattern: str, message: str, max_length: int, empty: bool = False) -> Schema:
    """Return the schema of a string that must match the whole pattern, or be empty if `empty` is set.

    The error message quotes the value unless the value cannot be printed.
    """
    test = f"self.matches(r'^({pattern})$')"
    messages = {"message": message, "messageExpression": f"'\"' + self + '\" is {message}'"}
    return {
        "maxLength": max_length,
        "x-kubernetes-validations": [{"rule": f"self == '' || {test}" if empty else test, **messages}],
    }


DIGEST = _matches(limits.DIGEST, "not a digest; write sha256: and 64 digits of 0-9 and a-f", 128, empty=True)
_INT32 = {"format": "int32", "minimum": 0, "maximum": 2**31 - 1}
_INT64 = {"format": "int64", "minimum": 0}

# CEL conditions that the field `{0}` is unchanged. An absent list equals an empty one, and an absent flag equals false.
_SAME_LIST = "(has(self.{0}) ? self.{0} : []) == (has(oldSelf.{0}) ? oldSelf.{0} : [])"
_SAME_FLAG = "(has(self.{0}) && self.{0}) == (has(oldSelf.{0}) && oldSelf.{0})"
_SAME_WHEN = {
    **dict.fromkeys(("nodeNames", "checkItems", "windows", "waitFor"), _SAME_LIST),
    **dict.fromkeys(("allowNotReady", "allowVersionSkew", "allowQuorumLoss", "skipDrain"), _SAME_FLAG),
}
_SAME = "has(self.{0}) == has(oldSelf.{0}) && (!has(self.{0}) || self.{0} == oldSelf.{0})"
_FIELDS = (
    "version", "nodeNames", "labelSelector", "image", "imageDigestGatter", "upgradeTool", "timeoutSeconds",
    "concurrency", "failureTolerate", "checkItems", "requireConfirmation", "onOffline", "allowDowngrade",
    "verify", "allowNotReady", "rollback", "target", "allowVersionSkew", "allowQuorumLoss", "windows",
    "disruptionBudget", "drain", "prefetch", "skipDrain", "rollbackKeepingData", "waitFor", "pauseSeconds",
)  # fmt: skip


def immutable(field: str) -> Schema:
    return _rule(
        _SAME_WHEN.get(field, _SAME).format(field),
        f"{field} cannot change after creation (only abort, retry, suspend and the TTL can); create a new job",
    )


OF_THE_OBJECT = {
    "x-kubernetes-validations": [
        _rule(
            f"has(self.status) || size(self.metadata.name) <= {limits.MAX_JOB_NAME_LENGTH}",
            f"the name of a job has at most {limits.MAX_JOB_NAME_LENGTH} characters, "
            "because its Events are named after it",
        )
    ]
}
"""Rules for new jobs only. The API server drops the status of a new object, so a job with one is already stored."""

_RETRY_FITS = _rule(
    f"self == oldSelf || self <= {limits.MAX_RETRIES}", f"it can be at most {limits.MAX_RETRIES}; raise it by 1"
)
"""A rule for changes only. With a `maximum`, a job that is stored with a higher value could not even be deleted."""

_ONE_OF = "give exactly one of nodeNames and labelSelector"
_NAMED = "has(self.nodeNames) && size(self.nodeNames) > 0"
ONE_SELECTOR = (
    _rule(f"({_NAMED}) || has(self.labelSelector)", _ONE_OF),
    _rule(f"!({_NAMED}) || !has(self.labelSelector)", _ONE_OF),
)
ABORT_IS_FINAL = _rule(
    "!self.abort || self.retry == oldSelf.retry", "retry cannot change in an aborted job; create a new job"
)
_NOT_A_VERSION = "not a version; write one like v1.23.0"
KUBEEDGE_VERSION = _matches(limits.VERSION, _NOT_A_VERSION, limits.MAX_VERSION_LENGTH)
# The pattern of `version` also allows two or four numbers. This rule limits those to targets that are not presets.
_THREE_NUMBERS = _rule(
    f"(has(self.target) && !(self.target in {list(limits.PRESET_NAMES)}))"
    r" || !self.version.matches(r'^v?[0-9]+\.[0-9]+(\.[0-9]+\.[0-9]+)?([-+].*)?$')",
    f"version: {_NOT_A_VERSION}, or name a target that is not a preset",
)
MUTABLE = ("suspend", "abort", "retry", "ttlSecondsAfterFinished")

OF_OBJECTS: Mapping[type[Struct], Schema] = {
    NodeUpgradeJobSpec: {
        "x-kubernetes-validations": [
            *ONE_SELECTOR,
            *(immutable(field) for field in _FIELDS),
            ABORT_IS_FINAL,
            _THREE_NUMBERS,
        ]
    },
    NodeEntry: {"properties": {"imageStatus": None, "changes": None}},  # only other kinds have these
    Verification: {
        "x-kubernetes-validations": [
            _rule("self.node != 'None' || !self.pods", "pods cannot be verified if node is None; use Auto or Required")
        ]
    },
    Window: {
        "x-kubernetes-validations": [
            _rule("self.start != self.end", 'start and end must differ; for a whole day write "00:00" and "24:00"')
        ]
    },
    WaitCondition: {
        "x-kubernetes-validations": [
            _rule(
                "has(self.objects) == (has(self.expr) && self.expr != '')"
                " && has(self.objects) != (has(self.query) && self.query != '')",
                "give either query, or objects and expr",
            )
        ]
    },
    SelectorRequirement: {
        "x-kubernetes-validations": [
            _rule(
                "(self.operator in ['In', 'NotIn']) == (has(self.values) && size(self.values) > 0)",
                "In and NotIn need values, Exists and DoesNotExist take none",
            )
        ]
    },
}

OF_FIELDS: Mapping[type[Struct], Mapping[str, Schema]] = {
    Remark: {
        "items": {"maxItems": MAX_ITEMS, "x-kubernetes-list-type": "atomic"},
        "more": {**_INT32, "default": None},  # A stored zero would use the room of the items.
    },
    NodeUpgradeJobSpec: {
        "version": _matches(limits.ANY_VERSION, _NOT_A_VERSION, limits.MAX_VERSION_LENGTH),
        "nodeNames": {
            "maxItems": limits.MAX_NODES,
            "items": {"maxLength": limits.MAX_NAME_LENGTH, "pattern": f"^({limits.SUBDOMAIN})$"},
            "x-kubernetes-list-type": "atomic",
        },
        "image": _matches(
            limits.IMAGE,
            "not the name of an image repository; write one like kubeedge/installation-package",
            limits.MAX_IMAGE_LENGTH,
            empty=True,
        ),
        "imageDigestGatter": {"nullable": True},
        "upgradeTool": _matches(
            limits.TOOL, "not the name of a provider; write one like keadm", limits.MAX_LABEL_LENGTH, empty=True
        ),
        "timeoutSeconds": _INT32 | {"maximum": limits.MAX_SECONDS},
        "concurrency": _INT32 | {"minimum": 1, "maximum": limits.MAX_CONCURRENCY},
        "failureTolerate": _matches(
            limits.TOLERANCE,
            "neither a ratio from 0 to 1 nor a percentage; write one like 0.1 or 10%",
            limits.MAX_TOLERANCE_LENGTH,
            empty=True,
        ),
        "checkItems": {
            "maxItems": limits.MAX_CHECK_ITEMS,
            "items": {"enum": list(limits.CHECK_ITEMS)},
            "x-kubernetes-list-type": "atomic",
        },
        "onOffline": {"enum": [*limits.ON_OFFLINE, ""]},
        "abort": {
            "x-kubernetes-validations": [_rule("self || !oldSelf", "an abort cannot be undone; create a new job")]
        },
        "retry": _INT32 | {"x-kubernetes-validations": [_rule("self >= oldSelf", "it can only increase"), _RETRY_FITS]},
        "ttlSecondsAfterFinished": _INT32 | {"maximum": limits.MAX_TTL_SECONDS},
        "target": _matches(
            limits.TARGET,
            "not the name of a target; write one like kubelet, with lower-case letters, digits and hyphens",
            limits.MAX_LABEL_LENGTH,
        ),
        "windows": {"maxItems": limits.MAX_WINDOWS, "x-kubernetes-list-type": "atomic"},
        "waitFor": {"maxItems": limits.MAX_WAIT_CONDITIONS, "x-kubernetes-list-type": "atomic"},
        "pauseSeconds": _INT32 | {"maximum": limits.MAX_SECONDS},
    },
    WaitCondition: {
        "name": {"minLength": 1, "maxLength": limits.MAX_LABEL_LENGTH},
        "query": {"maxLength": limits.MAX_WAIT_QUERY_LENGTH},
        "expr": {"maxLength": limits.MAX_EXPRESSION_LENGTH},
    },
    ObjectSelection: {
        "apiVersion": {"maxLength": limits.MAX_NAME_LENGTH},
        "kind": {"maxLength": limits.MAX_LABEL_LENGTH},
        "namespace": {"maxLength": limits.MAX_LABEL_LENGTH},
        "name": {"maxLength": limits.MAX_NAME_LENGTH},
    },
    Window: {
        "days": {
            "maxItems": len(limits.DAYS),
            "items": _matches(limits.DAY_RANGE, "not a day or a range of days; write one like Sat or Mon-Fri", 64),
            "x-kubernetes-list-type": "atomic",
        },
        "start": _matches(f"{limits.CLOCK}|{limits.SHORT_CLOCK}", "not a time of day; write one like 22:00", 16),
        "end": _matches(f"{limits.END_CLOCK}|{limits.SHORT_CLOCK}", "not a time of day; write one like 04:00", 16),
        "timeZone": _SHORT_STRING,
        "timeZoneLabel": {"maxLength": limits.MAX_LABEL_KEY_LENGTH},
        "except": {
            "maxItems": limits.MAX_WINDOW_EXCEPTIONS,
            "items": _matches(limits.DATE, "not a date; write one like 2027-12-24", 32),
            "x-kubernetes-list-type": "atomic",
        },
    },
    DisruptionBudget: {
        "groupBy": {
            "maxItems": limits.MAX_GROUP_KEYS,
            "items": {"maxLength": limits.MAX_LABEL_KEY_LENGTH},
            "x-kubernetes-list-type": "atomic",
        },
        "maxUnavailable": _INT32 | {"minimum": 1, "maximum": limits.MAX_CONCURRENCY},
    },
    Drain: {
        "timeoutSeconds": _INT32 | {"minimum": 1, "maximum": limits.MAX_SECONDS},
        "skipWaitForDeleteSeconds": _INT32 | {"maximum": limits.MAX_SECONDS},
    },
    Prefetch: {"concurrency": _INT32 | {"minimum": 1, "maximum": limits.MAX_CONCURRENCY}},
    Verification: {
        "node": {"enum": list(limits.VERIFY_MODES)},
        "timeoutSeconds": _INT32 | {"minimum": 1, "maximum": limits.MAX_SECONDS},
        "minReadySeconds": _INT32 | {"maximum": limits.MAX_SECONDS},
    },
    RollbackKeepingData: {"job": {"maxLength": limits.MAX_NAME_LENGTH}},
    Rollback: {
        "job": {"maxLength": limits.MAX_NAME_LENGTH},
        "nodeVersions": {
            "maxProperties": limits.MAX_NODES,
            "additionalProperties": {"maxLength": limits.MAX_VERSION_LENGTH, "pattern": f"^({limits.ANY_VERSION})$"},
            "x-kubernetes-map-type": "atomic",  # otherwise managedFields would repeat every node name
        },
    },
    LabelSelector: {
        "matchLabels": {
            "maxProperties": limits.MAX_SELECTOR_TERMS,
            # Without a default, the API server would drop a label whose value is null, and select more nodes.
            "additionalProperties": {"maxLength": limits.MAX_LABEL_LENGTH, "default": ""},
        },
        "matchExpressions": {"maxItems": limits.MAX_SELECTOR_TERMS, "x-kubernetes-list-type": "atomic"},
    },
    SelectorRequirement: {
        "key": {"maxLength": limits.MAX_LABEL_KEY_LENGTH},
        "operator": {"enum": list(limits.OPERATORS)},
        "values": {
            "maxItems": limits.MAX_SELECTOR_VALUES,
            "items": {"maxLength": limits.MAX_LABEL_LENGTH},
            "x-kubernetes-list-type": "atomic",
        },
    },
    ImageDigests: {
        "amd64": DIGEST,
        "arm64": DIGEST,
        "digests": {"maxProperties": limits.MAX_ARCHITECTURES, "additionalProperties": DIGEST},
    },
    RegistryAPI: {
        "host": _matches(
            limits.REGISTRY_HOST,
            "not a host; write one like registry.io:5000, without a scheme",
            limits.MAX_NAME_LENGTH,
        ),
        "token": {"maxLength": limits.MAX_TOKEN_LENGTH},
    },
    JobStatus: {
        "phase": {"enum": ["", "Init", "InProgress", "Completed", "Failure"]},
        "reason": {"maxLength": _MAX_MESSAGE_LENGTH},
        "observedGeneration": _INT64,
        "observedRetry": _INT32,
        "startTime": {"format": "date-time"},
        "completionTime": {"format": "date-time"},
        "digests": {"maxProperties": limits.MAX_ARCHITECTURES, "additionalProperties": DIGEST},
        **dict.fromkeys(("total", "pending", "inProgress", "successful", "failed", "skipped", "unknown"), _INT32),
        "prefetched": _INT32,
        "warnings": {"additionalProperties": _INT32},
        "done": _SHORT_STRING,
        "waiting": {"maxLength": _MAX_MESSAGE_LENGTH},
        "waits": {"maxItems": 64, "x-kubernetes-list-type": "atomic"},
        "conditions": {"maxItems": 16, "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["type"]},
        "nodeStatus": {"maxItems": limits.MAX_NODES, "x-kubernetes-list-type": "atomic"},
        "builds": {"maxItems": limits.MAX_ARCHITECTURES, "x-kubernetes-list-type": "atomic"},
        "logs": {"maxItems": limits.MAX_LOGS, "x-kubernetes-list-type": "atomic"},
    },
    WaitStatus: {
        "nodes": {"maxItems": 64, "x-kubernetes-list-type": "atomic"},
        "moreNodes": {**_INT32, "default": None},
    },
    NodeLog: {
        "nodeName": {"maxLength": limits.MAX_NAME_LENGTH},
        "attempt": _INT32,
        "lines": {"maxItems": limits.MAX_LOG_LINES, "x-kubernetes-list-type": "atomic"},
    },
    NodeEntry: {
        "prefetch": _SHORT_STRING,
        "nodeName": {"maxLength": limits.MAX_NAME_LENGTH},
        "phase": {"enum": ["Pending", "InProgress", "Successful", "Failure", "Unknown", "Skipped"]},
        "reasonCode": _SHORT_STRING,
        "reason": {"maxLength": _MAX_MESSAGE_LENGTH},
        "remarks": {"maxItems": 128, "x-kubernetes-list-type": "atomic"},
        "actionFlow": {"maxItems": 64, "x-kubernetes-list-type": "atomic"},
        "historicVersion": {"maxLength": limits.MAX_IMAGE_LENGTH},
        "currentVersion": {"maxLength": limits.MAX_IMAGE_LENGTH},
        "attempt": _INT32,
        "revision": _INT64,
        "waitSeconds": {**_INT32, "default": None},  # a default would enlarge every entry in every write
    },
    ActionResult: {
        "action": {"enum": ["Check", "WaitingConfirmation", "BackUp", "Upgrade", "RollBack"]},
        "status": {"enum": ["True", "False", "Unknown"]},
        "reason": {"maxLength": _MAX_MESSAGE_LENGTH},
    },
    Condition: {
        "type": {"maxLength": 316},
        "status": {"enum": ["True", "False", "Unknown"]},
        "message": {"maxLength": _MAX_MESSAGE_LENGTH},
        "observedGeneration": _INT64,
    },
}

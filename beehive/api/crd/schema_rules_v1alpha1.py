"""The CRD's validation rules for v1alpha1. Fields that both versions have use the same rule in both."""

from collections.abc import Mapping

from msgspec import Struct

from beehive.api.crd import schema_rules as v1alpha2
from beehive.api.crd.openapi import Schema
from beehive.api.objects.nodeupgradejob import LabelSelector, NodeUpgradeJobSpec, RegistryAPI, SelectorRequirement
from beehive.api.v1alpha1 import objects as v1alpha1
from beehive.api.values import limits

_MESSAGE = {"maxLength": 32768}
_SHORT_STRING = {"maxLength": 64}
_VERSION = {"maxLength": limits.MAX_IMAGE_LENGTH}
_FIELDS = (
    "version", "upgradeTool", "timeoutSeconds", "nodeNames", "labelSelector", "image", "imageDigestGatter",
    "concurrency", "failureTolerate", "checkItems", "requireConfirmation",
)  # fmt: skip
_LIST = {"maxItems": limits.MAX_NODES, "x-kubernetes-list-type": "atomic"}

OF_OBJECTS: Mapping[type[Struct], Schema] = {
    v1alpha1.JobSpec: {
        "x-kubernetes-validations": [*v1alpha2.ONE_SELECTOR, *(v1alpha2.immutable(field) for field in _FIELDS)]
    },
    SelectorRequirement: v1alpha2.OF_OBJECTS[SelectorRequirement],
}

OF_FIELDS: Mapping[type[Struct], Mapping[str, Schema]] = {
    v1alpha1.JobSpec: {name: rule for name, rule in v1alpha2.OF_FIELDS[NodeUpgradeJobSpec].items() if name in _FIELDS}
    | {"version": v1alpha2.KUBEEDGE_VERSION},
    **{kind: v1alpha2.OF_FIELDS[kind] for kind in (LabelSelector, SelectorRequirement, RegistryAPI)},
    v1alpha1.ImageDigest: {"value": v1alpha2.DIGEST},
    v1alpha1.JobStatus: {
        "state": _SHORT_STRING,
        "reason": _MESSAGE,
        "status": _LIST,
        "nodeStatus": _LIST,
        "event": _SHORT_STRING,
        "action": _SHORT_STRING,
        "time": _SHORT_STRING,
        "currentVersion": _VERSION,
        "historicVersion": _VERSION,
    },
    v1alpha1.NodeState: {"nodeName": {"maxLength": limits.MAX_NAME_LENGTH}, "state": _SHORT_STRING},
    v1alpha1.History: {
        "historyID": {"maxLength": limits.MAX_NAME_LENGTH},
        "fromVersion": _VERSION,
        "toVersion": _VERSION,
        "result": {"enum": ["", *v1alpha1.RESULTS]},
        "reason": _MESSAGE,
        "upgradeTime": _SHORT_STRING,
    },
    v1alpha1.KubeEdgeNodeState: {
        "nodeName": {"maxLength": limits.MAX_NAME_LENGTH},
        "state": _SHORT_STRING,
        "event": _SHORT_STRING,
        "action": _SHORT_STRING,
        "reason": _MESSAGE,
        "time": _SHORT_STRING,
    },
}

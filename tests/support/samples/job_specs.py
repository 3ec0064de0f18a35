"""Jobs and specs for the tests of validation and conversion."""

from typing import Any

import msgspec

from beehive.api.objects.nodeupgradejob import NodeUpgradeJobSpec
from beehive.api.v1alpha1.convert import V1ALPHA1, V1ALPHA2


def spec(**fields: Any) -> NodeUpgradeJobSpec:
    """Build a valid spec with `fields` overridden. They use JSON names, and None removes a field."""
    whole = {"version": "v1.23.1", "nodeNames": ["edge-a"], **fields}
    return msgspec.convert({k: v for k, v in whole.items() if v is not None}, NodeUpgradeJobSpec)


DEFAULTS = {"onOffline": "Skip", "allowDowngrade": False, "suspend": False, "abort": False, "retry": 0}


def job2(status: Any = None, **spec: Any) -> dict[str, Any]:
    item: dict[str, Any] = {
        "apiVersion": V1ALPHA2,
        "kind": "NodeUpgradeJob",
        "metadata": {"name": "j", "uid": "8584110f"},
        "spec": {"version": "v1.23.1", "nodeNames": ["edge-a", "edge-b"], **DEFAULTS, **spec},
    }
    return item if status is None else {**item, "status": status}


def job1(status: Any = None, **spec: Any) -> dict[str, Any]:
    item: dict[str, Any] = {
        "apiVersion": V1ALPHA1,
        "kind": "NodeUpgradeJob",
        "metadata": {"name": "j", "uid": "8584110f"},
        "spec": {"version": "v1.23.1", "nodeNames": ["edge-a", "edge-b"], **spec},
    }
    return item if status is None else {**item, "status": status}

"""The spec fields verify, allowNotReady and rollback are validated, immutable, and survive v1alpha1."""

import msgspec
import pytest

from beehive.api.objects.nodeupgradejob import NodeUpgradeJobSpec
from beehive.api.v1alpha1.convert import V1ALPHA1, V1ALPHA2, converted
from beehive.api.validation.immutability import changed_fields
from beehive.api.validation.job_rules import problems

BASE = {"version": "v1.22.0", "nodeNames": ["a", "b"]}
FIELDS = {
    "verify": {"node": "Required", "timeoutSeconds": 60, "minReadySeconds": 10, "pods": True},
    "allowNotReady": True,
    "rollback": {"job": "north", "nodeVersions": {"b": "v1.21.0"}},
}


def spec(**fields):
    return msgspec.convert({**BASE, **fields}, NodeUpgradeJobSpec)


@pytest.mark.parametrize(
    ("fields", "start"),
    [
        ({"verify": {"node": "auto"}}, 'spec.verify.node: "auto" is not a valid value'),
        ({"verify": {"timeoutSeconds": 0}}, "spec.verify.timeoutSeconds: 0 is out of range"),
        ({"verify": {"minReadySeconds": -1}}, "spec.verify.minReadySeconds: -1 is out of range"),
        ({"verify": {"node": "None", "pods": True}}, "spec.verify.pods: "),
        ({"rollback": {"job": "North"}}, 'spec.rollback.job: "North"'),
        ({"rollback": {"nodeVersions": {"c": "v1.21.0"}}}, 'spec.rollback.nodeVersions: "c" is not listed'),
        ({"rollback": {"nodeVersions": {"a": "../v1"}}}, 'spec.rollback.nodeVersions.a: "../v1" is not a version'),
        ({"rollback": {}, "imageDigestGatter": {"amd64": "sha256:" + "0" * 64}}, "spec.imageDigestGatter: a rollback"),
    ],
)
def test_invalid_values_name_their_field(fields, start):
    (problem,) = problems(spec(**fields))
    assert problem.startswith(start)


def test_fields_are_valid_and_immutable():
    assert problems(spec(**FIELDS)) == []
    assert changed_fields(spec(), spec(**FIELDS)) == list(FIELDS)
    assert changed_fields(spec(), spec(allowNotReady=False)) == []


def test_fields_survive_a_round_trip_through_v1alpha1():
    defaults = {"onOffline": "Skip", "allowDowngrade": False, "suspend": False, "abort": False, "retry": 0}
    job = {"apiVersion": V1ALPHA2, "kind": "NodeUpgradeJob", "metadata": {"name": "back"}}
    job["spec"] = {**BASE, **defaults, **FIELDS}
    old = converted(job, V1ALPHA1)
    assert old["spec"] == BASE, "the API server would prune any other field"
    assert converted(old, V1ALPHA2) == job

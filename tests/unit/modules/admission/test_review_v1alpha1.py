"""Reviews in v1alpha1, as KubeEdge's webhook registration sends them, are converted and validated as v1alpha2."""

import json
from typing import Any

import pytest

from tests.support.admission.reviews import denial_message, job, request, review_response


def in_v1alpha1(operation: str, new: Any, old: Any = None) -> dict[str, Any]:
    def item(of: Any) -> Any:
        return of and of | {"apiVersion": "operations.kubeedge.io/v1alpha1"}

    resource = {"group": "operations.kubeedge.io", "version": "v1alpha1", "resource": "nodeupgradejobs"}
    return request(operation, item(new), item(old), resource=resource)


def only_v1alpha2(**fields: Any) -> dict[str, Any]:
    rest = {"onOffline": "Skip", "allowDowngrade": False, "suspend": False, "abort": False, "retry": 0, **fields}
    annotations = {"operations.kubeedge.io/only-in-v1alpha2": json.dumps(rest)}
    return job() | {"metadata": {"name": "j", "annotations": annotations}}


def test_abort_cannot_be_undone_through_v1alpha1() -> None:
    back = "spec.abort: an abort cannot be undone; create a new job"
    assert denial_message(in_v1alpha1("UPDATE", only_v1alpha2(abort=False), only_v1alpha2(abort=True))) == back
    assert denial_message(in_v1alpha1("UPDATE", job(), only_v1alpha2(abort=True))) == back, (
        "by leaving the annotation out"
    )
    assert review_response(in_v1alpha1("UPDATE", only_v1alpha2(abort=True), only_v1alpha2())).allowed


@pytest.mark.parametrize(
    ("operation", "new", "old", "message"),
    [
        ("UPDATE", only_v1alpha2(retry=1), only_v1alpha2(retry=2), "spec.retry: it can only increase; it is 2"),
        ("UPDATE", only_v1alpha2(onOffline="Wait"), job(),
         "spec fields are not allowed to update once it's created: onOffline"),
        ("CREATE", only_v1alpha2(onOffline="x"), None, 'spec.onOffline: "x" is not a valid value; '
         "write Skip, Wait or Fail"),
        ("CREATE", only_v1alpha2(more=1), None,
         "operations.kubeedge.io/only-in-v1alpha2 was modified and is invalid: Object contains unknown field `more`; "
         "restore its previous value"),
        ("CREATE", job(imageDigestGatter={"value": "x"}), None,
         'spec.imageDigestGatter.amd64: "x" is not a digest; write sha256: and 64 digits of 0-9 and a-f; '
         'spec.imageDigestGatter.arm64: "x" is not a digest; write sha256: and 64 digits of 0-9 and a-f'),
    ],
)  # fmt: skip
def test_v1alpha1_cannot_bypass_validation(operation: str, new: Any, old: Any, message: str) -> None:
    assert denial_message(in_v1alpha1(operation, new, old)) == message


def test_update_of_a_deleted_v1alpha1_job_is_allowed() -> None:
    going = only_v1alpha2(more=1)
    going["metadata"]["deletionTimestamp"] = "2026-11-29T20:31:07Z"
    assert review_response(in_v1alpha1("UPDATE", going, only_v1alpha2(more=2))).allowed


def test_v1alpha1_client_gets_a_warning() -> None:
    converted = request(new=job()) | {"requestKind": {"group": "", "version": "v1alpha1", "kind": "NodeUpgradeJob"}}
    for asked in (converted, in_v1alpha1("CREATE", job())):
        assert "v1alpha1 is for older clients" in review_response(asked).warnings[0]
    assert review_response(request(new=job())).warnings == ()

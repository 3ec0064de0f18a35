"""Each write to a job verifies that the installed CustomResourceDefinition is Beehive's."""

from typing import Any

import pytest

from beehive.messages.kubernetes import PatchJob, PatchJobStatus, PatchNode, Rejected
from modules.clients.kube.crd_check import FOREIGN_CRD, check_operations
from modules.clients.kube.responses import Reply, write_failure

WRITE: dict[str, Any] = {"name": "a", "uid": "u", "resource_version": "7", "operations": ()}
STRICT = (
    b'{"kind":"Status","status":"Failure","message":" \\"\\" is invalid: patch: Invalid value: \\"{}\\": strict '
    b'decoding error: unknown field \\"status.observedGeneration\\"","reason":"Invalid","details":{"causes":[{"reason":'
    b'"FieldValueInvalid","message":"Invalid value","field":"patch"}]},"code":422}'
)
"""A shortened response from kube-apiserver v1.34."""


@pytest.mark.parametrize(
    ("write", "deleting", "paths"),
    [
        (PatchJobStatus(**WRITE), False, ["/spec/onOffline"]),
        (PatchJobStatus(**WRITE), True, ["/spec/onOffline"]),
        (PatchJob(**WRITE), False, ["/status"]),
        (PatchJob(**WRITE), True, []),
        (PatchNode(**WRITE), False, []),
    ],
)
def test_crd_check_targets_part_that_write_cannot_change(
    write: PatchJobStatus | PatchJob | PatchNode, deleting: bool, paths: list[str]
) -> None:
    """The check must not block the deletion of a job."""
    assert [one.path for one in check_operations(write, deleting)] == paths


def test_foreign_crd_is_transient_rejection() -> None:
    answer = write_failure(Reply(422, STRICT))
    assert answer == FOREIGN_CRD
    assert isinstance(answer, Rejected)
    assert answer.may_pass

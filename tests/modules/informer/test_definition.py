"""Each write of a job asks whether the installed CustomResourceDefinition is Beehive's."""

from typing import Any

import pytest

from beehive.messages.kubernetes import Denied, PatchJob, PatchJobStatus, PatchNode
from modules.informer.crd_check import OTHER, question
from modules.informer.responses import Reply, refusal

WRITE: dict[str, Any] = {"name": "a", "uid": "u", "resource_version": "7", "operations": ()}
STRICT = (
    b'{"kind":"Status","status":"Failure","message":" \\"\\" is invalid: patch: Invalid value: \\"{}\\": strict '
    b'decoding error: unknown field \\"status.observedGeneration\\"","reason":"Invalid","details":{"causes":[{"reason":'
    b'"FieldValueInvalid","message":"Invalid value","field":"patch"}]},"code":422}'
)
"""Of kube-apiserver v1.34, shortened."""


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
def test_it_is_asked_in_the_part_that_the_write_cannot_change(
    write: PatchJobStatus | PatchJob | PatchNode, deleting: bool, paths: list[str]
) -> None:
    """The deletion of a job must not hang on it."""
    assert [one.path for one in question(write, deleting)] == paths


def test_another_definition_is_no_refusal_for_good() -> None:
    answer = refusal(Reply(422, STRICT))
    assert answer == OTHER
    assert isinstance(answer, Denied)
    assert answer.may_pass

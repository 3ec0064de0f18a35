"""Build the JSON Patch between two statuses. It replaces single entries, or the whole list if many changed."""

from typing import Any

import msgspec

from beehive.api.objects.nodeupgradejob import NEW, JobStatus, NodeEntry
from beehive.messages.kubernetes import PatchOperation

Patch = tuple[PatchOperation, ...]
_BULK = 3
"""The whole list is replaced if at least one in this many entries changed."""


def status_patch(before: JobStatus, after: JobStatus) -> Patch:
    """Return the patch that turns `before` into `after`. It is empty if they are equal.

    `before` must be the stored status. The patch replaces entries by index, and relies on the UID and resourceVersion
    tests that the informer prepends. Zero values in an entry are left to the CRD's defaults.
    """
    if before == after:
        return ()
    if before.phase == NEW:
        return (PatchOperation(op="add", path="/status", value=_status(after)),)
    return (*_test_for_no_generation(before), *_summary_fields(before, after), *_entries(before, after))


def _test_for_no_generation(before: JobStatus) -> Patch:
    """Return a test that the stored status has no observed generation, if the cached one has none.

    Such a status is another controller's, or was read under a CRD that lacks the field. In the second case, the stored
    status may hold more than was read at the same resourceVersion, and the patch must fail. If the field is really
    absent, the API server reads it as the CRD's default of 0.
    """
    if before.observed_generation:
        return ()
    return (PatchOperation(op="test", path="/status/observedGeneration", value=0),)


def _summary_fields(before: JobStatus, after: JobStatus) -> Patch:
    operations = []
    for field in msgspec.structs.fields(JobStatus):
        old = getattr(before, field.name)
        new = getattr(after, field.name)
        if field.name == "node_status" or old == new:
            continue
        path = f"/status/{field.encode_name}"
        if new is None:
            operations.append(PatchOperation(op="remove", path=path))
        else:
            operations.append(PatchOperation(op="add", path=path, value=msgspec.to_builtins(new)))
    return tuple(operations)


def _entries(before: JobStatus, after: JobStatus) -> Patch:
    old = before.node_status or ()
    new = after.node_status or ()
    if len(old) != len(new):
        return (_whole(new),)
    changed = [index for index, entry in enumerate(new) if entry is not old[index] and entry != old[index]]
    if len(changed) > 1 and len(changed) * _BULK >= len(new):
        return (_whole(new),)
    return tuple(
        PatchOperation(op="replace", path=f"/status/nodeStatus/{index}", value=msgspec.to_builtins(new[index]))
        for index in changed
    )


def _whole(entries: tuple[NodeEntry, ...]) -> PatchOperation:
    return PatchOperation(op="add", path="/status/nodeStatus", value=msgspec.to_builtins(list(entries)))


def _status(status: JobStatus) -> dict[str, Any]:
    return {"nodeStatus": [], **msgspec.to_builtins(status)}

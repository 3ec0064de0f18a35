"""From one status to the next as a JSON Patch: few bytes for few changes, one replace for many (product.md 3.4.4)."""

from typing import Any

import msgspec

from beehive.api.nodeupgradejob import NEW, JobStatus, NodeEntry
from beehive.messages.kubernetes import PatchOperation

Patch = tuple[PatchOperation, ...]
_BULK = 3
"""One entry in so many changed: the whole list is replaced."""


def status_patch(before: JobStatus, after: JobStatus) -> Patch:
    """What makes `after` of `before`; empty when they are equal.

    `before` must be what stands in the API server: the patch replaces only what is there, and relies on the guards on
    uid and resourceVersion that are put in front of it. The zeros that an entry always shows (product.md 3.2) are left
    to the defaults of the definition.
    """
    if before == after:
        return ()
    if before.phase == NEW:
        return (PatchOperation(op="add", path="/status", value=_status(after)),)
    return (*_unobserved(before), *_head(before, after), *_entries(before, after))


def _unobserved(before: JobStatus) -> Patch:
    """A status without a generation is another controller's, or was read under a definition that lacks the field: then
    more may stand than was read, under the same resourceVersion, and nothing may follow from the rest. Where none
    stands, the API server reads it as the definition's default, 0."""
    if before.observed_generation:
        return ()
    return (PatchOperation(op="test", path="/status/observedGeneration", value=0),)


def _head(before: JobStatus, after: JobStatus) -> Patch:
    operations = []
    for field in msgspec.structs.fields(JobStatus):
        old, new = getattr(before, field.name), getattr(after, field.name)
        if field.name == "node_status" or old == new:
            continue
        path = f"/status/{field.encode_name}"
        if new is None:
            operations.append(PatchOperation(op="remove", path=path))
        else:
            operations.append(PatchOperation(op="add", path=path, value=msgspec.to_builtins(new)))
    return tuple(operations)


def _entries(before: JobStatus, after: JobStatus) -> Patch:
    old, new = before.node_status or (), after.node_status or ()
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

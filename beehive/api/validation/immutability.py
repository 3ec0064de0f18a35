"""Validate the creation of a job and updates to its spec."""

from collections.abc import Iterator

import msgspec
from msgspec import Struct

from beehive.api.objects.kind_specs import work_of
from beehive.api.objects.nodeupgradejob import ImageDigests, NodeUpgradeJobSpec
from beehive.api.validation.field_errors import FieldError
from beehive.api.validation.fields import errors_of_field
from beehive.api.validation.job_rules import field_errors

MUTABLE = frozenset({"suspend", "abort", "retry", "ttl_seconds_after_finished"})
"""The spec fields that may change after creation."""


def creation_problems(spec: NodeUpgradeJobSpec) -> list[FieldError]:
    """Return the errors of a new job's spec. `retry` need not be 0, so that a saved job can be restored."""
    return field_errors(spec)


def change_problems(old: NodeUpgradeJobSpec, new: NodeUpgradeJobSpec) -> list[str]:
    """Return why `old` may not be updated to `new`. An invalid value that is unchanged is not an error."""
    return list(_change_problems(old, new))


def _change_problems(old: NodeUpgradeJobSpec, new: NodeUpgradeJobSpec) -> Iterator[str]:
    """Yield an error for each forbidden change.

    A job may be stored with a `retry` above the limit. Only raising it further is an error, so that such a job can
    still be updated and deleted.
    """
    if changed := changed_fields(old, new):
        yield f"spec fields are not allowed to update once it's created: {', '.join(changed)}"
    if old.abort and not new.abort:
        yield "spec.abort: an abort cannot be undone; create a new job"
    if new.retry < old.retry:
        yield f"spec.retry: it can only increase; it is {old.retry}"
    elif new.abort and new.retry != old.retry:
        yield "spec.retry: an aborted job cannot be retried; create a new job"
    elif new.retry > max(old.retry, 0):
        yield from errors_of_field(new, "retry")
    yield from errors_of_field(new, "ttl_seconds_after_finished")


def changed_fields(old: NodeUpgradeJobSpec, new: NodeUpgradeJobSpec) -> list[str]:
    """Return the names of the immutable fields that differ. Null and missing count as equal to empty and false."""
    return [*_changed(old, new), *_changed(work_of(old), work_of(new))]


def _changed(old: Struct | None, new: Struct | None) -> list[str]:
    """Return the names of the immutable fields that differ between two specs, or between their `work` Structs.

    `old` is None for the `work` of an upgrade. The field `work` itself is left out, because `changed_fields` compares
    its fields one by one.
    """
    if old is None:
        return []
    return [
        field.encode_name
        for field in msgspec.structs.fields(old)
        if field.name != "work"
        if field.name not in MUTABLE and _plain(getattr(old, field.name)) != _plain(getattr(new, field.name))
    ]


def _plain(value: object) -> object:
    """Return None for an empty tuple, False and empty digests, so that they compare equal to an omitted field."""
    if isinstance(value, tuple | bool):
        return value or None
    if isinstance(value, ImageDigests):
        return None if value == ImageDigests() else value
    return value

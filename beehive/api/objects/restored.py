"""Recognise a job, a rollout or a reboot policy that was restored from a backup.

Each is annotated with its UID when it starts. Backup tools keep annotations, but the restored object gets a new UID, so
the two differ in a copy.
"""

from beehive.api.objects.meta import ObjectMeta

ORIGINAL_UID = "beehive/original-uid"
_VELERO_LABEL = "velero.io/restore-name"
"""The label that marks a copy even if the original ran before Beehive annotated it."""


def is_copy(meta: ObjectMeta) -> bool:
    """Return whether the object was created from a saved earlier one."""
    original_uid = (meta.annotations or {}).get(ORIGINAL_UID, meta.uid)
    return original_uid != meta.uid or _VELERO_LABEL in (meta.labels or {})

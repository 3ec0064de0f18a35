"""Determine which patch types a kind accepts, and apply a patch to an object."""

from typing import Any, Final

from beehive_demo.apiserver import patch_json, patch_merge, status
from beehive_demo.apiserver.kinds import Kind

JSON_PATCH: Final = "application/json-patch+json"
MERGE_PATCH: Final = "application/merge-patch+json"
STRATEGIC_PATCH: Final = "application/strategic-merge-patch+json"
APPLY_PATCH: Final = "application/apply-patch+yaml"


def patch_types(kind: Kind) -> tuple[str, ...]:
    """Return the patch content types that a kind accepts."""
    if kind.custom:
        return (JSON_PATCH, MERGE_PATCH, APPLY_PATCH)
    return (JSON_PATCH, MERGE_PATCH, STRATEGIC_PATCH, APPLY_PATCH)


def patched(kind: Kind, old: Any, media: str, patch: Any) -> Any:
    """Return ``old`` with the patch applied. Server-side apply is a merge patch, without field ownership."""
    try:
        if media == JSON_PATCH:
            return patch_json.apply(old, _short_enough(patch))
        if not isinstance(patch, dict):
            raise status.bad_request("the patch must be an object")
        if media == STRATEGIC_PATCH:
            return patch_merge.strategic(old, patch, kind.merge_keys)
        return patch_merge.merge(old, patch)
    except patch_json.PatchFormatError as error:
        raise status.bad_request(str(error)) from error
    except patch_merge.MergeError as error:
        raise status.bad_request(str(error)) from error
    except patch_json.PatchError as error:
        raise status.patch_failed() from error


def _short_enough(patch: Any) -> Any:
    if isinstance(patch, list) and len(patch) > patch_json.MAX_OPERATIONS:
        rendered = f"The allowed maximum operations in a JSON patch is {patch_json.MAX_OPERATIONS}, got {len(patch)}"
        raise status.StatusError(413, "RequestEntityTooLarge", f"Request entity too large: {rendered}", {})
    return patch

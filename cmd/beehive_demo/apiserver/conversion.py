"""Serves the older API version of Beehive's jobs, as the conversion webhook does in a cluster."""

from collections.abc import Mapping
from typing import Any

from beehive.api.objects.nodeupgradejob import GROUP
from beehive.api.v1alpha1.convert import converted
from beehive.errors import RejectedError
from beehive_demo.apiserver import admission, status
from beehive_demo.apiserver.admission import Options
from beehive_demo.apiserver.history import Stored
from beehive_demo.apiserver.kinds import Kind, from_crd


def older_versions(crd: Mapping[str, Any]) -> list[Kind]:
    """Return the versions of a CRD that are served but not stored, if this server can convert to them."""
    if crd["spec"]["group"] != GROUP:
        return []
    versions = crd["spec"]["versions"]
    return [
        from_crd(crd, version["name"]) for version in versions if version.get("served") and not version.get("storage")
    ]


def for_client(stored: Stored, served: Kind) -> Stored:
    """Return a stored object in the version that the client has asked for."""
    if stored.value["apiVersion"] == served.api_version:
        return stored
    return Stored(stored.version, converted(stored.value, served.api_version))


def for_storage(body: Any, served: Kind, storage: Kind, options: Options) -> Any:
    """Return a request's body in the storage version, without the fields that the client's version does not have."""
    if served is storage:
        return body
    try:
        return converted(admission.decoded(served, body, options), storage.api_version)
    except RejectedError as error:
        raise status.bad_request(f"conversion failed: {error.reason}") from None

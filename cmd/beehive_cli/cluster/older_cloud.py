"""Finds the fields that a released cloud would ignore, which makes a job or a rollout less careful than it says."""

from collections.abc import Iterable, Iterator
from typing import Any
from urllib.parse import urlencode

import msgspec

from beehive.api.values.version import numbers
from beehive.errors import RejectedError
from modules.clients.kube.client import Client
from modules.clients.kube.responses import succeeded

FIRST_RELEASE = "0.6.0"
"""The first release that knows all of `_FIELDS`."""
_FIELDS = ("waitFor", "pauseSeconds", "skipWaitForDeleteSeconds", "follow", "via")
_NESTED_IN = ("template", "drain")
_REPLICAS = {"labelSelector": "app.kubernetes.io/name=beehive,app.kubernetes.io/component=cloud"}


def new_fields(spec: Any) -> Iterator[str]:
    """Yield the fields that this spec of a job or a rollout sets, and that older releases do not know."""
    if not isinstance(spec, dict):
        return
    for key, value in spec.items():
        if key in _FIELDS and value:
            yield key
        elif key in _NESTED_IN:
            yield from new_fields(value)


def older_replicas(pods: Iterable[Any]) -> list[str]:
    """Return the name and the version of each Pod that is older than `FIRST_RELEASE` and may still run."""
    older = []
    for pod in pods:
        version = (pod["metadata"].get("labels") or {}).get("app.kubernetes.io/version", "")
        has_ended = (pod.get("status") or {}).get("phase") in ("Succeeded", "Failed")
        if not has_ended and _is_older(version):
            older.append(f"{pod['metadata']['name']} ({version})")
    return older


def _is_older(version: str) -> bool:
    release = numbers(version)
    first = numbers(FIRST_RELEASE)
    return bool(release and first and release < first)


async def refuse_for_older_cloud(client: Client, manifest: dict[str, Any]) -> None:
    """Raise RejectedError if the manifest has a field that a replica of the cloud would ignore.

    The API server itself refuses a field that the CRD lacks. A user who may not list the Pods cannot be warned.
    """
    field = next(new_fields(manifest.get("spec")), None)
    if field is None:
        return
    reply = await client.get(f"/api/v1/pods?{urlencode(_REPLICAS)}")
    if not succeeded(reply):
        return
    pods = msgspec.json.decode(reply.body).get("items") or ()
    if older := older_replicas(pods):
        raise RejectedError(
            f"The replica {older[0]} would ignore {field}. Upgrade the cloud side to {FIRST_RELEASE} or later first."
        )

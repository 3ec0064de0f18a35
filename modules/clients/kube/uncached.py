"""Access objects whose content is not cached: Beehive's Secrets, and single objects that no controller reads."""

import base64
import binascii
from urllib.parse import quote

import msgspec
from msgspec import Struct

from beehive.api.objects.etcd import TURN_KEY
from beehive.api.objects.meta import ObjectMeta
from beehive.errors import UnavailableError
from beehive.messages.kubernetes import (
    GetConfigMap,
    GetSecret,
    Patched,
    PatchObject,
    PatchOperation,
    PutSecret,
    Rejected,
    Secret,
    SwapTurn,
    Unreachable,
    WriteResult,
)
from modules.clients.kube.client import JSON_PATCH, MERGE_PATCH, STRATEGIC_PATCH, Client
from modules.clients.kube.responses import error_message, is_missing, succeeded, write_failure

_SWAP_TRIES = 5
"""The observers write other keys of the same ConfigMap, so a conflict is usual."""


class _SecretBody(Struct, frozen=True):
    metadata: ObjectMeta
    data: dict[str, str] | None = None


class _ConfigMapBody(Struct, frozen=True):
    data: dict[str, str] | None = None


_read_secret = msgspec.json.Decoder(_SecretBody).decode
_read_config_map = msgspec.json.Decoder(_ConfigMapBody).decode


class UncachedObjects:
    """Requests for uncached objects. None needs leadership: each write is a compare-and-swap or about this process."""

    def __init__(self, client: Client, namespace: str) -> None:
        self._client = client
        self._namespace = namespace
        self._secrets = f"/api/v1/namespaces/{namespace}/secrets"

    async def get_secret(self, request: GetSecret) -> Secret | Unreachable:
        """Read a Secret. A Secret that does not exist is returned with no data and no version."""
        try:
            reply = await self._client.get(f"{self._secrets}/{quote(request.name, safe='')}")
            if is_missing(reply):
                return Secret({}, "")
            if not succeeded(reply):
                hint = "; apply configs/rbac.yaml with this name in its resourceNames" if reply.status == 403 else ""
                return Unreachable(f"Secret {self._namespace}/{request.name}: {error_message(reply)}{hint}")
            body = _read_secret(reply.body)
            data = {key: base64.b64decode(value, validate=True) for key, value in (body.data or {}).items()}
            return Secret(data, body.metadata.resource_version)
        except UnavailableError as error:
            return Unreachable(error.reason)
        except (msgspec.MsgspecError, binascii.Error) as error:
            return Unreachable(f"Secret {self._namespace}/{request.name} cannot be read: {error}")

    async def get_config_map(self, request: GetConfigMap) -> dict[str, str] | Unreachable:
        """Read a ConfigMap's data."""
        where = f"ConfigMap {request.namespace}/{request.name}"
        path = f"/api/v1/namespaces/{quote(request.namespace, safe='')}/configmaps/{quote(request.name, safe='')}"
        try:
            reply = await self._client.get(path)
            if reply.status == 404:
                return {}
            if not succeeded(reply):
                return Unreachable(f"{where}: {error_message(reply)}")
            return _read_config_map(reply.body).data or {}
        except UnavailableError as error:
            return Unreachable(error.reason)
        except msgspec.MsgspecError as error:
            return Unreachable(f"{where} cannot be read: {error}")

    async def swap_turn(self, request: SwapTurn, where: str) -> str | Unreachable:
        """Compare and swap the turn in the ConfigMap NAMESPACE/NAME, by default `beehive-etcd` in this namespace."""
        where = where or f"{self._namespace}/beehive-etcd"
        namespace, _, name = where.partition("/")
        path = f"/api/v1/namespaces/{namespace}/configmaps/{name}"
        for _ in range(_SWAP_TRIES):
            try:
                reply = await self._client.get(path)
                if succeeded(reply):
                    body = _read_secret(reply.body)  # It has the same two fields.
                    stored = (body.data or {}).get(TURN_KEY, "")
                    if stored != request.old or stored == request.new:
                        return stored
                    metadata = {"resourceVersion": body.metadata.resource_version}
                    patch = {"metadata": metadata, "data": {TURN_KEY: request.new or None}}
                    reply = await self._client.patch(path, msgspec.json.encode(patch), MERGE_PATCH)
            except (UnavailableError, msgspec.MsgspecError) as error:
                return Unreachable(f"ConfigMap {where}: {error}")
            if succeeded(reply):
                return request.new
            if reply.status != 409:
                hint = "; kubectl apply -f configs/rbac.yaml provides it" if reply.status in (403, 404) else ""
                return Unreachable(f"ConfigMap {where}: {error_message(reply)}{hint}")
        return Unreachable(f"ConfigMap {where} keeps being changed by others")

    async def put_secret(self, request: PutSecret) -> WriteResult:
        """Create a Secret, or replace its data if the version still matches. Its labels and type are preserved."""
        try:
            if request.resource_version:
                return await self._replace(request)
            return await self._create(request)
        except UnavailableError as error:
            return Unreachable(error.reason)

    async def _create(self, request: PutSecret) -> WriteResult:
        body = {
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": request.name, "namespace": self._namespace},
            "type": "Opaque",
            "data": _encoded(request.data),
        }
        reply = await self._client.create(self._secrets, msgspec.json.encode(body))
        if reply.status == 404:
            return Unreachable(f"there is no namespace {self._namespace}: kubectl create namespace {self._namespace}")
        return write_failure(reply) or Patched()

    async def _replace(self, request: PutSecret) -> WriteResult:
        operations = [
            PatchOperation("replace", "/metadata/resourceVersion", request.resource_version),
            PatchOperation("add", "/data", _encoded(request.data)),
        ]
        path = f"{self._secrets}/{quote(request.name, safe='')}"
        reply = await self._client.patch(path, msgspec.json.encode(operations), JSON_PATCH)
        return write_failure(reply) or Patched()

    async def patch_object(self, request: PatchObject) -> WriteResult:
        """Apply a merge patch to the object at the request's path."""
        if not is_api_path(request.path):
            return Rejected(f"{request.path!r} is not the API path of an object")
        kind = STRATEGIC_PATCH if request.strategic else MERGE_PATCH
        try:
            reply = await self._client.patch(request.path, msgspec.json.encode(request.patch), kind)
        except UnavailableError as error:
            return Unreachable(error.reason)
        return write_failure(reply) or Patched()


def is_api_path(path: str) -> bool:
    """Return whether the path is below /api or /apis and has no query, escapes, or empty or dot segments."""
    if not path.isascii() or not path.isprintable():
        return False
    if any(character in path for character in "?#%\\ "):
        return False
    if not path.startswith(("/api/", "/apis/")):
        return False
    segments = path.removeprefix("/").split("/")
    return all(segment not in ("", ".", "..") for segment in segments)


def _encoded(data: dict[str, bytes]) -> dict[str, str]:
    return {key: base64.b64encode(value).decode() for key, value in data.items()}

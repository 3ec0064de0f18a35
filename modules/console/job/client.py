"""The API client with which operator commands read, create, change and watch jobs."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from typing import Any, NoReturn, TypeVar
from urllib.parse import quote

import msgspec
from msgspec import Struct

from beehive.api import limits
from beehive.api.node import Node
from beehive.api.nodeupgradejob import API_VERSION, PLURAL, NodeUpgradeJob
from beehive.api.validate import is_text, printable
from beehive.errors import RejectedError, UnavailableError
from beehive.messages.etcd import QuorumEvaluated
from modules.console.etcd import stored_verdict
from modules.console.job.errors import error_for
from modules.etcdmanager.config import Config as EtcdConfig
from modules.informer.client import MERGE_PATCH, Client
from modules.informer.responses import Reply, is_missing, succeeded
from modules.informer.server_version import get_server_version

JOBS = f"/apis/{API_VERSION}/{PLURAL}"
NODES = "/api/v1/nodes"
_EVENTS = "/api/v1/namespaces/default/events?fieldSelector=source%3Dbeehive"
_PAGE = 500
_WATCH = 60.0
_INITIAL_BACKOFF, _MAX_BACKOFF = 0.5, 10.0
_TRIES = 5
_SET_BY_SERVER = frozenset({"resourceVersion", "uid", "creationTimestamp", "generation", "managedFields"})
"""The metadata that a saved job has and a new one must not have."""

T = TypeVar("T")


class Found(Struct, frozen=True):
    """A job as returned by the API server."""

    job: NodeUpgradeJob
    raw: dict[str, Any]
    """The complete object, for `-o json`."""
    warnings: tuple[str, ...] = ()
    """The server's warnings about a job that was just created."""


class _ListMeta(Struct, frozen=True):
    continue_: str = msgspec.field(name="continue", default="")


class _List(Struct, frozen=True):
    metadata: _ListMeta = _ListMeta()
    items: tuple[msgspec.Raw, ...] | None = None


class _Event(Struct, frozen=True):
    type: str
    object: msgspec.Raw


class Jobs:
    """A client for the jobs of one cluster. Its methods raise UnavailableError or RejectedError on failure."""

    def __init__(self, client: Client) -> None:
        self._client = client

    @property
    def where(self) -> str:
        """A description of the API server for use in messages."""
        return self._client.where

    async def all(self) -> list[Found]:
        """List all jobs, in order of name."""
        return [_found(item) for item in await self._items(JOBS, "list", PLURAL)]

    async def nodes(self) -> dict[str, Node]:
        """Return all Nodes, keyed by name."""
        nodes = [_decoded(item, Node) for item in await self._items(NODES, "list", "nodes")]
        return {node.metadata.name: node for node in nodes}

    async def quorum(self, config: EtcdConfig, now: float) -> QuorumEvaluated:
        """Return the stored verdict on etcd's quorum."""
        return await stored_verdict(self._client, config, now)

    async def server_version(self) -> str | None:
        """Return the API server's version, or None if it cannot be read."""
        version = await get_server_version(self._client)
        return version if isinstance(version, str) else None

    async def lacks_node(self, name: str) -> bool:
        """Return whether the Node is known not to exist. A user who may not read Nodes gets False."""
        return is_missing(await self._client.get(f"{NODES}/{quote(name, safe='')}"))

    async def events(self) -> list[msgspec.Raw]:
        """List Beehive's Events about jobs and Nodes. Both are cluster-scoped, so their Events are in `default`."""
        return await self._items(_EVENTS, "list", "events")

    async def get(self, name: str) -> Found:
        """Read the named job."""
        return _found(self._checked(await self._client.get(_path(name)), "get", name).body)

    async def create(self, manifest: dict[str, Any], *, dry: bool = False) -> Found:
        """Create a job. With `dry`, the API server validates it but does not store it."""
        name = str(manifest["metadata"].get("name", ""))
        path = f"{JOBS}?fieldValidation=Strict{'&dryRun=All' if dry else ''}"
        metadata = {key: value for key, value in manifest["metadata"].items() if key not in _SET_BY_SERVER}
        body = {key: value for key, value in manifest.items() if key != "status"} | {"metadata": metadata}
        reply = self._checked(await self._client.create(path, msgspec.json.encode(body)), "create", name)
        return msgspec.structs.replace(_found(reply.body), warnings=reply.warnings)

    async def delete(self, job: NodeUpgradeJob, *, dry: bool = False) -> None:
        """Delete this job, but not another that has since been created under its name."""
        options = {"preconditions": {"uid": job.metadata.uid}, **({"dryRun": ["All"]} if dry else {})}
        name = job.metadata.name
        self._checked(await self._client.delete(_path(name), msgspec.json.encode(options)), "delete", name)

    async def change(self, name: str, spec: Callable[[NodeUpgradeJob], dict[str, Any]], *, dry: bool = False) -> Found:
        """Patch the spec with the fields that `spec` returns for the current job. On a conflict, reread and retry."""
        path = f"{_path(name)}?fieldValidation=Strict{'&dryRun=All' if dry else ''}"
        for _ in range(_TRIES):
            found = await self.get(name)
            wanted = spec(found.job)
            if not wanted:
                return found
            guard = {"resourceVersion": found.job.metadata.resource_version, "uid": found.job.metadata.uid}
            body = msgspec.json.encode({"metadata": guard, "spec": wanted})
            reply = await self._client.patch(path, body, MERGE_PATCH)
            if reply.status != 409:
                return _found(self._checked(reply, "patch", name).body)
        raise UnavailableError(f"Job {name} keeps being changed by other clients. Try again in a moment.")

    async def follow(self, name: str, on_error: Callable[[str], None]) -> AsyncGenerator[Found, None]:
        """Yield the job's current state and then each update. Raise RejectedError when the job is deleted.

        If the API server becomes unavailable after the first read, pass the error to `on_error` and retry with backoff.
        """
        delay, seen = _INITIAL_BACKOFF, False
        while True:
            try:
                found = await self.get(name)
                delay, seen = _INITIAL_BACKOFF, True
                yield found
                async for changed in self._changes(found):
                    yield changed
            except UnavailableError as error:
                if not seen:
                    raise
                on_error(f"{error}; trying again in {delay:g} s")
                await asyncio.sleep(delay)
                delay = min(_MAX_BACKOFF, delay * 2)

    async def _changes(self, last: Found) -> AsyncIterator[Found]:
        """Yield the job's updates until the watch ends, which the server does after a minute."""
        meta = last.job.metadata
        async with self._client.watch(JOBS, meta.resource_version, _WATCH, name=meta.name) as stream:
            if stream.rejection and stream.rejection.status != 410:
                self._checked(stream.rejection, "watch", meta.name)
            if stream.rejection:
                return
            async for lines in stream.lines():
                for line in lines:
                    event = _decoded(line, _Event)
                    if event.type == "DELETED":
                        raise RejectedError(f"Job {meta.name} was deleted.")
                    if event.type not in ("ADDED", "MODIFIED"):
                        return
                    yield _found(event.object)

    async def _items(self, path: str, verb: str, what: str) -> list[msgspec.Raw]:
        found: list[msgspec.Raw] = []
        token = ""
        while True:
            page = _decoded(self._checked(await self._client.list(path, _PAGE, token), verb, what).body, _List)
            found += page.items or ()
            token = page.metadata.continue_
            if not token:
                return found

    def _checked(self, reply: Reply, verb: str, what: str) -> Reply:
        if not succeeded(reply):
            raise error_for(reply, verb, what, self.where)
        return reply


def _path(name: str) -> str:
    if not is_text(name, limits.SUBDOMAIN, limits.MAX_NAME_LENGTH):
        raise RejectedError(f'"{printable(name)}" is not a valid job name.')
    return f"{JOBS}/{name}"


def _found(body: bytes | msgspec.Raw) -> Found:
    return Found(_decoded(body, NodeUpgradeJob), _decoded(body, dict[str, Any]))


def _decoded(body: bytes | msgspec.Raw, kind: type[T]) -> T:
    try:
        return msgspec.json.decode(body, type=kind)
    except (msgspec.MsgspecError, RecursionError) as error:
        _unreadable(error)


def _unreadable(error: Exception) -> NoReturn:
    raise RejectedError(
        f"This version of Beehive cannot decode the API server's response ({error}). To check the installed "
        "CRD, run: beehive crd | kubectl diff -f -"
    ) from None

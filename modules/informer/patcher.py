"""Patch cached objects (jobs and Nodes) with preconditions.

Each patch starts by testing the UID and replacing the resourceVersion, so it applies only to the object state on which
the decision was based. The cache is updated from the response before the requester receives the result.
"""

import asyncio
from collections.abc import Callable
from itertools import takewhile
from typing import Generic, TypeVar
from urllib.parse import quote

import msgspec

from beehive.api.node import Node
from beehive.api.nodeupgradejob import NodeUpgradeJob
from beehive.errors import UnavailableError
from beehive.messages.kubernetes import (
    Conflict,
    NotFound,
    Patched,
    PatchJob,
    PatchJobStatus,
    PatchNode,
    PatchNodeCondition,
    PatchOperation,
    Unreachable,
    WriteResult,
)
from modules.informer.cache import Cache, Change
from modules.informer.client import JSON_PATCH, STRATEGIC_PATCH, Client
from modules.informer.crd_check import PATH, STRICT, question
from modules.informer.deadline import Grant
from modules.informer.kinds import Kind
from modules.informer.reflector import Reflector
from modules.informer.responses import Reply, is_missing, refusal, sentence, succeeded

T = TypeVar("T", NodeUpgradeJob, Node)
Guarded = PatchJobStatus | PatchJob | PatchNode

_JOBS_AT_ONCE = 16
_TRIES = 3
_MOST_PATIENCE = 3.0
"""The largest multiplier for a write's timeout. No requester waits longer than that."""


class Writer(Generic[T]):
    """The writer for one kind. It calls `grant` before each write and passes the resulting changes to `tell`."""

    def __init__(
        self,
        reflector: Reflector[T],
        client: Client,
        grant: Grant,
        tell: Callable[[list[Change[T]]], None],
        at_once: int = _JOBS_AT_ONCE,
    ) -> None:
        self._kind: Kind[T] = reflector.kind
        self._cache: Cache[T] = reflector.cache
        self._start_over = reflector.start_over
        self._tell: Callable[[list[Change[T]]], None] = tell
        self._client = client
        self._grant = grant
        self._lane = asyncio.Semaphore(at_once)
        self._most, self._under_way = at_once, 0
        self._patience: dict[str, float] = {}
        """Timeout multipliers by object name, raised after a write gets no response. The server abandons a write when
        the client stops waiting, so a fixed timeout could prevent a slow server from ever storing a large object.
        """

    def is_busy(self) -> bool:
        """Return whether more than a quarter of the concurrent write slots are in use."""
        return self._under_way > self._most / 4

    async def patch(self, request: Guarded, subresource: str, wanted: Callable[[], bool]) -> WriteResult:
        """Wait for a write slot, then apply the patch if `wanted` still returns True."""
        async with self._lane:
            if not wanted():
                return Unreachable("nobody waits for this write any more")
            self._under_way += 1
            try:
                answer = await self._guarded(request, subresource)
                self._patience.pop(request.name, None)
                return answer
            except UnavailableError as error:
                self._patience[request.name] = min(_MOST_PATIENCE, self._patience.get(request.name, 1.0) + 1.0)
                return Unreachable(error.reason)
            finally:
                self._under_way -= 1

    async def condition(self, request: PatchNodeCondition, wanted: Callable[[], bool]) -> WriteResult:
        """Write one condition of a Node and leave its other conditions unchanged."""
        body = msgspec.json.encode({"status": {"conditions": [request.condition]}})
        async with self._lane:
            if not wanted():
                return Unreachable("nobody waits for this write any more")
            try:
                reply = await self._client.patch(
                    f"{self._address(request.name)}/status", body, STRATEGIC_PATCH, self._grant
                )
                refused = refusal(reply)
                if isinstance(refused, Conflict):
                    return await self._as_it_is(request.name, "")
                return refused or self._stands(reply)
            except UnavailableError as error:
                return Unreachable(error.reason)

    async def _guarded(self, request: Guarded, subresource: str) -> WriteResult:
        name, uid, decided = request.name, request.uid, request.resource_version
        version = self._cache.guard(name, uid, decided)
        known = self._cache.get(name)
        asked: tuple[PatchOperation, ...] = question(
            request, deleting=bool(known and known.metadata.deletion_timestamp)
        )
        address, query = f"{self._address(name)}{subresource}", STRICT if asked else None
        # The CRD check overwrites part of the object, so the request's leading tests must run before it.
        tests: tuple[PatchOperation, ...] = tuple(takewhile(lambda one: one.op == "test", request.operations))
        operations = (*tests, *asked, *request.operations[len(tests) :])
        answer: WriteResult = Conflict()
        for _ in range(_TRIES):
            body = guarded(operations, uid, version)
            patience = self._patience.get(name, 1.0)
            reply = await self._client.patch(address, body, JSON_PATCH, self._grant, patience, query)
            if reply.status == 404 and not isinstance(request, PatchNode):
                return NotFound() if await self._is_job_gone(name, uid) else Unreachable(sentence(reply))
            refused = refusal(reply)
            if not isinstance(refused, Conflict):
                return refused or self._stands(reply)
            answer = await self._as_it_is(name, uid)
            newer = self._cache.guard(name, uid, decided)
            if not isinstance(answer, Conflict) or reply.status != 409 or newer == version:
                return answer
            version = newer  # only a heartbeat changed the object, so the decision is still valid
        return answer

    async def _is_job_gone(self, name: str, uid: str) -> bool:
        """Return whether the job has been deleted, which the 404 response to a patch does not prove.

        A 404 also names the job when only the status subresource is missing, and names no object after CRD deletion.
        """
        now = await self._as_it_is(name, uid)
        return is_missing(await self._client.get(PATH)) if isinstance(now, Unreachable) else isinstance(now, NotFound)

    async def _as_it_is(self, name: str, uid: str) -> WriteResult:
        """Read the object from the API server and return it as Stale. Return Missing if it is gone or was recreated."""
        known = self._cache.get(name)
        reply = await self._client.get(self._address(name))
        if is_missing(reply):
            return NotFound()
        if not succeeded(reply):
            return Unreachable(sentence(reply))
        now = self._learn(reply)
        if known and int(now.metadata.resource_version) < int(known.metadata.resource_version):
            self._start_over()  # etcd was restored, and only a list may move the cache to older versions
        return NotFound() if uid and now.metadata.uid != uid else Conflict(now)

    def _stands(self, reply: Reply) -> Patched:
        return Patched(self._learn(reply), reply.took)

    def _learn(self, reply: Reply) -> T:
        try:
            one = self._kind.read(reply.body)
        except (msgspec.MsgspecError, ValueError) as error:
            raise UnavailableError(f"the answer about one of the {self._kind.title} cannot be read: {error}") from None
        changes = self._cache.learn(one)
        if changes:
            self._tell(changes)
        return one

    def _address(self, name: str) -> str:
        return f"{self._kind.path}/{quote(name, safe='')}"


def guarded(operations: tuple[PatchOperation, ...], uid: str, version: str) -> bytes:
    """Encode the JSON Patch with its preconditions first. If `version` is empty, only the UID is checked."""
    guards = [PatchOperation("test", "/metadata/uid", uid)]
    if version:
        guards.append(PatchOperation("replace", "/metadata/resourceVersion", version))
    return msgspec.json.encode([*guards, *operations])

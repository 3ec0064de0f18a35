"""The API client with which operator commands read, create, change and watch rollouts."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from typing import Any, TypeVar

import msgspec
from msgspec import Struct

from beehive.api import limits
from beehive.api.noderollout import API_VERSION, PLURAL, NodeRollout
from beehive.api.validate import is_text, printable
from beehive.backoff import doubling
from beehive.errors import BeehiveError, RejectedError, UnavailableError
from modules.console.job import errors as job_errors
from modules.console.job.client import Jobs
from modules.informer.client import MERGE_PATCH, Client
from modules.informer.kinds import line_of, page_of
from modules.informer.responses import Reply, error_message, status_of, succeeded

ROLLOUTS = f"/apis/{API_VERSION}/{PLURAL}"
_WATCH = 60.0
_INITIAL_BACKOFF, _MAX_BACKOFF = 0.5, 10.0
_TRIES = 5
_KEPT_METADATA = ("name", "generateName", "labels", "annotations")

T = TypeVar("T")
Patch = dict[str, Any]


class Found(Struct, frozen=True):
    """A rollout as returned by the API server."""

    rollout: NodeRollout
    raw: dict[str, Any]
    """The complete object, for `-o json`."""
    warnings: tuple[str, ...] = ()


class Rollouts:
    """A client for the rollouts of one cluster. Its methods raise UnavailableError or RejectedError on failure."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self.jobs = Jobs(client)

    async def all(self) -> list[Found]:
        """List all rollouts, in order of name."""
        body = self._checked(await self._client.list(ROLLOUTS), "list", PLURAL).body
        return [_found(item) for item in _decoded(page_of, body).items or ()]

    async def get(self, name: str) -> Found:
        """Read the named rollout."""
        return _found(self._checked(await self._client.get(_path(name)), "get", name).body)

    async def create(self, manifest: dict[str, Any], *, dry: bool = False) -> Found:
        """Create a rollout. With `dry`, the API server validates it but does not store it."""
        metadata = {key: value for key, value in manifest["metadata"].items() if key in _KEPT_METADATA}
        body = {key: value for key, value in manifest.items() if key != "status"} | {"metadata": metadata}
        reply = await self._client.create(ROLLOUTS + _options(dry), msgspec.json.encode(body))
        return _found(self._checked(reply, "create", metadata.get("name", "")).body, reply.warnings)

    async def change(self, name: str, patch: Callable[[NodeRollout], Patch], *, dry: bool = False) -> Found:
        """Apply the merge patch that `patch` returns for the current rollout. On a conflict, reread and retry."""
        for _ in range(_TRIES):
            found = await self.get(name)
            wanted, meta = patch(found.rollout), found.rollout.metadata
            if not wanted:
                return found
            guard = {"resourceVersion": meta.resource_version, "uid": meta.uid}
            body = msgspec.json.encode(wanted | {"metadata": wanted.get("metadata", {}) | guard})
            reply = await self._client.patch(_path(name) + _options(dry), body, MERGE_PATCH)
            if reply.status != 409:
                return _found(self._checked(reply, "patch", name).body)
        raise UnavailableError(f"Rollout {name} keeps being changed by other clients. Try again in a moment.")

    async def follow(self, name: str, on_error: Callable[[str], None]) -> AsyncGenerator[NodeRollout, None]:
        """Yield the rollout's current state and then each update. Raise RejectedError when it is deleted.

        If the API server becomes unavailable after the first read, pass the error to `on_error` and retry with backoff.
        """
        delays = None
        while True:
            try:
                rollout = (await self.get(name)).rollout
                delays = doubling(_INITIAL_BACKOFF, _MAX_BACKOFF)
                yield rollout
                async for changed in self._changes(rollout):
                    yield changed
            except UnavailableError as error:
                if delays is None:
                    raise
                delay = next(delays)
                on_error(f"{error}; trying again in {delay:g} s")
                await asyncio.sleep(delay)

    async def _changes(self, last: NodeRollout) -> AsyncIterator[NodeRollout]:
        meta = last.metadata
        async with self._client.watch(ROLLOUTS, meta.resource_version, _WATCH, name=meta.name) as stream:
            if stream.rejection:
                if stream.rejection.status != 410:
                    self._checked(stream.rejection, "watch", meta.name)
                return
            async for lines in stream.lines():
                for event in (_decoded(line_of, line) for line in lines):
                    if event.type == "DELETED":
                        raise RejectedError(f"Rollout {meta.name} was deleted.")
                    if event.type not in ("ADDED", "MODIFIED"):
                        return
                    yield _found(event.object).rollout

    def _checked(self, reply: Reply, verb: str, what: str) -> Reply:
        if not succeeded(reply):
            raise _error_for(reply, verb, what, self._client.where)
        return reply


def invalid(name: str, problems: list[str]) -> RejectedError:
    """Return the error that lists a rollout's problems."""
    return RejectedError("\n".join((f"Rollout {name or '(new)'} is invalid:", *(f"* {one}" for one in problems))))


def _error_for(reply: Reply, verb: str, what: str, where: str) -> BeehiveError:
    status = status_of(reply.body)
    if reply.status == 404 and not (status.details and status.details.name):
        return RejectedError(
            f"No NodeRollouts are served by {where}. To install their CRD, run: "
            "beehive crd noderollouts | kubectl apply -f -"
        )
    if reply.status == 404:
        return RejectedError(f"There is no rollout {what}. To list the rollouts, run: beehive rollout list")
    if reply.status == 409:
        return RejectedError(f"Rollout {what} already exists. To change it, run: kubectl edit noderollout {what}")
    if reply.status == 422:
        causes = (status.details.causes if status.details else None) or ()
        return invalid(what, [f"{one.field}: {one.message}" for one in causes] or [error_message(reply)])
    return job_errors.error_for(reply, verb, what, where)


def _options(dry: bool) -> str:
    return f"?fieldValidation=Strict{'&dryRun=All' if dry else ''}"


def _path(name: str) -> str:
    if not is_text(name, limits.SUBDOMAIN, limits.MAX_NAME_LENGTH):
        raise RejectedError(f'"{printable(name)}" is not a valid rollout name.')
    return f"{ROLLOUTS}/{name}"


def _found(body: bytes | msgspec.Raw, warnings: tuple[str, ...] = ()) -> Found:
    return _decoded(
        lambda raw: Found(msgspec.json.decode(raw, type=NodeRollout), msgspec.json.decode(raw), warnings), body
    )


def _decoded(decode: Callable[[Any], T], body: bytes | msgspec.Raw) -> T:
    try:
        return decode(body)
    except (msgspec.MsgspecError, RecursionError) as error:
        raise RejectedError(
            f"This version of Beehive cannot decode the API server's response ({error}). To check the installed "
            "CRD, run: beehive crd noderollouts | kubectl diff -f -"
        ) from None

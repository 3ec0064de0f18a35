"""The requests that operator commands make in the same way for jobs, rollouts and Nodes."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from pathlib import PurePosixPath
from typing import Any, NamedTuple, Protocol
from urllib.parse import urlsplit

import msgspec
from msgspec import Struct

from beehive.api.objects.meta import ObjectMeta
from beehive.api.values import limits
from beehive.api.values.text_rules import is_text, printable
from beehive.backoff import doubling
from beehive.errors import BeehiveError, RejectedError, UnavailableError
from modules.clients.kube.client import MERGE_PATCH, Client
from modules.clients.kube.kinds import WatchLine
from modules.clients.kube.responses import Reply, succeeded

_PAGE = 500
_WATCH = 60.0
_INITIAL_BACKOFF = 0.5
_MAX_BACKOFF = 10.0
_TRIES = 5

Patch = dict[str, Any]


class _HasMetadata(Protocol):
    @property
    def metadata(self) -> ObjectMeta: ...


class Kind(NamedTuple):
    """The path of a kind of object, and how messages refer to it."""

    noun: str
    path: str
    crd_command: str
    """The command that prints its CRD, or an empty string for a built-in kind."""
    error_for: Callable[[Reply, str, str, str], BeehiveError]
    """Explains a failure from the reply, the verb, the name or plural, and the API server's description."""

    @property
    def plural(self) -> str:
        """The last part of the path, such as `nodes`."""
        return PurePosixPath(urlsplit(self.path).path).name


class Stored[Object: _HasMetadata](NamedTuple):
    """An object as returned by the API server."""

    object: Object
    body: bytes | msgspec.Raw
    warnings: tuple[str, ...] = ()
    """The server's warnings about an object that was just created."""

    @property
    def raw(self) -> dict[str, Any]:
        """The complete object, for `-o json`. It takes several times the memory of the fields that Beehive knows."""
        return msgspec.json.decode(self.body, type=dict[str, Any])


class _ListMeta(Struct, frozen=True):
    continue_: str = msgspec.field(name="continue", default="")
    resource_version: str = msgspec.field(name="resourceVersion", default="")


class _Page[T](Struct, frozen=True):
    metadata: _ListMeta = _ListMeta()
    items: tuple[T, ...] | None = None


class Resource[Object: _HasMetadata]:
    """A client for one custom resource. Its methods raise UnavailableError or RejectedError on failure."""

    def __init__(self, client: Client, kind: Kind, read: Callable[[bytes | msgspec.Raw], Object]) -> None:
        self._client = client
        self._kind = kind
        self._read = read

    @property
    def kind(self) -> Kind:
        return self._kind

    async def all(self, selector: str = "") -> list[Stored[Object]]:
        """List the objects that match a label selector, in order of name."""
        items = await list_items(self._client, self._kind, msgspec.Raw, selector=selector)
        return [self.decode(item) for item in items]

    async def objects(self, selector: str = "", keep: Callable[[Object], Object] = lambda item: item) -> list[Object]:
        """List the objects as `all` does, without the responses, and with only what `keep` returns of each."""
        pages = _pages(self._client, self._kind, msgspec.Raw, _PAGE, selector)
        return [keep(_read(item, self._read, self._kind)) async for page in pages for item in page.items or ()]

    async def get(self, name: str) -> Stored[Object]:
        """Read the named object."""
        return self.decode(self._checked(await self._client.get(self._path(name)), "get", name).body)

    async def is_absent(self, name: str) -> bool:
        """Return whether the object or its CRD does not exist, or the user may not read it."""
        return (await self._client.get(self._path(name))).status in (403, 404)

    async def is_served(self) -> bool:
        """Return False if the CRD does not exist, or the user may not list its objects."""
        return (await self._client.list(self._kind.path, 1)).status not in (403, 404)

    async def create(self, body: dict[str, Any], *, dry: bool) -> Stored[Object]:
        """Create an object. With `dry`, the API server validates it but does not store it."""
        reply = await self._client.create(self._kind.path + _options(dry), msgspec.json.encode(body))
        self._checked(reply, "create", str(body["metadata"].get("name", "")))
        return self.decode(reply.body)._replace(warnings=reply.warnings)

    async def delete(self, meta: ObjectMeta, *, dry: bool) -> None:
        """Delete this object, but not another that has since been created under its name."""
        options = {"preconditions": {"uid": meta.uid}, **({"dryRun": ["All"]} if dry else {})}
        self._checked(
            await self._client.delete(self._path(meta.name), msgspec.json.encode(options)), "delete", meta.name
        )

    async def change(self, name: str, patch: Callable[[Object], Patch], *, dry: bool) -> Stored[Object]:
        """Apply the merge patch that `patch` returns for the current object. On a conflict, reread and retry."""
        for _ in range(_TRIES):
            stored = await self.get(name)
            wanted = patch(stored.object)
            meta = stored.object.metadata
            if not wanted:
                return stored
            # With these two fields, the API server responds with 409 if the object has changed since it was read.
            guard = {"resourceVersion": meta.resource_version, "uid": meta.uid}
            body = msgspec.json.encode(wanted | {"metadata": wanted.get("metadata", {}) | guard})
            reply = await self._client.patch(self._path(name) + _options(dry), body, MERGE_PATCH)
            if reply.status != 409:
                return self.decode(self._checked(reply, "patch", name).body)
        raise UnavailableError(f"{self._title(name)} keeps being changed by other clients. Try again in a moment.")

    async def follow(self, name: str, on_error: Callable[[str], None]) -> AsyncGenerator[Stored[Object]]:
        """Yield the object's current state and then each update. Raise RejectedError when it is deleted.

        If the API server becomes unavailable after the first read, pass the error to `on_error` and retry with backoff.
        """
        # This stays None until the first read has succeeded. An error before that is raised instead of retried.
        delays = None
        while True:
            try:
                stored = await self.get(name)
                delays = doubling(_INITIAL_BACKOFF, _MAX_BACKOFF)
                yield stored
                async for changed in self._changes(stored.object.metadata):
                    yield changed
            except UnavailableError as error:
                if delays is None:
                    raise
                delay = next(delays)
                on_error(f"{error}; trying again in {delay:g} s")
                await asyncio.sleep(delay)

    async def _changes(self, meta: ObjectMeta) -> AsyncIterator[Stored[Object]]:
        """Yield the object's updates until the watch ends, which the server does after a minute."""
        async with self._client.watch(self._kind.path, meta.resource_version, _WATCH, name=meta.name) as stream:
            if stream.rejection:
                if stream.rejection.status != 410:  # With 410, the version is too old, and the caller reads again.
                    self._checked(stream.rejection, "watch", meta.name)
                return
            async for lines in stream.lines():
                for event in (decoded(line, WatchLine, self._kind) for line in lines):
                    if event.type == "DELETED":
                        raise RejectedError(f"{self._title(meta.name)} was deleted.")
                    if event.type not in ("ADDED", "MODIFIED"):
                        return
                    yield self.decode(event.object)

    def decode(self, body: bytes | msgspec.Raw) -> Stored[Object]:
        """Decode one object of this kind."""
        return Stored(_read(body, self._read, self._kind), body)

    def _checked(self, reply: Reply, verb: str, name: str) -> Reply:
        if not succeeded(reply):
            raise self._kind.error_for(reply, verb, name, self._client.where)
        return reply

    def _path(self, name: str) -> str:
        return path_of(self._kind, name)

    def _title(self, name: str) -> str:
        return f"{self._kind.noun.capitalize()} {name}"


async def list_items[T](
    client: Client, kind: Kind, item: type[T], *, page_size: int = _PAGE, selector: str = ""
) -> list[T]:
    """List the objects page by page, each decoded as `item`. The API server evaluates the label selector."""
    items, _ = await list_with_version(client, kind, item, page_size=page_size, selector=selector)
    return items


async def list_with_version[T](
    client: Client, kind: Kind, item: type[T], *, page_size: int = _PAGE, selector: str = ""
) -> tuple[list[T], str]:
    """List the objects as `list_items` does. Also return the resource version from which a watch continues."""
    items: list[T] = []
    version = ""
    async for page in _pages(client, kind, item, page_size, selector):
        items += page.items or ()
        version = page.metadata.resource_version
    return items, version


async def _pages[T](client: Client, kind: Kind, item: type[T], size: int, selector: str) -> AsyncIterator[_Page[T]]:
    token = ""
    while True:
        reply = await client.list(kind.path, size, token, selector)
        if not succeeded(reply):
            raise kind.error_for(reply, "list", kind.plural, client.where)
        page = decoded(reply.body, _Page[item], kind)  # type: ignore[valid-type]
        yield page
        token = page.metadata.continue_
        if not token:
            return


def path_of(kind: Kind, name: str) -> str:
    """Return the path of the named object. Raise RejectedError if no object can have that name."""
    if not is_text(name, limits.SUBDOMAIN, limits.MAX_NAME_LENGTH):
        raise RejectedError(f'"{printable(name)}" is not a valid {kind.noun} name.')
    return f"{kind.path}/{name}"


def decoded[T](body: bytes | msgspec.Raw, type_: type[T], kind: Kind) -> T:
    """Decode a response about this kind. Raise RejectedError if that fails."""
    return _read(body, msgspec.json.Decoder(type_).decode, kind)


def _read[T](body: bytes | msgspec.Raw, read: Callable[[bytes | msgspec.Raw], T], kind: Kind) -> T:
    try:
        return read(body)
    except (msgspec.MsgspecError, RecursionError) as error:
        advice = f" To check the installed CRD, run: {kind.crd_command} | kubectl diff -f -" if kind.crd_command else ""
        raise RejectedError(
            f"This version of Beehive cannot decode the API server's response ({error}).{advice}"
        ) from None


def _options(dry: bool) -> str:
    return f"?fieldValidation=Strict{'&dryRun=All' if dry else ''}"

"""Keep the cache of one kind in sync by running the state machine in `watch.py`, and report the changes."""

import asyncio
import logging
from collections.abc import Callable, Iterable
from typing import Generic, TypeVar

import anyio
import msgspec

from beehive.environment import Environment
from beehive.errors import UnavailableError
from modules.informer import watch
from modules.informer.cache import Cache, Change, Kept
from modules.informer.client import Client
from modules.informer.config import Config
from modules.informer.kinds import Kind, ListBody, WatchLine, header, line_of, page_of
from modules.informer.responses import Reply, sentence, status_of, succeeded

T = TypeVar("T", bound=Kept)

_log = logging.getLogger("beehive.informer")
_BREATH = 200_000
"""Bytes of a list to decode before yielding to the event loop. 1,000 bytes take about 10 µs; a job can be 1 MiB."""


class Reflector(Generic[T]):
    """The list-and-watch loop of one kind.

    `tell` receives each batch of changes after `cache` has been updated. `synced` is set after the first complete list.
    `trouble` says why no updates arrive, and is otherwise empty. `on_set_back` is called before `tell` when a list
    shows that etcd was restored.
    """

    def __init__(
        self,
        kind: Kind[T],
        client: Client,
        config: Config,
        world: Environment,
        tell: Callable[[list[Change[T]]], None],
        on_set_back: Callable[[], object] = lambda: None,
    ) -> None:
        self.kind = kind
        self.cache: Cache[T] = Cache(kind.alike)
        self.synced = asyncio.Event()
        self.trouble = ""
        self._client = client
        self._config = config
        self._world = world
        self._tell = tell
        self._on_set_back = on_set_back
        self._delays = watch.Delays(quiet=min(5.0, config.watch_timeout / 2))
        self._state: watch.State = watch.Empty()
        self._doing = anyio.CancelScope()
        self._collected: list[T] = []
        self._swaps = 0
        self._began = 0
        self._unreadable: dict[str, str] = {}

    async def run(self, on_trouble: Callable[[], None]) -> None:
        """List and watch until cancelled. Call `on_trouble` when `trouble` or `synced` changes."""
        given: watch.Input | None = watch.Begin()
        while given:
            self._doing = anyio.CancelScope()
            with self._doing:
                given = await self._next(given, on_trouble)
            if self._doing.cancel_called:
                given = watch.SetBack()

    def start_over(self) -> None:
        """End the watch and list again, because etcd was restored."""
        if not watch.will_list(self._state):
            self._doing.cancel()

    async def _next(self, given: watch.Input, on_trouble: Callable[[], None]) -> watch.Input | None:
        effects = self._step(given)
        self._look(given, on_trouble)
        for effect in effects:
            match effect:
                case watch.List():
                    return await self._list(effect)
                case watch.Swap():
                    self._swap(self._collected, effect.version, self._began)
                    self._collected = []
                    on_trouble()
                case watch.Watch():
                    return await self._watch(effect.version, on_trouble)
                case watch.Sleep():
                    await asyncio.sleep(max(0.0, effect.until - asyncio.get_running_loop().time()))
                    return watch.Due()
        return None

    def _step(self, given: watch.Input) -> tuple[watch.Effect, ...]:
        self._state, effects = watch.step(self._state, given, asyncio.get_running_loop().time(), self._delays)
        return effects

    def _look(self, given: watch.Input, on_trouble: Callable[[], None]) -> None:
        """Update `trouble`. Once synced, a single failure is not reported. The next success clears the error."""
        before = self.trouble
        state = self._state
        if isinstance(given, watch.Page | watch.Opened):
            self.trouble = ""
        elif isinstance(state, watch.Waiting) and (state.failures > 1 or not self.synced.is_set()):
            self.trouble = state.reason
        if self.trouble != before:
            _log.warning("no news of %s: %s", self.kind.title, self.trouble) if self.trouble else _log.info(
                "news of %s come again", self.kind.title
            )
            on_trouble()

    # ---- lists -------------------------------------------------------------------------------------------------

    async def fresh(self) -> None:
        """List all objects again now. Raise UnavailableError if the API server is unreachable or rejects the
        request.
        """
        began, token, version, collected = self._swaps, "", "", list[T]()
        while True:
            reply = await self._page(token, self.kind.page)
            if not succeeded(reply):
                raise UnavailableError(self._refused(reply, "list"))
            body = page_of(reply.body)
            version, token = version or body.metadata.resource_version, body.metadata.token
            collected += await self._readable(body.items or (), version)
            if not token:
                break
        self._swap(collected, version, began)

    async def _list(self, effect: watch.List) -> watch.Input:
        if not effect.token:
            self._collected, self._began = [], self._swaps
        try:
            reply = await self._page(effect.token, self.kind.page if effect.paged else 0)
            if succeeded(reply):
                return await self._collect(page_of(reply.body))
        except (UnavailableError, msgspec.MsgspecError) as error:
            return self._failed(error)
        return self._not_done(reply, "list")

    async def _page(self, token: str, limit: int) -> Reply:
        """Request one page. If a first page is older than the cache, raise the cache's floor to flag the restore."""
        known, began = self.cache.newest, self._swaps
        reply = await self._client.list(self.kind.path, limit, token, timeout=self._config.list_timeout)
        if known and not token and began == self._swaps:
            version = header(reply.body).resource_version
            if version.isdecimal() and int(version) < known:
                self.cache.floor = max(self.cache.floor, known)
        return reply

    async def _collect(self, body: ListBody) -> watch.Input:
        version = body.metadata.resource_version
        if not version.isdecimal():
            return watch.Failed(f"a list of {self.kind.title} has the version {version!r}, which is not a number")
        self._collected += await self._readable(body.items or (), version)
        return watch.Page(version, body.metadata.token)

    def _swap(self, collected: list[T], version: str, began: int) -> None:
        if int(version) < self.cache.floor and began != self._swaps:
            return  # a list that started later has already been applied
        if self.cache.is_set_back(collected, version):
            _log.warning("%s are older than they were, as after a restore of etcd; what stands rules", self.kind.title)
            self._on_set_back()
        self._swaps += 1
        self._tell(self.cache.replace(collected, version))
        self.synced.set()

    async def _readable(self, items: Iterable[msgspec.Raw], version: str) -> list[T]:
        """Decode the items of a list. For an item that cannot be decoded, keep the cached object, if any."""
        found, size = list[T](), 0
        for raw in items:
            one = self._known(raw, version) or self._read(raw) or self.cache.get(header(raw).name)
            if one is not None:
                found.append(one)
            size += len(memoryview(raw))
            if size >= _BREATH:
                size = 0
                await asyncio.sleep(0)
        return found

    def _known(self, raw: msgspec.Raw, version: str) -> T | None:
        """Return the cached object if it has the item's UID and version, to avoid decoding it again.

        Return None after an etcd restore, because the same version may then have different content.
        """
        head = header(raw)
        known = self.cache.get(head.name)
        if known is None or int(version) < self.cache.floor:
            return None
        same = (known.metadata.uid, known.metadata.resource_version) == (head.uid, head.resource_version)
        return known if same else None

    def _read(self, raw: msgspec.Raw) -> T | None:
        """Decode an object, or return None if it is invalid. The same error is logged only once per object."""
        try:
            return self.kind.read(raw)
        except (msgspec.MsgspecError, ValueError) as error:
            name = header(raw).name
            if self._unreadable.get(name) != str(error) and len(self._unreadable) < 1000:
                self._unreadable[name] = str(error)
                _log.warning("%s %s cannot be read and is set aside: %s", self.kind.title, name or "?", error)
            return None

    # ---- watches ----------------------------------------------------------------------------------------------------

    async def _watch(self, version: str, on_trouble: Callable[[], None]) -> watch.Input:
        seconds = self._config.watch_timeout * (0.8 + 0.2 * self._world.random())
        try:
            async with self._client.watch(self.kind.path, version, seconds) as stream:
                if stream.refused:
                    return self._not_done(stream.refused, "watch")
                self._step(watch.Opened())
                self._look(watch.Opened(), on_trouble)
                async for lines in stream.lines():
                    stopped = self._take(lines)
                    if stopped:
                        return stopped
        except (UnavailableError, msgspec.MsgspecError) as error:
            return self._failed(error)
        return watch.Ended(self._world.random())

    def _take(self, lines: list[bytes]) -> watch.Expired | watch.Failed | None:
        version, changes = "", list[Change[T]]()
        try:
            for line in lines:
                event = line_of(line)
                if event.type == "ERROR":
                    status = status_of(bytes(event.object))
                    return self._not_done(Reply(status.code or 500, bytes(event.object)), "watch")
                version = self._event(event, changes) or version
        finally:
            if version:
                self._step(watch.Progress(version))
                self.cache.passed(version)
            if changes:
                self._tell(changes)
        return None

    def _event(self, event: WatchLine, changes: list[Change[T]]) -> str:
        """Apply one watch event, add its changes to `changes` and return its resource version."""
        one = self._read(event.object) if event.type in {"ADDED", "MODIFIED"} else None
        if one is not None:
            changes += self.cache.put(one)
            return one.metadata.resource_version
        head = header(event.object)
        if event.type == "DELETED" and head.resource_version.isdecimal():
            changes += self.cache.remove(head.name, head.resource_version)
        return head.resource_version

    # ---- errors -----------------------------------------------------------------------------------------------------

    def _failed(self, error: Exception) -> watch.Failed:
        text = (
            str(error) if isinstance(error, UnavailableError) else f"{self._client.where} sent something else than JSON"
        )
        after = getattr(error, "retry_after", None) or 0.0
        return watch.Failed(text, after, self._world.random(), unanswered=isinstance(error, UnavailableError))

    def _not_done(self, reply: Reply, verb: str) -> watch.Expired | watch.Failed:
        if reply.status == 410:
            return watch.Expired(self._world.random())
        return watch.Failed(self._refused(reply, verb), reply.retry_after or 0.0, self._world.random())

    def _refused(self, reply: Reply, verb: str) -> str:
        where = self._client.where
        if reply.status == 404 and self.kind.absent:
            return f"{self.kind.title} in {where}: {self.kind.absent}"
        if reply.status == 403:
            return f"the right to {verb} {self.kind.title} in {where}: {sentence(reply)}; apply configs/rbac.yaml"
        return f"{where}, asked to {verb} {self.kind.title}: {sentence(reply)}"

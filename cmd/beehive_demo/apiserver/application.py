"""The HTTP layer of the embedded API server: routing, request bodies and responses."""

import asyncio
import hmac
from collections.abc import Awaitable, Callable, Mapping, Sequence
from datetime import datetime
from typing import Any, Final

import msgspec
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response, StreamingResponse
from starlette.routing import Route

from beehive_demo.apiserver import builtin, call, cells, discovery, openapi, render, selectors, status
from beehive_demo.apiserver.admission import Options
from beehive_demo.apiserver.call import Query
from beehive_demo.apiserver.history import Stored
from beehive_demo.apiserver.kinds import Kind
from beehive_demo.apiserver.listing import Listing, Page, parse_version
from beehive_demo.apiserver.patching import APPLY_PATCH, patch_types
from beehive_demo.apiserver.resources import Resources
from beehive_demo.apiserver.selectors import Selection
from beehive_demo.apiserver.status import StatusError
from beehive_demo.apiserver.store import Store, Target
from beehive_demo.apiserver.validation_rules import Rules
from beehive_demo.apiserver.watching import Watch, Watcher

BODY_LIMIT: Final = 3 * 1024 * 1024
"""The size limit of a request body in bytes, as in kube-apiserver."""
_MAX_WATCH_SECONDS: Final = 3600
_OPEN_PATHS: Final = frozenset({"/healthz", "/livez", "/readyz", "/version"})
_AGGREGATED: Final = "as=APIGroupDiscoveryList"


class Application:
    """The API server's state and request handlers, without the sockets."""

    def __init__(
        self,
        kinds: list[Kind],
        history: int,
        bookmark_every: float,
        token: str,
        now: Callable[[], datetime],
        older_versions: Sequence[Kind] = (),
    ) -> None:
        for kind in kinds:
            cells.check(kind.columns)
        self.store = Store(kinds, history)
        self.listing = Listing(self.store)
        self.closing = asyncio.Event()
        self._kinds = [*kinds, *older_versions]
        self._older_versions = older_versions
        self._now = now
        self._token = token
        self._bookmark_every = bookmark_every
        self._resources = Resources(self.store, Rules(*(kind.whole for kind in kinds)), now)

    def close(self) -> None:
        """End all watches."""
        self.closing.set()
        for table in self.store.tables.values():
            table.history.wake()

    def forget(self) -> None:
        """Compact all history, so that older watches and continue tokens get 410."""
        self.store.compact()
        self.listing.forget()

    def make_namespace(self, name: str) -> None:
        """Create a namespace at startup."""
        spaces = self.store.tables[builtin.NAMESPACES.prefix, builtin.NAMESPACES.plural]
        self._resources.create(Target(spaces), {"metadata": {"name": name}}, Options())

    def asgi(self) -> Starlette:
        """Build the ASGI application."""
        fixed: Mapping[str, Callable[[Request], Response]] = {
            "/healthz": lambda _: PlainTextResponse("ok"),
            "/livez": lambda _: PlainTextResponse("ok"),
            "/readyz": lambda _: PlainTextResponse("ok"),
            "/version": lambda _: _json(discovery.VERSION),
            "/api": self._api,
            "/apis": self._apis,
            # kubectl falls back to this. An empty document is valid protobuf, and leaves validation to the server.
            "/openapi/v2": lambda _: Response(b"", media_type="application/octet-stream"),
            "/openapi/v3": lambda _: _json(openapi.index(self._kinds)),
            "/openapi/v3/{prefix:path}": self._openapi,
        }
        routes = [Route(path, self._guarded(handler), methods=["GET"]) for path, handler in fixed.items()]
        every = ["GET", "POST", "PUT", "PATCH", "DELETE"]
        routes += [
            Route(path, self._guarded(self._resource), methods=every)
            for path in ("/api/{rest:path}", "/apis/{rest:path}")
        ]
        routes.append(Route("/{rest:path}", self._guarded(_nothing), methods=every))
        return Starlette(routes=routes, exception_handlers={StatusError: _error_response, Exception: _failed})

    def _guarded(self, handler: Callable[[Request], Any]) -> Callable[[Request], Awaitable[Response]]:
        """Wrap a handler with the check of the bearer token."""

        async def guarded(request: Request) -> Response:
            given = request.headers.get("authorization", "").encode()
            known = not self._token or hmac.compare_digest(given, f"Bearer {self._token}".encode())
            if not known and request.url.path not in _OPEN_PATHS:
                raise status.unauthorized()
            try:
                result = handler(request)
                return await result if isinstance(result, Awaitable) else result  # type: ignore[no-any-return]
            except RecursionError as error:
                raise status.bad_request("the object provided is nested too deep") from error

        return guarded

    def _api(self, request: Request) -> Response:
        if _AGGREGATED in request.headers.get("accept", ""):
            return _aggregated(discovery.aggregated(self._kinds, core=True))
        return _json(discovery.core_versions(request.url.netloc))

    def _apis(self, request: Request) -> Response:
        if _AGGREGATED in request.headers.get("accept", ""):
            return _aggregated(discovery.aggregated(self._kinds, core=False))
        return _json(discovery.groups(self._kinds))

    def _openapi(self, request: Request) -> Response:
        document = openapi.document(request.path_params["prefix"], self._kinds)
        if document is None:
            raise status.no_such_path()
        return _json(document)

    async def _resource(self, request: Request) -> Response:
        path = request.url.path.strip("/")
        about = discovery.resources(path, self._kinds) or discovery.group(path.removeprefix("apis/"), self._kinds)
        if about is not None and request.method == "GET":
            return _json(about)
        target = self._target(path)
        query = Query(request.query_params)
        form = render.form(request.headers.get("accept", ""), query.text("includeObject"))
        match request.method, bool(target.name):
            case "GET", True:
                stored = self._resources.get(target)
                return self._one(target, stored, form)
            case "GET", False:
                return self._watch(target, query, form) if query.flag("watch") else self._list(target, query, form)
            case "POST", False:
                return await self._create(request, target, query, form)
            case "PUT", True:
                return await self._replace(request, target, query, form)
            case "PATCH", True:
                return await self._patch(request, target, query, form)
            case "DELETE", True if not target.sub:
                return await self._delete(request, target, query, form)
            case "DELETE", False:
                return self._delete_all(target, query, form)
        raise status.method_not_allowed()

    def _target(self, path: str) -> Target:
        """Resolve a path. One of an older API version leads to the table of the stored version."""
        for older in self._older_versions:
            if f"{path}/".startswith(f"{older.prefix}/{older.plural}/"):
                table = next(table for table in self.store.tables.values() if table.kind.resource == older.resource)
                return call.target(path, {(older.prefix, older.plural): table})._replace(older_version=older)
        return call.target(path, self.store.tables)

    def _selection(self, target: Target, query: Query) -> Selection:
        known = target.table.kind.field_selectors
        return selectors.parse(query.text("labelSelector"), query.text("fieldSelector"), known)

    def _list(self, target: Target, query: Query, form: render.Form) -> Response:
        selection = self._selection(target, query)
        limit = query.number("limit")
        version = query.text("resourceVersion")
        match = query.text("resourceVersionMatch")
        if token := query.text("continue"):
            page = self.listing.next(target.table, token, limit)
        else:
            page = self.listing.first(target.table, target.namespace, selection, version, match, limit)
        return _bytes(render.many(target.served, page.items, form, self._now(), page.metadata))

    def _watch(self, target: Target, query: Query, form: render.Form) -> Response:
        version = parse_version(query.text("resourceVersion"))
        initial = query.flag("sendInitialEvents")
        # An explicit `sendInitialEvents=false` without a version asks for the changes from now on.
        declines_initial = not initial and bool(query.text("sendInitialEvents"))
        if declines_initial and not version:
            version = self.store.version
        # Without a version to start from, a watch first sends every existing object.
        since = None if initial or not version else version
        watch = Watch(
            table=target.table,
            kind=target.served,
            namespace=target.namespace,
            selection=self._selection(target, query),
            form=form,
            since=since,
            bookmarks=query.flag("allowWatchBookmarks"),
            initial_bookmark=initial,
            seconds=query.number("timeoutSeconds") or _MAX_WATCH_SECONDS,
        )
        watcher = Watcher(watch, self.store, self._now, self._bookmark_every, self.closing)
        return StreamingResponse(watcher.lines(), media_type="application/json")

    async def _create(self, request: Request, target: Target, query: Query, form: render.Form) -> Response:
        if target.table.kind.namespaced and not target.namespace:
            raise status.bad_request("an empty namespace may not be set during creation")
        options = query.options()
        body = call.decoded(await _body(request), _media(request), call.JSON_TYPES)
        stored = self._resources.create(target, body, options)
        return self._one(target, stored, form, 201, options)

    async def _replace(self, request: Request, target: Target, query: Query, form: render.Form) -> Response:
        options = query.options()
        body = call.decoded(await _body(request), _media(request), call.JSON_TYPES)
        stored, made = self._resources.replace(target, body, options)
        return self._one(target, stored, form, 201 if made else 200, options)

    async def _patch(self, request: Request, target: Target, query: Query, form: render.Form) -> Response:
        options = query.options()
        media = _media(request)
        accepted = patch_types(target.table.kind)
        if media not in accepted:
            raise status.unsupported_media_type(accepted)
        if media == APPLY_PATCH and not query.text("fieldManager"):
            rendered = (
                'PatchOptions.meta.k8s.io "" is invalid: fieldManager: Required value: is required for apply patch'
            )
            raise StatusError(422, "Invalid", rendered, {})
        patch = call.decoded(await _body(request), media, accepted)
        stored, made = self._resources.patch(target, media, patch, options)
        return self._one(target, stored, form, 201 if made else 200, options)

    async def _delete(self, request: Request, target: Target, query: Query, form: render.Form) -> Response:
        body = await _body(request)
        wanted = call.decoded(body, _media(request), call.JSON_TYPES) if body.strip() else {}
        options = query.options()
        options.dry_run = options.dry_run or wanted.get("dryRun") == ["All"]
        stored, gone = self._resources.delete(target, wanted, options)
        kind = target.table.kind
        if not gone or kind.returns_deleted:
            return self._one(target, stored, form)
        details = {**status.named(kind, target.name), "uid": stored.value["metadata"]["uid"]}
        return _json({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success", "details": details})

    def _delete_all(self, target: Target, query: Query, form: render.Form) -> Response:
        items = self._resources.delete_all(target, self._selection(target, query), query.options())
        page = Page(items, {"resourceVersion": str(self.store.version)})
        return _bytes(render.many(target.served, page.items, form, self._now(), page.metadata))

    def _one(
        self, target: Target, stored: Stored, form: render.Form, code: int = 200, options: Options | None = None
    ) -> Response:
        """Return the response with one object, and a Warning header for each warning in `options`."""
        response = _bytes(render.one(target.served, stored, form, self._now()), code)
        if options is None:
            return response
        for warning in options.warnings:
            quoted = warning.replace("\\", "\\\\").replace('"', '\\"')
            response.headers.append("Warning", f'299 - "{quoted}"')
        return response


async def _body(request: Request) -> bytes:
    """Read the request body. Raise 413 if it is too large."""
    parts = []
    length = 0
    async for part in request.stream():
        parts.append(part)
        length += len(part)
        if length > BODY_LIMIT:
            raise status.too_large(BODY_LIMIT)
    return b"".join(parts)


def _media(request: Request) -> str:
    return render.media_type(request.headers.get("content-type", ""))


def _bytes(body: bytes, code: int = 200) -> Response:
    return Response(body, code, media_type="application/json")


def _json(value: Any, code: int = 200) -> Response:
    return _bytes(msgspec.json.encode(value), code)


def _aggregated(value: Any) -> Response:
    media = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"
    return Response(msgspec.json.encode(value), media_type=media)


def _nothing(_: Request) -> Response:
    raise status.no_such_path()


async def _error_response(_: Request, error: Exception) -> Response:
    """Respond with the error's Status. This is a coroutine, because Starlette would run a function in a thread."""
    assert isinstance(error, StatusError)
    return Response(msgspec.json.encode(error.body()), error.code, dict(error.headers), "application/json")


def _failed(_: Request, error: Exception) -> Response:
    """Respond with 500 to an unexpected exception. Starlette then re-raises it, and uvicorn logs it."""
    rendered = f"Internal error occurred: {type(error).__name__}"
    return Response(
        msgspec.json.encode(StatusError(500, "InternalError", rendered, {}).body()), 500, None, "application/json"
    )

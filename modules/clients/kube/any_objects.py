"""Lists the objects of any kind that an entry of `waitFor` selects."""

from collections.abc import Collection
from urllib.parse import quote, urlencode

import msgspec
from msgspec import Raw, Struct

from beehive.api.objects.nodeupgradejob import LabelSelector, ObjectSelection
from beehive.errors import RejectedError, UnavailableError
from beehive.messages.kubernetes import Rejected, Unreachable
from beehive.messages.workloads import Objects
from modules.clients.kube.client import Client
from modules.clients.kube.responses import error_message, succeeded

MAX_OBJECTS = 2000
_PAGE_SIZE = 500


class _Resource(Struct, frozen=True):
    name: str
    kind: str
    namespaced: bool


class _Discovery(Struct, frozen=True):
    resources: tuple[_Resource, ...]


class _ListMetadata(Struct, frozen=True):
    next_page: str = msgspec.field(name="continue", default="")


class _Page(Struct, frozen=True):
    items: tuple[Raw, ...] | None
    metadata: _ListMetadata = _ListMetadata()


async def list_objects(
    client: Client, selection: ObjectSelection, allowed: Collection[str] | None, *, as_user: bool = False
) -> Objects | Rejected | Unreachable:
    """Return the selected objects. `allowed` has the resources that may be read, such as `pods`, or is None for any."""
    try:
        return await _list(client, selection, allowed, as_user)
    except RejectedError as error:
        return Rejected(error.reason, may_pass=True)
    except UnavailableError as error:
        return Unreachable(error.reason)
    except msgspec.MsgspecError:
        return Unreachable(f"the API server's answer about {selection.kind} cannot be decoded")


async def _list(client: Client, selection: ObjectSelection, allowed: Collection[str] | None, as_user: bool) -> Objects:
    group = selection.api_version.rpartition("/")[0]
    base = f"/{'apis' if group else 'api'}/{quote(selection.api_version)}"
    resource = await _find_resource(client, base, selection)
    full_name = f"{resource.name}.{group}" if group else resource.name
    if full_name == "secrets":
        raise RejectedError("Secrets are never read")
    not_allowed = f"Beehive may not list {full_name}; add it to the chart value waitForResources"
    if allowed is not None and full_name not in allowed:
        raise RejectedError(not_allowed)
    namespace = (
        f"/namespaces/{quote(selection.namespace, safe='')}" if selection.namespace and resource.namespaced else ""
    )
    items: list[Raw] = []
    query = {"limit": str(_PAGE_SIZE), **_selectors(selection)}
    while True:
        reply = await client.get(f"{base}{namespace}/{resource.name}?{urlencode(query)}")
        if reply.status == 403:
            raise RejectedError(f"you may not list {full_name}" if as_user else not_allowed)
        if not succeeded(reply):
            raise UnavailableError(error_message(reply))
        page = msgspec.json.decode(reply.body, type=_Page)
        items += (_with_kind(item, selection) for item in page.items or ())
        if len(items) > MAX_OBJECTS:
            raise RejectedError(f"it selects more than {MAX_OBJECTS:,} objects; add a namespace or a labelSelector")
        if not page.metadata.next_page:
            return Objects(tuple(items))
        query["continue"] = page.metadata.next_page


def _with_kind(item: Raw, selection: ObjectSelection) -> Raw:
    """Put `apiVersion` and `kind` before an item's own fields, because the list of a built-in kind leaves them out."""
    head = msgspec.json.encode({"apiVersion": selection.api_version, "kind": selection.kind})
    return Raw(head[:-1] + b"," + bytes(item)[1:])


async def _find_resource(client: Client, base: str, selection: ObjectSelection) -> _Resource:
    """Look up the resource that serves the selected kind, in the discovery document at `base`."""
    reply = await client.get(base)
    if not succeeded(reply) and reply.status != 404:
        raise UnavailableError(error_message(reply))
    resources = msgspec.json.decode(reply.body, type=_Discovery).resources if succeeded(reply) else ()
    for resource in resources:
        # A name with a slash is a subresource, such as `pods/status`, which can have the same kind.
        if resource.kind == selection.kind and "/" not in resource.name:
            return resource
    raise RejectedError(f"the cluster has no kind {selection.kind} in {selection.api_version}")


def _selectors(selection: ObjectSelection) -> dict[str, str]:
    selectors = {
        "fieldSelector": selection.name and f"metadata.name={selection.name}",
        "labelSelector": _as_text(selection.label_selector or LabelSelector()),
    }
    return {key: value for key, value in selectors.items() if value}


def _as_text(selector: LabelSelector) -> str:
    """Return a label selector in the syntax of the query parameter `labelSelector`."""
    terms = [f"{key}={value}" for key, value in (selector.match_labels or {}).items()]
    for term in selector.match_expressions or ():
        if term.operator in ("In", "NotIn"):
            terms.append(f"{term.key} {term.operator.lower()} ({','.join(term.values or ())})")
        else:
            terms.append(term.key if term.operator == "Exists" else f"!{term.key}")
    return ",".join(terms)

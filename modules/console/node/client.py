"""Read the Nodes and jobs that `beehive node` and `beehive ca retire` show."""

from typing import TypeVar
from urllib.parse import quote

import msgspec
from msgspec import Struct

from beehive.api import limits
from beehive.api.node import Node
from beehive.api.nodeupgradejob import PLURAL, NodeUpgradeJob
from beehive.api.validate import is_text, printable
from beehive.errors import RejectedError
from modules.console.job.client import JOBS, NODES
from modules.console.job.errors import error_for
from modules.informer.client import Client
from modules.informer.responses import is_missing, succeeded

_PAGE = 2000
T = TypeVar("T")


class _Continuation(Struct, frozen=True):
    token: str = msgspec.field(name="continue", default="")


class _NodePage(Struct, frozen=True):
    metadata: _Continuation = _Continuation()
    items: tuple[Node, ...] | None = None


class _JobList(Struct, frozen=True):
    items: tuple[NodeUpgradeJob, ...] | None = None


async def list_nodes(client: Client, selector: str = "") -> list[Node]:
    """List the Nodes that match the label selector, in order of name. The API server evaluates the selector."""
    nodes: list[Node] = []
    token = ""
    while True:
        reply = await client.list(NODES, _PAGE, token, selector)
        if not succeeded(reply):
            raise error_for(reply, "list", "nodes", client.where)
        page = _decoded(reply.body, _NodePage)
        nodes += page.items or ()
        if not (token := page.metadata.token):
            return nodes


async def get_node(client: Client, name: str) -> Node:
    """Read one Node. Raise RejectedError if it does not exist."""
    if not is_text(name, limits.SUBDOMAIN, limits.MAX_NAME_LENGTH):
        raise RejectedError(f'"{printable(name)}" is not a valid node name.')
    reply = await client.get(f"{NODES}/{quote(name, safe='')}")
    if is_missing(reply):
        raise RejectedError(f"There is no Node {name}. To list the nodes, run: beehive node list")
    if not succeeded(reply):
        raise error_for(reply, "get", name, client.where)
    return _decoded(reply.body, Node)


async def list_jobs(client: Client) -> tuple[NodeUpgradeJob, ...]:
    """List all jobs."""
    reply = await client.list(JOBS)
    if not succeeded(reply):
        raise error_for(reply, "list", PLURAL, client.where)
    return _decoded(reply.body, _JobList).items or ()


def _decoded(body: bytes, kind: type[T]) -> T:
    try:
        return msgspec.json.decode(body, type=kind)
    except (msgspec.MsgspecError, RecursionError) as error:
        raise RejectedError(f"This version of Beehive cannot decode the API server's response ({error}).") from None

"""Check the entries of `waitFor` once. The controller and `beehive job plan` each bring their own sources."""

from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple

import msgspec
from msgspec import Raw, Struct

from beehive.api.objects.meta import ObjectMeta
from beehive.api.objects.nodeupgradejob import ObjectSelection, WaitCondition
from beehive.errors import UnavailableError
from beehive.messages.kubernetes import Rejected, Unreachable
from beehive.messages.workloads import Objects, QueryResult
from modules.clients.expressions.evaluation import NodeVariable, Objection, evaluate
from modules.clients.expressions.syntax import uses_node
from modules.taskmanager.codes import one_line


class Sources(NamedTuple):
    """The functions that list objects and run a query."""

    list_objects: Callable[[ObjectSelection], Awaitable[Objects | Rejected | Unreachable]]
    run_query: Callable[[str], Awaitable[QueryResult | Unreachable]]
    shows_errors: bool = False
    """Whether a message may say why an expression has no result. That can reveal values, so a status must not."""


class _Named(Struct, frozen=True):
    metadata: ObjectMeta


def refers_to_node(condition: WaitCondition) -> bool:
    """Return whether an entry can pass for one node and not for another."""
    return uses_node(condition.expr)


async def check(condition: WaitCondition, nodes: Sequence[NodeVariable], sources: Sources) -> list[str | None]:
    """Return why the entry does not pass, or None: for each node if it `refers_to_node`, and otherwise once.

    A slow expression is evaluated only for the first nodes.
    """
    subjects: Sequence[NodeVariable | None] = nodes if refers_to_node(condition) else [None]
    try:
        if condition.objects:
            obstacles = await _check_objects(condition, condition.objects, subjects, sources)
        else:
            obstacles = [await _check_query(condition.query, sources)]
    except UnavailableError as error:
        obstacles = [f"unknown, because {error.reason}"] * len(subjects)
    return [obstacle and one_line(f'the gate "{condition.name}" is closed: {obstacle}') for obstacle in obstacles]


async def _check_query(query: str, sources: Sources) -> str | None:
    result = await sources.run_query(query)
    if not isinstance(result, QueryResult):
        raise UnavailableError(result.reason)
    return result.series and f"the query returns {result.series}"


async def _check_objects(
    condition: WaitCondition, selection: ObjectSelection, nodes: Sequence[NodeVariable | None], sources: Sources
) -> list[str | None]:
    listed = await sources.list_objects(selection)
    if not isinstance(listed, Objects):
        raise UnavailableError(listed.reason)
    if not listed.items:
        obstacle = None if condition.allow_empty else f"it selects no {selection.kind}, and allowEmpty is false"
        return [obstacle] * len(nodes)
    objections = await evaluate(condition.expr, listed.items, nodes)
    return [_describe(objection, selection, listed.items, sources) if objection else None for objection in objections]


def _describe(objection: Objection, selection: ObjectSelection, items: Sequence[Raw], sources: Sources) -> str:
    metadata = msgspec.json.decode(items[objection.index], type=_Named).metadata
    name = (
        f"{selection.kind} {metadata.namespace}/{metadata.name}"
        if metadata.namespace
        else f"{selection.kind} {metadata.name}"
    )
    if objection.error is None:
        return f"{name} does not meet its condition"
    cause = objection.error if sources.shows_errors else "beehive job plan says why"
    return f"the expression has no result for {name}; {cause}"

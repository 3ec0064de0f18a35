"""Evaluates a CEL expression for Kubernetes objects.

The library has no time limit and holds the interpreter's lock, so a slow expression could cost the leader its Lease.
It therefore runs in a child process, which is this module, and which is killed at a limit.
"""

import resource
import subprocess
import sys
import time
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime
from typing import Any

import anyio
import msgspec
from msgspec import Raw, Struct

from beehive.errors import UnavailableError
from beehive.interpreter import module_command
from modules.clients.expressions.program import NO_RESULT, Program
from modules.clients.expressions.syntax import NODE, NOW, OBJECT, compiled
from modules.clients.expressions.tokens import paths_of, split

TIME_LIMIT = 10.0
_CPU_SECONDS = 0.7
"""The time after which no further node is begun."""
_MEMORY_LIMIT = 512 * 1024 * 1024
_MODULE = "modules.clients.expressions.evaluation"


class NodeVariable(Struct, frozen=True):
    """What an expression knows about the node whose turn it is."""

    name: str
    labels: dict[str, str]


class Objection(Struct, frozen=True):
    """The first object for which the expression is not true."""

    index: int
    error: str | None = None
    """Why it has no result, or None if it is false. The text may quote the object, so it must not reach a status."""


class _Task(Struct, frozen=True):
    expression: str
    objects: Sequence[Raw]
    nodes: Sequence[NodeVariable | None]


async def evaluate(
    expression: str, objects: Sequence[Raw], nodes: Sequence[NodeVariable | None], limit: float = TIME_LIMIT
) -> list[Objection | None]:
    """Return the result of `find_objections` from a child process. Raises UnavailableError if there is none."""
    task = msgspec.json.encode(_Task(expression, objects, nodes))
    try:
        with anyio.fail_after(limit):
            done = await anyio.run_process(module_command(_MODULE), input=task, stderr=subprocess.DEVNULL, check=False)
        return msgspec.json.decode(done.stdout, type=list[Objection | None])
    except TimeoutError:
        raise UnavailableError(
            f"the expression took more than {limit:g} s; simplify it, or select fewer objects"
        ) from None
    except OSError as error:
        raise UnavailableError(f"no process could be started for the expression: {error.strerror}") from None
    except msgspec.MsgspecError:
        raise UnavailableError("the expression is invalid, or needs too much memory") from None


def find_objections(
    expression: str, objects: Sequence[Raw], nodes: Sequence[NodeVariable | None], now: datetime
) -> list[Objection | None]:
    """Return for each node the first object that does not pass, or None. If that is slow, later nodes are left out.

    The library copies its variables for each evaluation. It therefore gets only the fields that the expression names,
    and only the first of the objects that agree in those.
    """
    compiled(expression)  # Only a valid expression can be split.
    tokens = split(expression)
    program = Program(tokens)
    deadline = time.process_time() + _CPU_SECONDS
    paths = set(paths_of(OBJECT, tokens))
    distinct: dict[bytes, tuple[int, Any]] = {}
    for index, raw in enumerate(objects):
        item = _only(paths, _without_managed_fields(raw))
        distinct.setdefault(msgspec.json.encode(item), (index, item))
    objections = []
    for node in nodes:
        fields = _only(set(paths_of(NODE, tokens)), msgspec.to_builtins(node))
        objections.append(_first_objection(program, distinct.values(), {NODE: fields, NOW: now}))
        if time.process_time() > deadline:
            break
    return objections


def _only(paths: set[tuple[str, ...]], value: Any) -> Any:
    """Return the value without the fields that are neither on one of the paths nor below its end."""
    if () in paths or not isinstance(value, dict):
        return value
    keys = sorted({path[0] for path in paths} & value.keys())
    return {key: _only({path[1:] for path in paths if path[0] == key}, value[key]) for key in keys}


def _first_objection(
    program: Program, objects: Iterable[tuple[int, Any]], variables: dict[str, Any]
) -> Objection | None:
    for index, item in objects:
        try:
            result = program.run({OBJECT: item, **variables})
        except KeyError as error:
            return Objection(index, f"it has no field {error}; test for that with has()")
        except NO_RESULT as error:
            return Objection(index, str(error))
        if result is not True:
            return Objection(index, None if result is False else "the result is neither true nor false")
    return None


def _without_managed_fields(raw: Raw) -> Any:
    """Drop `managedFields`, which is often half of an object."""
    item = msgspec.json.decode(raw)
    item.get("metadata", {}).pop("managedFields", None)
    return item


def _main() -> None:
    if sys.platform == "linux":
        resource.setrlimit(resource.RLIMIT_DATA, (_MEMORY_LIMIT, _MEMORY_LIMIT))
    task = msgspec.json.decode(sys.stdin.buffer.read(), type=_Task)
    objections = find_objections(task.expression, task.objects, task.nodes, datetime.now(UTC))
    sys.stdout.buffer.write(msgspec.json.encode(objections))


if __name__ == "__main__":
    _main()

"""Evaluates a CEL expression for Kubernetes objects.

The library has no time limit and holds the interpreter's lock, so a slow expression could cost the leader its Lease.
It therefore runs in a child process, which is this module, and which is killed at a limit.
"""

import resource
import subprocess
import sys
from collections.abc import Sequence
from typing import Any

import anyio
import msgspec
from msgspec import Raw, Struct

from beehive.errors import UnavailableError
from beehive.interpreter import module_command
from modules.clients.expressions.syntax import NODE, OBJECT, compiled

TIME_LIMIT = 10.0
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
    """Return for each node the first object that does not pass, or None. Raises UnavailableError if that is unknown."""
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


def _first_objection(program: Any, objects: Sequence[Any], node: NodeVariable | None) -> Objection | None:
    variables = {NODE: msgspec.structs.asdict(node)} if node else {}
    for index, item in enumerate(objects):
        try:
            result = program.execute({OBJECT: item, **variables})
        except KeyError as error:
            return Objection(index, f"it has no field {error}; test for that with has()")
        except (ArithmeticError, LookupError, RuntimeError, TypeError, ValueError) as error:
            return Objection(index, str(error))
        if result is not True:
            return Objection(index, None if result is False else "the result is neither true nor false")
    return None


def _without_managed_fields(raw: Raw) -> Any:
    """Drop `managedFields`, which is often half of an object. The library copies the object for each evaluation."""
    item = msgspec.json.decode(raw)
    item.get("metadata", {}).pop("managedFields", None)
    return item


def _main() -> None:
    if sys.platform == "linux":
        resource.setrlimit(resource.RLIMIT_DATA, (_MEMORY_LIMIT, _MEMORY_LIMIT))
    task = msgspec.json.decode(sys.stdin.buffer.read(), type=_Task)
    program = compiled(task.expression)
    objects = [_without_managed_fields(raw) for raw in task.objects]
    sys.stdout.buffer.write(msgspec.json.encode([_first_objection(program, objects, node) for node in task.nodes]))


if __name__ == "__main__":
    _main()

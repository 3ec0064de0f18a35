"""Builds and validates the routing table from the modules' declarations. It does no I/O.

The runtime refuses to start with an invalid table, so a wiring mistake is found before the first message is sent.
"""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from beehive.message import Command, Draining, Event, Lagged, Message, ModuleFailed, Request

Kinds = tuple[type[Message], ...]


CORE_EVENTS = frozenset({Lagged, ModuleFailed, Draining})
"""The events that only the core publishes."""


class Declaration(NamedTuple):
    """The message types that one module exchanges."""

    name: str
    accepts: Kinds = ()
    sends: Kinds = ()
    """The commands that the module sends and the events that it publishes."""
    asks: Kinds = ()
    optional: bool = False
    """Whether other modules may send to this one although it was left out of the process."""


class Routes(NamedTuple):
    """The routing table: one owner for each command and request type, and the subscribers of each event type."""

    owners: Mapping[type[Message], str]
    subscribers: Mapping[type[Message], tuple[str, ...]]


def routes(declarations: Iterable[Declaration]) -> Routes:
    """Build the routing table. An event that nobody subscribes to has an empty entry."""
    owners: dict[type[Message], str] = {}
    subscribers: dict[type[Message], tuple[str, ...]] = {}
    for declaration in declarations:
        for kind in declaration.accepts:
            if issubclass(kind, Event):
                subscribers[kind] = (*subscribers.get(kind, ()), declaration.name)
            else:
                owners[kind] = declaration.name
        for kind in declaration.sends:
            if issubclass(kind, Event):
                subscribers.setdefault(kind, ())
    return Routes(owners, subscribers)


def routing_errors(declarations: Iterable[Declaration], absent: Kinds = ()) -> list[str]:
    """Return an error message for each reason why these modules cannot run together.

    `absent` lists the message types of modules that were deliberately left out of this process.
    """
    known = tuple(declarations)
    return [*_misused(known), *_duplicate_owners(known), *_unowned(known, absent), *_cycles(known)]


def _misused(known: tuple[Declaration, ...]) -> list[str]:
    """Return an error for each request that is declared in `sends`, and each other message declared in `asks`."""
    errors = []
    for module in known:
        errors += [
            f"{module.name} declares that it sends {kind.__name__}, which is a request: it must be asked."
            for kind in module.sends
            if issubclass(kind, Request)
        ]
        errors += [
            f"{module.name} declares that it asks {kind.__name__}, which is not a request: it must be sent."
            for kind in module.asks
            if not issubclass(kind, Request)
        ]
    return errors


def _duplicate_owners(known: tuple[Declaration, ...]) -> list[str]:
    owners: dict[type[Message], list[str]] = {}
    for module in known:
        for kind in module.accepts:
            if not issubclass(kind, Event):
                owners.setdefault(kind, []).append(module.name)
    return [
        f"{kind.__name__} has two owners, {' and '.join(names)}: exactly one module may accept it."
        for kind, names in owners.items()
        if len(names) > 1
    ]


def _unowned(known: tuple[Declaration, ...], absent: Kinds) -> list[str]:
    """Return an error for each command or request that no module accepts, and each event that none publishes."""
    owned = {kind for module in known for kind in module.accepts} | set(absent)
    errors = []
    for module in known:
        for kind in (*module.sends, *module.asks):
            if kind not in owned and issubclass(kind, Command | Request):
                verb = "asks" if issubclass(kind, Request) else "sends"
                errors.append(f"{module.name} {verb} {kind.__name__}, but no module in this mode accepts it.")
    published = {kind for module in known for kind in module.sends} | CORE_EVENTS | set(absent)
    errors += [
        f"{module.name} waits for {kind.__name__}, but no module in this mode publishes it."
        for module in known
        for kind in module.accepts
        if issubclass(kind, Event) and kind not in published
    ]
    return errors


def _cycles(known: tuple[Declaration, ...]) -> list[str]:
    """Find a cycle of requests. Modules that wait for each other's response would deadlock."""
    owner = {kind: module.name for module in known for kind in module.accepts}
    asked: dict[str, list[str]] = {}
    for module in known:
        asked[module.name] = sorted({owner[kind] for kind in module.asks if kind in owner})
    for start in sorted(asked):
        path = _path_back(start, asked)
        if path:
            return [f"Asks form a cycle: {' asks '.join(path)}. One of them must send a command instead."]
    return []


def _path_back(start: str, asked: Mapping[str, list[str]]) -> list[str]:
    """Return a chain of modules that leads from `start` back to it, each asking the next, or [] if there is none."""
    paths = [[start]]
    seen = set()
    while paths:
        path = paths.pop()
        for following in asked.get(path[-1], ()):
            if following == start:
                return [*path, start]
            if following not in seen:
                seen.add(following)
                paths.append([*path, following])
    return []

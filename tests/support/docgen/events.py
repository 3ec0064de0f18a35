"""Generate the table of the events to which a module can subscribe."""

import inspect
from collections import defaultdict

from beehive.message import Event

_INTRODUCTION = """\
# Events

A [module of your own](../bus-api.md#a-module-of-your-own) subscribes to an event by listing its class in `accepts`.
`make docs` generates this page from the code.

| Event | Import it from | Modes | Meaning |
|---|---|---|---|
"""


def page(declarations_by_mode):
    """Return the text of docs/reference/events.md."""
    modes_by_event = defaultdict(dict)
    for mode, declarations in declarations_by_mode.items():
        for declaration in declarations:
            for kind in (*declaration.sends, *declaration.accepts):
                if issubclass(kind, Event):
                    modes_by_event[kind][mode] = None
    rows = []
    for kind in sorted(modes_by_event, key=lambda kind: (kind.__module__, kind.__name__)):
        meaning = " ".join(inspect.getdoc(kind).partition("\n\n")[0].split())
        rows.append(f"| `{kind.__name__}` | `{kind.__module__}` | {', '.join(modes_by_event[kind])} | {meaning} |\n")
    return _INTRODUCTION + "".join(rows)

"""Records messages while tracing is on, and shows the causes and effects of one message.

The number of entries, the text of each and the length of the output are all bounded. Any local user can read a
trace, and any text can be a secret, so only names, versions, states and numbers are stored.
"""

import re
import time
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from enum import Enum
from itertools import islice
from typing import Any, NamedTuple

import msgspec

from beehive.bus import Bus
from beehive.message import Envelope, kind

_MAX_TEXT = 1000
_MAX_LIST = 20
_MAX_LINES = 500
_MAX_ANCESTORS = 20
_MAX_INDENT = 30
_SHOWN_FIELDS = """
    action agent_version api_version architecture capabilities code completion_time creation_timestamp critical_nodes
    current_version deletion_timestamp digest done features finalizers from_version historic_version host image images
    installed job kind kubelet_version message_id name names namespace node node_name node_names nodes op outcome owner
    path phase reason_code resource_version rollout service since stage start_time status step target time to_version
    type uid version
"""
_SHOWN = frozenset(_SHOWN_FIELDS.split())
"""The fields of Structs whose text is shown, if it has the form of a name. A map's keys never count as fields."""
_NAME = re.compile(r"[\w./:+~-]*(?:@sha256:[0-9a-f]{64})?")


class Entry(NamedTuple):
    """One step in the life of a traced message."""

    what: str
    """One of `posted`, `delivered` and `answered`."""
    at: float
    """The time in seconds, on the buffer's clock."""
    id: int
    cause: int
    source: str
    receiver: str
    text: str
    """The type and content of the message or response, such as `JobChanged {…}`."""


class TraceBuffer:
    """A tracer that keeps the latest `most` entries."""

    def __init__(self, most: int = 10_000, clock: Callable[[], float] = time.monotonic) -> None:
        self.entries: deque[Entry] = deque(maxlen=most)
        self._clock = clock

    def posted(self, receiver: str, envelope: Envelope) -> None:
        self._add("posted", receiver, envelope, _named(envelope.body))

    def delivered(self, receiver: str, envelope: Envelope) -> None:
        self._add("delivered", receiver, envelope, "")

    def answered(self, envelope: Envelope, answer: object) -> None:
        self._add("answered", envelope.source, envelope, _named(answer))

    def _add(self, what: str, receiver: str, envelope: Envelope, text: str) -> None:
        self.entries.append(
            Entry(what, self._clock(), envelope.id, envelope.cause, envelope.source, receiver, text[:_MAX_TEXT])
        )

    def format_trace(self, message_id: int) -> list[str]:
        """Return the causes and effects of one buffered message, as lines of text."""
        return format_trace(list(self.entries), message_id)


class Tracing:
    """Turns tracing on and off. Use it only on the event loop's thread."""

    def __init__(self, bus: Bus, most: int = 10_000) -> None:
        self.record: TraceBuffer | None = None
        """The buffer of the current or most recent trace."""
        self.is_on = False
        self._bus = bus
        self._most = most

    def on(self) -> TraceBuffer:
        """Start a new trace, or continue the one that is running, and return its buffer."""
        if self.record is None or not self.is_on:
            self.record = TraceBuffer(self._most)
            self.is_on = True
            self._bus.trace(self.record)
        return self.record

    def off(self) -> None:
        """Stop tracing. The buffer can still be read."""
        self.is_on = False
        self._bus.trace(None)


class _Index:
    """An index of trace entries by message ID."""

    def __init__(self, entries: Sequence[Entry]) -> None:
        self.posted = {entry.id: entry for entry in entries if entry.what == "posted"}
        self.taken = {entry.id for entry in entries if entry.what == "delivered"}
        self.answers = {entry.id: entry for entry in entries if entry.what == "answered"}
        self.caused: dict[int, list[int]] = {}
        for entry in self.posted.values():
            self.caused.setdefault(entry.cause, []).append(entry.id)

    def ancestors(self, message_id: int) -> list[int]:
        """Return the IDs of the messages that led to this one, oldest first. The oldest may have left the buffer."""
        chain: list[int] = []
        while message_id in self.posted and len(chain) < _MAX_ANCESTORS:
            message_id = self.posted[message_id].cause
            if not message_id:
                break
            chain.insert(0, message_id)
        return chain

    def lines(self, message_id: int, depth: int, begun: float) -> list[str]:
        """Render one message and its response, indented by `depth`, with times relative to `begun`."""
        indent = "  " * min(depth, _MAX_INDENT)
        entry = self.posted.get(message_id)
        if entry is None:
            return [f"{indent}#{message_id} (no longer in the buffer)"]
        after = "" if message_id in self.taken else "  (not taken)"
        whom = f"{entry.source} -> {entry.receiver}"
        rendered = [f"{indent}#{message_id} +{entry.at - begun:.3f}s {whom}  {entry.text}{after}"]
        answer = self.answers.get(message_id)
        if answer:
            rendered.append(f"{indent}  = +{answer.at - begun:.3f}s {answer.text}")
        return rendered


def format_trace(entries: Sequence[Entry], message_id: int) -> list[str]:
    """Render a message with its causes and all its effects as an indented tree, with times relative to the root.

    The causes form a single chain, which is printed first. The effects form a tree below the message, which is printed
    depth first.
    """
    index = _Index(entries)
    chain = index.ancestors(message_id)
    first = next((index.posted[chain_id] for chain_id in (*chain, message_id) if chain_id in index.posted), None)
    begun = first.at if first else 0.0
    lines: list[str] = []
    for depth, current_id in enumerate(chain):
        lines += index.lines(current_id, depth, begun)

    stack = [(message_id, len(chain))]
    while stack:
        if len(lines) >= _MAX_LINES:
            lines.append(f"… and at least {len(stack)} more")
            break
        current_id, depth = stack.pop()
        lines += index.lines(current_id, depth, begun)
        stack += [(effect_id, depth + 1) for effect_id in reversed(index.caused.get(current_id, ()))]
    return lines


def format_recent(entries: Sequence[Entry], most: int = 100) -> list[str]:
    """Return the latest messages of a trace, one per line."""
    posted = [entry for entry in entries if entry.what == "posted"][-most:]
    return [f"#{entry.id} {entry.source} -> {entry.receiver}  {entry.text}" for entry in posted]


def _named(body: object) -> str:
    return f"{kind(body)} {format_body(body)}"


def format_body(body: object) -> str:
    """Render a message or response as compact JSON, without default values and secrets, and with long lists cut."""
    return msgspec.json.encode(_slim(body)).decode()


def _slim(value: Any, field: str = "") -> Any:
    """Convert a value to JSON data for a trace. `field` names the Struct field that holds it."""
    if isinstance(value, msgspec.Struct):
        config = value.__struct_config__
        shown = {config.tag_field: config.tag} if config.tag_field else {}
        for name, key in zip(value.__struct_fields__, value.__struct_encode_fields__, strict=True):
            below = _slim(getattr(value, name), name)
            if below not in _DEFAULTS:
                shown[key] = below
        return shown
    if isinstance(value, Mapping):
        return {str(key): _slim(below) for key, below in value.items() if below not in _DEFAULTS}
    if isinstance(value, list | tuple | set | frozenset):
        more = [f"… {len(value) - _MAX_LIST} more"] if len(value) > _MAX_LIST else []
        return [_slim(below, field) for below in islice(value, _MAX_LIST)] + more
    return _scalar(value, field)


def _scalar(value: object, field: str) -> object:
    """Return a scalar as a trace may show it. Text is redacted unless it is a name in one of the `_SHOWN` fields."""
    if value is None or value is msgspec.UNSET:
        return None
    if isinstance(value, bytes | msgspec.Raw):
        return f"({len(value)} bytes)" if len(value) else ""
    is_name = isinstance(value, str) and (not value or (field in _SHOWN and _NAME.fullmatch(value)))
    return value if is_name or isinstance(value, int | float | Enum) else "(redacted)"


_DEFAULTS: tuple[object, ...] = ("", None, [], {}, (), 0, False, b"")

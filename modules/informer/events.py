"""Aggregate Kubernetes Events and build their request bodies. No I/O is performed.

Identical Events within ten minutes become one Event with a count. After ten different messages for the same object and
reason, further messages share one Event that shows the latest. The number of Events on a job therefore does not grow
with its number of nodes.
"""

from itertools import count
from typing import Any

from msgspec import Struct

from beehive.api.nodeupgradejob import API_VERSION
from beehive.environment import rfc3339
from beehive.messages.kubernetes import RecordEvent
from beehive.text import shortened, utf8_size

NAMESPACE = "default"
"""The namespace of Events about cluster-scoped objects."""
COMBINED = "(combined from similar events) "
_WINDOW = 600.0
_MOST_SENTENCES = 10
_MOST_STORIES = 5000
_MOST_NOTE = 1024
_API_VERSIONS = {"Node": "v1", "NodeUpgradeJob": API_VERSION}

Key = tuple[str, str, str, bool, str]
_Story = tuple[str, str, str, bool]


class Line(Struct, frozen=True):
    """One Event and its number of occurrences."""

    said: RecordEvent
    note: str
    first: float
    last: float
    count: int
    number: int
    """Unique within one aggregator. It is part of the Event's name, which makes a write safe to retry."""


class EventAggregator:
    """The recent Events, kept for deduplication and aggregation."""

    def __init__(self, component: str, host: str) -> None:
        self._source = {"component": component, "host": host}
        self._numbers = count()
        self._lines: dict[Key, Line] = {}
        self._stories: dict[_Story, tuple[float, set[str]]] = {}

    def record(self, said: RecordEvent, now: float) -> tuple[Key, Line]:
        """Count an occurrence. Return the key and the updated state of the Event that it belongs to."""
        note = fitted_note(said.note)
        story = (said.kind, said.uid, said.reason, said.warning)
        combined = self._is_one_too_many(story, note, now)
        key = (*story, "" if combined else note)
        old = self._lines.pop(key, None)
        if old is None or now - old.last > _WINDOW:
            old = Line(said, note, now, now, 0, next(self._numbers))
        line = Line(said, COMBINED + note if combined else note, old.first, now, old.count + 1, old.number)
        self._lines[key] = line
        if len(self._lines) > _MOST_STORIES:
            del self._lines[next(iter(self._lines))]
        return key, line

    def _is_one_too_many(self, story: _Story, note: str, now: float) -> bool:
        began, notes = self._stories.pop(story, (now, set()))
        if now - began > _WINDOW:
            began, notes = now, set()
        combined = note not in notes and len(notes) >= _MOST_SENTENCES
        if not combined:
            notes.add(note)
        self._stories[story] = (began, notes)
        if len(self._stories) > _MOST_STORIES:
            del self._stories[next(iter(self._stories))]
        return combined

    def body(self, line: Line, name: str) -> dict[str, Any]:
        """Return the Event object to create."""
        said = line.said
        return {
            "apiVersion": "v1",
            "kind": "Event",
            "metadata": {"name": name, "namespace": NAMESPACE},
            "involvedObject": {
                "apiVersion": _API_VERSIONS.get(said.kind, "v1"),
                "kind": said.kind,
                "name": said.name,
                "uid": said.uid,
            },
            "type": "Warning" if said.warning else "Normal",
            "reason": said.reason[:128],
            "source": self._source,
            "reportingComponent": self._source["component"],
            "firstTimestamp": rfc3339(line.first),
            **again(line),
        }


def again(line: Line) -> dict[str, Any]:
    """Return the merge patch that updates an Event after another occurrence."""
    return {"count": line.count, "lastTimestamp": rfc3339(line.last), "message": line.note}


def fitted_note(note: str) -> str:
    """Return the note within the API server's limit, which is in bytes."""
    return shortened(note, _MOST_NOTE, utf8_size)

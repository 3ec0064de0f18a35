"""The hook through which a tracer sees every message on the bus.

While a tracer is attached, all inboxes use their slow path, and messages carry an ID and a cause. Without a tracer none
of this costs anything.
"""

from collections.abc import Callable
from contextvars import ContextVar
from itertools import count
from typing import Protocol

from beehive.message import Envelope


class Tracer(Protocol):
    """Is called for every message on the bus while it is attached."""

    def posted(self, receiver: str, envelope: Envelope) -> None:
        """Record that a message was put into the receiver's inbox."""

    def delivered(self, receiver: str, envelope: Envelope) -> None:
        """Record that the receiver began to handle a message."""

    def answered(self, envelope: Envelope, answer: object) -> None:
        """Record the response to the request in `envelope`."""


class Watch:
    """The tracer that is attached to a bus, if any, and the message numbering. All inboxes share one instance."""

    __slots__ = ("_ids", "cause", "next_id", "takes", "tracer")

    def __init__(self) -> None:
        self._ids = count(1)
        self.attach(None)

    def attach(self, tracer: Tracer | None) -> None:
        """Replace the tracer. Each trace gets a new context variable, so that no cause from an earlier one leaks in.

        The per-message hooks are bound to built-in functions, because a Python call would double their cost.
        """
        current: ContextVar[int] = ContextVar("current_message", default=0)
        self.tracer = tracer
        self.takes = current.set
        """Sets the ID of the message that this task is handling, or 0 for none. That message becomes the cause of
        whatever this task, or a task that it starts, sends next.
        """
        # `int()` returns 0, so `int` serves as a built-in function that always returns 0.
        self.cause: Callable[[], int] = current.get if tracer else int
        """Returns the ID of the message that this task is handling, or 0."""
        self.next_id: Callable[[], int] = self._ids.__next__ if tracer else int
        """Returns a new message ID, or 0 while no tracer is attached."""

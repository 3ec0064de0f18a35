"""The result of something that takes time and can fail, such as a lookup."""

from typing import Generic, TypeAlias, TypeVar

from msgspec import Struct

V_co = TypeVar("V_co", covariant=True)


class Pending(Struct, frozen=True):
    """There is no result yet."""

    reason: str | None = None
    """Why the last try gave none, or None if no try has ended."""


class Ok(Struct, Generic[V_co], frozen=True):
    """A success."""

    value: V_co


class Failed(Struct, frozen=True):
    """A definite failure, as opposed to a missing response."""

    reason: str


Result: TypeAlias = Pending | Ok[V_co] | Failed
OK = Ok(None)

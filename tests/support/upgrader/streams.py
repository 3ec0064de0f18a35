"""Byte streams that arrive in small pieces."""

import io
from collections.abc import Callable


def slowly(data: bytes, step: int) -> Callable[[int], bytes]:
    """Return a reader that yields at most `step` bytes per call."""
    stream = io.BytesIO(data)
    return lambda count: stream.read(min(count, step))

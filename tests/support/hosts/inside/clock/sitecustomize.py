"""Offsets the wall clock by the seconds in /cut/clock. Python imports this module automatically if that file exists.

libfaketime is not used, because version 0.9.10 makes Python's `time.sleep` fail with EINVAL or sleep for years.
"""

import time
from pathlib import Path

_PLACE = Path("/cut/clock")
_real = time.time
_NANO = 1_000_000_000


def _now() -> float:
    return _real() + float(_PLACE.read_text())


time.time = _now
time.time_ns = lambda: int(_now() * _NANO)

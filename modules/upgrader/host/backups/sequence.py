"""Orders manifests and records by sequence number, because the clock may be changed or start at 1970 after a boot."""

from collections.abc import Iterable
from pathlib import Path

from msgspec import Struct

from modules.upgrader.host.files import read_json


class _Numbered(Struct):
    """The sequence number field that manifests and records share."""

    number: int = 0


def sort_key(path: Path) -> tuple[int, int]:
    """Return a sort key that is larger for newer files. Files without a number are ordered by modification time."""
    return _number(path), _modified_at(path)


def next_number(others: Iterable[Path]) -> int:
    """Return a sequence number higher than that of any of the given files."""
    return 1 + max((_number(path) for path in others), default=0)


def _number(path: Path) -> int:
    return (read_json(path, _Numbered) or _Numbered()).number


def _modified_at(path: Path) -> int:
    try:
        return path.stat().st_mtime_ns
    except OSError:
        return 0

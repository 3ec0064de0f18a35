"""Walk an OpenAPI schema."""

from collections.abc import Iterator
from typing import Any


def every(part: dict[str, Any], path: str = "") -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield the schema and all nested schemas, each with its path."""
    yield path, part
    for name, below in part.get("properties", {}).items():
        yield from every(below, f"{path}.{name}")
    for name in ("items", "additionalProperties"):
        if isinstance(part.get(name), dict):
            yield from every(part[name], f"{path}[]")

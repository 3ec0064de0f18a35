"""Removes from a target's log the values that Beehive has given to the target, whatever their names are.

A log's last lines go into the status of later jobs, which more people can read than the settings or a ConfigUpdateJob.
"""

import contextlib
from collections.abc import Iterator
from pathlib import Path

import msgspec

from beehive.files import read_bytes
from modules.upgrader.earlier.records import unwrap
from modules.upgrader.host.services.service import Service
from modules.upgrader.redaction import arguments_of, parts_of_fields, without_values


def without_given_values(service: Service, lines: list[str]) -> list[str]:
    """Return the lines without the service's arguments and the values of the recorded configuration updates."""
    if service.records is None or not lines:
        return lines
    values = arguments_of(service.argv) | parts_of_fields(_updated_values(service.records))
    return without_values("\n".join(lines), values).split("\n")


def _updated_values(records: Path) -> Iterator[str]:
    """Yield the values that configuration updates have set, from their stored records."""
    for path in records.glob("*.json"):
        with contextlib.suppress(OSError, msgspec.MsgspecError, LookupError, TypeError):
            fields = unwrap(read_bytes(path))["order"]["config"]["fields"]
            yield from msgspec.convert(fields, dict[str, str]).values()

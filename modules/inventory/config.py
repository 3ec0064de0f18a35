"""The `inventory` settings."""

from typing import ClassVar

from msgspec import Struct
from msgspec.structs import replace

from beehive.config import Duration, Source, text_of


class Config(Struct, frozen=True, kw_only=True, rename="camel"):
    """How the agents' inventories and connections are kept on their Nodes."""

    POSITIVE: ClassVar = ("max_concurrent_writes", "min_interval")

    offline_after: Duration = Duration(90)
    """How long an agent may be without a session before its Node says so. If it is not set, it is
    `taskmanager.cloud.offlineAfter`.
    """
    max_concurrent_writes: int = 2
    """Maximum number of concurrent Node patches. It is low, so that cordons do not wait behind them."""
    min_interval: Duration = Duration(1)
    """The least time between two updates of one Node. It doubles, up to a minute, while the writes fail."""


def with_offline_after(source: Source) -> Source:
    """Return the source in which `inventory.offlineAfter` defaults to `taskmanager.cloud.offlineAfter`."""
    shared = text_of(source, "taskmanager.cloud.offlineAfter")
    if text_of(source, "inventory.offlineAfter"):
        return source
    try:
        Duration.parse(shared)
    except ValueError:  # It is unset, or is reported where it was written.
        return source
    return replace(source, flags={**source.flags, "inventory.offlineAfter": shared})

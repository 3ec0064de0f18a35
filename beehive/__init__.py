"""A typed in-process message bus with supervised modules. docs/bus-api.md has a complete example.

The files at this level are the core, which knows nothing about Kubernetes, etcd or upgrades. Those are in
`beehive.messages` (what Beehive's modules send each other) and `beehive.api` (Kubernetes objects); the core imports
neither.
"""

import importlib
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from beehive.config import Source
    from beehive.environment import Environment
    from beehive.errors import (
        BeehiveError,
        ConfigError,
        InboxFullError,
        PeerFailedError,
        RejectedError,
        RequestTimeoutError,
        RuntimeFailedError,
        UnavailableError,
        UndeliverableError,
    )
    from beehive.journal import Journal
    from beehive.message import Command, Draining, Envelope, Event, Lagged, ModuleFailed, Request
    from beehive.module import Endpoint, Module, ModuleSpec
    from beehive.runtime.process import run

__all__ = [
    "BeehiveError",
    "Command",
    "ConfigError",
    "Draining",
    "Endpoint",
    "Envelope",
    "Environment",
    "Event",
    "InboxFullError",
    "Journal",
    "Lagged",
    "Module",
    "ModuleFailed",
    "ModuleSpec",
    "PeerFailedError",
    "RejectedError",
    "Request",
    "RequestTimeoutError",
    "RuntimeFailedError",
    "Source",
    "UnavailableError",
    "UndeliverableError",
    "run",
]
_HOMES = (
    "beehive.errors",
    "beehive.message",
    "beehive.environment",
    "beehive.journal",
    "beehive.config",
    "beehive.module",
    "beehive.runtime.process",
)


if not TYPE_CHECKING:

    def __getattr__(name: str) -> Any:
        """Import an exported name on first use, so that short-lived commands do not load the runtime."""
        if name not in __all__:
            raise AttributeError(f"module 'beehive' has no attribute {name!r}")
        homes = map(importlib.import_module, _HOMES)
        home = next(module for module in homes if hasattr(module, name))
        return getattr(home, name)

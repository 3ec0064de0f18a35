"""Topic `runtime`, owned by the core. Any module may subscribe, but only the core publishes these events."""

from beehive.message import Draining, Lagged, ModuleFailed

__all__ = ["Draining", "Lagged", "ModuleFailed"]

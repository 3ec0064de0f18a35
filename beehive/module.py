"""The interface that a module implements, and the registry entry that describes a module."""

from collections.abc import Callable
from typing import Any, Protocol, runtime_checkable

from msgspec import Struct

from beehive.bus.endpoint import Endpoint, Sender
from beehive.bus.router import Kinds
from beehive.environment import Environment
from beehive.journal import Journal

__all__ = ["Claiming", "Drainable", "Endpoint", "Factory", "Module", "ModuleSpec", "Sender"]


class Module(Protocol):
    """An independent component that declares which messages it exchanges and runs one receive loop.

    `run` must call `endpoint.ready()` as soon as the module can work and before its first request. It returns when the
    endpoint stops yielding messages. Each restart creates a new instance.

    Three optional attributes are shown to operators: `metrics` (a `ModuleMetrics`), `counters` (a `dict[str, int]`),
    and `warning`, a message for `/readyz?verbose` about a problem that does not stop the module from working.
    """

    @property
    def accepts(self) -> Kinds:
        """The commands and requests that the module owns, and the events that it subscribes to."""

    @property
    def sends(self) -> Kinds:
        """The commands that the module sends and the events that it publishes."""

    @property
    def asks(self) -> Kinds:
        """The requests that the module makes."""

    async def run(self, endpoint: Endpoint) -> None:
        """Handle messages until the endpoint is closed."""


@runtime_checkable
class Claiming(Module, Protocol):
    """A module that needs an exclusive resource, such as a TCP port.

    All modules claim their resources before the first one runs, so a port conflict is reported at once even if an
    earlier module is still waiting for something. After a restart, `run` must claim the resource again.
    """

    def claim(self) -> None:
        """Acquire the resource unless it is already held. Raises RuntimeFailedError, and then holds nothing."""

    def release(self) -> None:
        """Release the resource. `run` calls this when it ends."""


@runtime_checkable
class Drainable(Module, Protocol):
    """A module that needs time at shutdown during which it and all others still handle messages."""

    async def drain(self) -> None:
        """Pass the module's work on. The supervisor stops no module before this has returned, so it must be bounded."""


Factory = Callable[[Any, Environment, Journal], Module]
"""Creates a module from its configuration section and its injected dependencies, at each start and restart."""


class ModuleSpec(Struct, frozen=True):
    """Describes one module to the runtime. Beehive's own are listed in `modules/registry.py`."""

    name: str
    config: type[Struct]
    """The type of the module's configuration section, whose key is the module's name."""
    cloud: Factory | None = None
    edge: Factory | None = None
    inbox: int = 256
    """The capacity of the inbox, in messages."""
    optional: bool = False
    """Whether the other modules can run without this one."""
    start_timeout: float = 30.0
    """Seconds within which the module must be ready, counted from its start or its last `waiting_for` call."""
    stop_timeout: float = 10.0
    """Seconds that the module gets to return after its inbox is closed. Then it is cancelled."""
    early: bool = False
    """Whether it starts together with the first module, because an earlier module may need it to become ready."""
    hub: Factory | None = None
    """The factory for `--mode hub`."""

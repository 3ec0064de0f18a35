"""The bridge, which carries bus messages over NATS between the controller and hubs that run as separate processes.

In each process it stands in for the modules of the other one. `docs/design/hub.md` explains the protocol.

* `hub_side` and `controller_side` are the two modules. `config` and `metrics` define settings and metrics.
* `connection` is the NATS client. `link` runs one `stream` of messages in each direction, which `codec` encodes.
* `directory` knows which hub has each node, and `roster` which hubs exist. `access` limits what a hub may request.
"""

from beehive.environment import Environment
from beehive.journal import Journal
from beehive.module import Module
from modules.bridge.access import Access
from modules.bridge.config import Config

__all__ = ["Access", "Config", "make_controller", "make_hub"]


def make_hub(config: Config, world: Environment, journal: Journal) -> Module:
    """Create the bridge of a hub."""
    from modules.bridge.hub_side import HubBridge  # noqa: PLC0415 - loads the NATS client

    return HubBridge(config, world)


def make_controller(config: Config, world: Environment, journal: Journal, *, access: Access) -> Module:
    """Create the bridge of a controller."""
    from modules.bridge.controller_side import ControllerBridge  # noqa: PLC0415 - loads the NATS client

    return ControllerBridge(config, world, access)

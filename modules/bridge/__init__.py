"""The bridge, which carries bus messages over NATS between the controller and hubs that run as separate processes.

In each process it stands in for the modules of the other one. `docs/design/hub.md` explains the protocol.

* `hub_side` and `controller_side` are the two modules. `config` and `metrics` define settings and metrics.
* `connection` is the NATS client. `link` runs one `stream` of messages in each direction, which `codec` encodes.
  `pacer` lets the leader's links send together.
* `directory` knows which hub has each node, and `roster` which hubs exist. `access` limits what a hub may request.
"""

from beehive.environment import Environment
from beehive.journal import Journal
from beehive.module import Module
from modules.bridge.config import Config

__all__ = ["Config", "make_controller", "make_hub"]


def make_hub(config: Config, world: Environment, journal: Journal) -> Module:
    """Create the bridge of a hub."""
    from modules.bridge.hub_side import HubBridge  # noqa: PLC0415 - loads the NATS client

    return HubBridge(config, world)


def make_controller(
    config: Config,
    world: Environment,
    journal: Journal,
    *,
    writable_secrets: tuple[str, ...],
    read_only_secrets: tuple[str, ...],
    agent_account: str,
) -> Module:
    """Create the bridge of a controller. The further arguments name the objects that hubs may use."""
    from modules.bridge.access import Access  # noqa: PLC0415 - an agent must not pay for loading its messages
    from modules.bridge.controller_side import ControllerBridge  # noqa: PLC0415 - loads the NATS client

    return ControllerBridge(config, world, Access(writable_secrets, read_only_secrets, agent_account))

"""Performs upgrade steps on the edge host. No other module touches its files, service manager or image sources.

The package implements each step and inspects the host after a restart. It contains Beehive's `keadm`, which makes
each change and rolls it back in a separate process. ARCHITECTURE.md lists its layers and its kinds of change.
The taskmanager module orders and journals the steps, and the edgehub module connects to the cloud.
"""

from beehive.config import InvalidDropIn
from beehive.environment import Environment
from beehive.journal import Journal
from beehive.messages.host import ConfirmationResult, GiveConfirmation, HostState, LogLines
from beehive.module import Module
from modules.upgrader.config import Config

__all__ = ["Config", "decide_on", "logs_on", "make", "state_on"]

OFFERED_PARTS = (
    # The installer, the doctor and `beehive image` must see a host as the agent does.
    "agent.interface",
    "host.interface",
    # `keadm` is a command, and the checks of the settings read the targets.
    "agent.unused_settings",
    "keadm.cli",
    "targets",
    # These only hold data and change text.
    "presets",
    "redaction",
)
"""The further files of this package that the command line may import."""


def make(config: Config, world: Environment, journal: Journal, *, invalid: tuple[InvalidDropIn, ...] = ()) -> Module:
    """Create the upgrader module. Its state is kept in keadm's records, so the journal is not used."""
    from modules.upgrader.module import Upgrader  # noqa: PLC0415 - only the agent needs the image client

    return Upgrader(config, world, invalid=invalid)


# ---- Access without a running agent ---------------------------------------------------------------------------------


def state_on(config: Config, now: float) -> HostState:
    """Return the current state of this host."""
    from modules.upgrader.agent import status  # noqa: PLC0415
    from modules.upgrader.attempt.hosts import Hosts  # noqa: PLC0415

    return status.state_of_all(Hosts(config), now)


def decide_on(config: Config, word: GiveConfirmation) -> ConfirmationResult:
    """Persist the host administrator's confirmation or rejection for the agent to read later. Raises OSError."""
    from modules.upgrader.attempt import confirmation  # noqa: PLC0415
    from modules.upgrader.attempt.hosts import Hosts  # noqa: PLC0415

    return confirmation.decide(Hosts(config).any(), word)


def logs_on(config: Config, lines: int) -> LogLines:
    """Return the last log lines of keadm and of the target service."""
    from modules.upgrader.agent import status  # noqa: PLC0415
    from modules.upgrader.attempt.hosts import Hosts  # noqa: PLC0415

    return status.latest_logs(Hosts(config), lines)

"""Connects an edge host to the cloud: the websocket, the node's identity, and the outbox of unacknowledged reports.

This module decides when to connect, joins the cluster and resends reports. The taskmanager module interprets the
messages, and `beehive.messages.wire` encodes them.
"""

from pathlib import Path

from beehive.environment import Environment
from beehive.journal import Journal
from beehive.messages.uplink import Link
from beehive.module import Module
from modules.edgehub.config import Config

__all__ = ["Config", "link_in", "make"]

OFFERED_PARTS = (
    # The installer joins a host, and the doctor examines its identity and its clock.
    "clock",
    "identity",
    "join",
    "renewal",
    "untrusted",
)
"""The further files of this package that the command line may import."""


def make(config: Config, world: Environment, journal: Journal) -> Module:
    """Create the edgehub module. Its journal stores the reports that the cloud has not acknowledged."""
    from modules.edgehub.module import EdgeHub  # noqa: PLC0415 - loads websockets

    return EdgeHub(config, world, journal)


def link_in(config: Config, journal: Journal) -> Link:
    """Return the connection state as far as it can be read from disk while no agent is running."""
    from modules.edgehub.identity import read_or_none  # noqa: PLC0415 - loads ssl

    about = read_or_none(Path(config.identity))
    waiting = sum(name.startswith("report-") for name in journal.keys())  # noqa: SIM118 - a Journal is not a mapping
    return Link(False, 0.0, "", waiting, "the agent does not run", about.node, about.ends, about.joined)

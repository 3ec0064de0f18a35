"""Serves the UNIX socket through which the host administrator inspects the agent and confirms or rejects upgrades.

This module handles access control, request validation and framing. It forwards decisions and host queries to upgrader,
attempt queries to taskmanager, and connection queries to edgehub.
"""

from pathlib import Path

from beehive.environment import Environment
from beehive.journal import Journal
from beehive.module import Module
from modules.control.config import Config, socket_path

__all__ = ["Config", "make", "socket_path"]

OFFERED_PARTS = (
    # The installer asks the running agent through its socket.
    "client",
    "requests",
)
"""The further files of this package that the command line may import."""


def make(config: Config, world: Environment, journal: Journal) -> Module:
    """Create the stateless control module. Its socket is in the data directory unless configured otherwise."""
    from modules.control.module import Control  # noqa: PLC0415 - not needed in the cloud process

    del world
    return Control(config, socket_path(config, _data(journal)))


def _data(journal: Journal) -> Path:
    """Return the `runtime.data` directory, in which each module's journal is `journal/NAME`."""
    return journal.directory.parent.parent

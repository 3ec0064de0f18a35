"""Sends a short message when a person would want one.

`notices.py` derives the messages from the stored objects, `module.py` remembers which were sent, and `receivers.py`
sends them with Apprise. Without `notifier.urlsFile`, the module does nothing.
"""

from beehive.environment import Environment
from beehive.journal import Journal
from beehive.module import Module
from modules.notifier.config import Config

__all__ = ["Config", "make"]

OFFERED_PARTS = ("receivers",)
"""The further files of this package that the console, the page and the installer may import."""


def make(config: Config, environment: Environment, journal: Journal, *, namespace: str = "kubeedge") -> Module:
    """Create the module. Its state is in a ConfigMap of `namespace`, so the journal is not used."""
    from modules.notifier.module import Notifier  # noqa: PLC0415 - needed only in the cloud process

    return Notifier(config, environment, namespace)

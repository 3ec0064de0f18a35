"""Looks up image digests in registries or a layout, for jobs that set `registryAPI` instead of listing digests.

`config.py` holds the registry allowlist, `manifest.py` builds the request and validates the response, and
`registry.py` makes the HTTPS call. The results are stored in the job's status, and edge hosts pull the images
themselves. A job's registry host and token are used for nothing else.
"""

from beehive.environment import Environment
from beehive.journal import Journal
from beehive.module import Module
from modules.digests.config import Config

__all__ = ["Config", "make"]


def make(config: Config, world: Environment, journal: Journal) -> Module:
    """Create the digests module. It is stateless, so the journal is not used."""
    from modules.digests.module import DigestsModule  # noqa: PLC0415 - needed only in the cloud process

    return DigestsModule(config)

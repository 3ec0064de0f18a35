"""The NodeRebootPolicy controller, which creates and watches NodeRebootJobs and never touches a node itself.

`hosts.py` and `soaks.py` judge each host, `records.py` keeps the results and `plan.py` decides, all as pure functions.
`module.py` reads and writes through the informer.
"""

from msgspec import Struct

from beehive.environment import Environment
from beehive.journal import Journal
from beehive.module import Module

__all__ = ["Config", "make"]


class Config(Struct, frozen=True, kw_only=True, rename="camel"):
    """The NodeRebootPolicy controller. It has no settings, and does nothing while that CRD is not installed."""


def make(config: Config, environment: Environment, journal: Journal) -> Module:
    """Create the module. Its state is in the API server, so the journal is not used."""
    from modules.rebootpolicy.module import RebootPolicyModule  # noqa: PLC0415 - needed only in the cloud process

    return RebootPolicyModule(environment)

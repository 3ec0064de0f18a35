"""What keadm's request and record say about a configuration update."""

import msgspec
from msgspec import Struct

from modules.upgrader.attempt.record import Plan

WORK = "ConfigUpdate"


class Location(Struct, frozen=True, kw_only=True):
    """Where an update is written. It is found while the service runs, since a wrapper's flags show only then."""

    path: str
    """The file that is edited, with `upgrader.root`."""
    is_drop_in: bool = False
    main: str = ""
    """The file that a drop-in is applied over, if there is one."""


class ConfigPlan(Struct, frozen=True, kw_only=True):
    """A configuration update on one host."""

    fields: dict[str, str]
    """The job's `updateFields`."""
    restores: str = ""
    """The job whose change is taken back instead, if this is a rollback job."""
    location: Location


class ConfigSection(Struct, frozen=True):
    """A configuration update's part of the record."""

    restored: tuple[str, ...] = ()
    """What the rollback restores, if it is more than the fields that changed."""
    changes: tuple[str, ...] = ()
    """What has changed, as observed after the restart. It is empty if keadm was interrupted."""


def config_of(plan: Plan) -> ConfigPlan:
    """Return the update that an attempt's plan holds."""
    return msgspec.convert(plan.details, ConfigPlan)

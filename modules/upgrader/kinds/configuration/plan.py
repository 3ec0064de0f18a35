"""What keadm's request and record say about a configuration update."""

from msgspec import Struct


class Location(Struct, frozen=True, kw_only=True):
    """Where an update is written. It is found while the service runs, since only its process shows every flag."""

    path: str
    """The file that is edited, with `upgrader.root`."""
    is_drop_in: bool = False
    main: str = ""
    """The file that a drop-in is applied over, if there is one."""
    flags: tuple[str, ...] = ()
    """The names of the service's flags that outrank the file."""


class ConfigPlan(Struct, frozen=True, kw_only=True):
    """A configuration update on one host."""

    fields: dict[str, str]
    """The job's `updateFields`."""
    restores: str = ""
    """The job whose change is taken back instead, if this is a rollback job."""
    location: Location

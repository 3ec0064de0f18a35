"""The part of the record that belongs to an upgrade or its rollback."""

from msgspec import Struct


class VersionSection(Struct, frozen=True):
    """What the attempt has saved, restored and reported."""

    saved_database: str = ""
    """The digest of the database copy taken while the old version was stopped, or empty if there is none."""
    data_since: float = 0.0
    """The start of the attempt whose database copy this rollback adopted, in seconds since the epoch, or 0."""
    restored: tuple[str, ...] = ()
    """The directory names of the backups that the rollback has tried to restore."""
    snapshot: str = ""
    """A note on the snapshot of the datastore, if the target takes one."""
    later_settings: str = ""
    """A note on what a rollback has done with the fields that configuration updates have set since the backup."""
    announced: str = ""
    """The content written to the report file before the service's last start. Unused if the agent runs the job."""

"""The part of the record that belongs to an upgrade or its rollback."""

from modules.upgrader.attempt.remarks import AsideSection

RUNNING = "running"
STOPPED = "stopped"


class VersionSection(AsideSection, frozen=True):
    """What the attempt has saved, restored and reported."""

    saved_database: str = ""
    """The digest of the database copy beside the record, or empty if there is none."""
    saved: str = ""
    """`RUNNING` or `STOPPED`: the state of the service when an upgrade last updated its backup."""
    companions: tuple[str, ...] = ()
    """The digests of the release's files other than the program, before and after the upgrade."""
    restored_version: str = ""
    """The version whose files the rollback has last put back completely."""
    left_tree: str = ""
    """The `escaped` path to which `link` led, until the rollback has carried the user's files out of it."""
    data_since: float = 0.0
    """When the unrestored data that this rollback has used was saved, in seconds since the epoch, or 0."""
    restored: tuple[str, ...] = ()
    """The directory names of the backups that the rollback has tried to restore."""
    snapshot: str = ""
    """A note on the snapshot of the datastore, if the target takes one."""
    announced: str = ""
    """The content written to the report file before the service's last start. Unused if the agent runs the job."""

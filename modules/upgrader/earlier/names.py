"""The names of the files that only earlier releases have written, and that today's code reads or removes."""

from pathlib import Path

RELEASE_LIST = ".beehive-release"
"""Release 0.6.0 listed in this file, within an application's directory, what it had installed there."""
RENAMES = "renames.json"
"""Release 0.6.0 kept the renames of an unfinished upgrade in this file, within the application's work directory."""
NEEDS_NEWER = "this-backup-needs-beehive-0.5.0-or-later"
"""A file that never exists. Releases 0.5.0 to 0.9.0 listed it in a backup that earlier ones were to reject."""
DATABASE_COPY_SUFFIX = ".database"
"""Releases up to 0.4.0 copied the database after the stop, and kept that copy beside the attempt's record."""
HELD_VOLUMES = Path("/run/beehive-held-volumes")
"""Release 0.8.0 lists its mounts here, and only its own agent would remove them."""
HOLD_VOLUMES_FILES = (
    "run/beehive-hold-volumes",
    "run/systemd/system/*.wants/beehive-hold-volumes.service",
    "run/systemd/system/beehive-hold-volumes.service",
)
"""The patterns of the files with which release 0.8.0 made those mounts."""

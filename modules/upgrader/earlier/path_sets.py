"""Reads the sets of paths that release 0.5.0 has saved, which do not list their volumes."""

from collections.abc import Mapping

from modules.upgrader.host.pathset.disk import is_within
from modules.upgrader.host.pathset.model import Entry, Listing


def is_known_to_be_new(volume: str, listing: Listing, entries: Mapping[str, Entry]) -> bool:
    """Return whether nothing was mounted here when the set was saved.

    That release noted only the mount points at the paths that it saved, and above them.
    """
    is_above_the_set = any(parent.path == volume for parent in listing.parents)
    return volume not in listing.mounts and (is_above_the_set or is_within(volume, entries))

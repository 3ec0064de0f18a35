"""Lets a target's backups share the files that are equal, as hard links."""

from collections.abc import Sequence
from pathlib import Path

from modules.clients.file_digests import digest_of
from modules.upgrader.host.backups.backup import read_manifest
from modules.upgrader.host.files import Files
from modules.upgrader.host.pathset.model import COPIES, entries_of


def share_copies(files: Files, newest_first: Sequence[Path]) -> None:
    """Replace each copy by a link to an equal one in a newer backup. Raises RejectedError or OSError.

    Only the files in `COPIES` are shared. Those are never rewritten, and their owners and modes are in the manifest.
    """
    newest: dict[tuple[str, str], str] = {}
    for directory in newest_first if len(newest_first) > 1 else ():
        backup = read_manifest(directory)
        if backup is None or backup.paths is None or not (directory / COPIES).is_dir():
            continue
        temporary = directory / COPIES / "shared"
        if temporary.exists():
            files.remove(temporary)
        for entry in entries_of(directory, backup.paths):
            if not entry.copy.startswith(f"{COPIES}/"):
                continue
            copy = f"{directory}/{entry.copy}"
            equal = newest.setdefault((entry.path, entry.sha256), copy)
            if equal != copy and not Path(equal).samefile(copy) and digest_of(equal) == entry.sha256:
                files.hard_link(Path(equal), temporary)
                files.rename(temporary, Path(copy))
        files.sync(directory / COPIES)

"""The unpacked tarball or single file from which Beehive is installed."""

import sys
from pathlib import Path
from typing import NamedTuple

from beehive.errors import RejectedError
from beehive.files import read_text
from beehive_cli.installer.layout import Layout
from modules.clients.file_digests import digest_of
from modules.upgrader.host.interface import checked_name


class Package(NamedTuple):
    """A directory with the program in `beehive/`, the units in `units/`, and the other files that a host needs."""

    directory: Path

    @property
    def tree(self) -> Path:
        return self.directory / "beehive"

    def version(self) -> str:
        """Return the version, which names the installed tree. Raises RejectedError if it cannot."""
        return checked_name(read_text(self.directory / "VERSION").strip())

    def verify(self) -> None:
        """Raise RejectedError unless all files have their listed checksums."""
        for line in read_text(self.directory / "SHA256SUMS", errors="replace").splitlines():
            digest, _, name = line.partition("  ")
            if digest_of(self.directory / name) != f"sha256:{digest}":
                raise RejectedError(f"{name}: this tarball is damaged; fetch it again. Nothing was changed.")


def own_package(layout: Layout) -> Package | None:
    """Return the package that this program is part of, or None if it is the installed program.

    Raises RejectedError for any other program, such as one that pip has installed.
    """
    tree = Path(sys.executable).resolve().parent
    if getattr(sys, "frozen", False):
        if (tree.parent / "SHA256SUMS").is_file():
            return Package(tree.parent)
        if tree.parent == layout.lib.resolve():
            return None
    raise RejectedError(
        "this program has no files to install. Run edge install from the file beehive-edge-VERSION-linux-ARCH, "
        "or run install.sh in the tarball. To build them: make dist"
    )

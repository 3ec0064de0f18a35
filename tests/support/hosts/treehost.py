"""An edge test host whose target is a directory behind a symlink, like Beehive's own packaged build."""

import shutil
import tempfile
from functools import cache
from pathlib import Path

from modules.clients.file_digests import digest_of
from modules.upgrader.config import Target
from modules.upgrader.host.program.tree import digest_of_tree
from tests.support.hosts.edge import Edge

_LIB = "/usr/local/lib/edgecore"


class TreeEdge(Edge):
    """A host whose target directory holds the binary, a version-specific file and a symlink."""

    @property
    def target(self) -> Target:
        return Target(link=f"{_LIB}/current", tool_link=f"{_LIB}/tool", executable=f"{_LIB}/current/edgecore")

    def put_in_place(self, program: Path) -> None:
        layout = self.layout
        assert layout.link
        assert layout.tool_link
        layout.link.parent.mkdir(parents=True)
        self.lay(program, layout.link.with_name("0-installed"))
        for link in (layout.link, layout.tool_link):
            link.symlink_to("0-installed")

    def lay(self, program: Path, place: Path) -> None:
        _lay(program, place)

    def digest(self, program: Path) -> str:
        return _digest(program)

    def installed(self) -> str:
        """Return the digest of the directory that the target's symlink points to."""
        assert self.layout.link
        return digest_of_tree(self.layout.link.resolve())


def _lay(program: Path, place: Path) -> None:
    (place / "lib").mkdir(parents=True)
    shutil.copy(program, place / "edgecore")
    (place / "edgecore").chmod(0o755)
    (place / "lib" / "part").write_text(digest_of(program) * 500)
    (place / "lib" / "same").symlink_to("part")


@cache
def _digest(program: Path) -> str:
    with tempfile.TemporaryDirectory() as directory:
        _lay(program, Path(directory, "tree"))
        return digest_of_tree(Path(directory, "tree"))

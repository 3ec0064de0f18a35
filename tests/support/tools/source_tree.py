"""List the project's files for the architecture tests."""

import subprocess
from pathlib import Path

from tests import TOP

SOURCE = ("beehive", "modules", "cmd")


def tracked(*directories: str, ending: str = "") -> list[Path]:
    """Return the tracked and new, unignored files below these directories."""
    listed = subprocess.run(
        ["git", "ls-files", "--cached", "--others", "--exclude-standard", "--", *directories],
        cwd=TOP, capture_output=True, text=True, check=True,
    ).stdout.split("\n")  # fmt: skip
    return [TOP / name for name in listed if name and name.endswith(ending) and (TOP / name).is_file()]


def relative(path: Path) -> str:
    return str(path.relative_to(TOP))

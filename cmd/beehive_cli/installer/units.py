"""Adapts Beehive's units to the host's version of systemd. The oldest supported one is 239."""

import re
from pathlib import Path

_SINCE = (
    ("Type=exec", 240),  # The default, simple, differs only in when a missing program is noticed.
    ("ProtectHostname=", 242),
    ("RestrictSUIDSGID=", 242),
    ("ProtectKernelLogs=", 244),
    ("ProtectClock=", 245),
    ("ProtectProc=", 247),
    ("SystemCallFilter=landlock_", 249),  # Distributions with an older one have a libseccomp that lacks these names.
)
"""The beginning of each line that systemd 239 does not understand, and the first version that does."""
_SHARED = ("lib*/systemd", "usr/lib*/systemd", "usr/lib/*-linux-gnu/systemd")


def adapted(unit: str, version: int | None) -> str:
    """Return a unit's text with the lines that this systemd does not know turned into comments.

    They stay if the version is unknown, because systemd then only warns about them.
    """

    def line(text: str) -> str:
        since = next((since for start, since in _SINCE if text.startswith(start)), 0)
        return f"# Needs systemd {since}: {text}" if version and version < since else text

    return "".join(map(line, unit.splitlines(keepends=True)))


def systemd_version(root: Path) -> int | None:
    """Return the version of the systemd below `root`, read from the name of its private library, or None."""
    names = (path.name for directory in _SHARED for path in root.glob(f"{directory}/libsystemd-shared-*.so"))
    matches = (re.search(r"-(?P<version>\d+)", name) for name in names)
    return max((int(match["version"]) for match in matches if match), default=None)

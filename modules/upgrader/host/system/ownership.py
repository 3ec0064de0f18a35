"""Finds the package that owns a target's program. The inventory needs this, so it imports nothing else of packages."""

import contextlib
import re
import subprocess
from pathlib import Path

from modules.upgrader.host.host import Host
from modules.upgrader.host.services.service import COMMAND_ENVIRONMENT

_TIMEOUT = 20.0


def owner_of(host: Host) -> str:
    """Return the package that owns the program, or an empty string. On a simulated host, no package does."""
    if host.layout.is_simulated:
        return ""
    path = host.layout.executable.resolve()
    # Where /bin is a link to /usr/bin, dpkg knows a file only by the path that its package used.
    alias = Path(str(path).removeprefix("/usr"))
    names = dict.fromkeys(str(one) for one in (path, alias) if one.resolve() == path)
    found = _query("dpkg-query", "--search", *(re.sub(r"[][*?\\]", r"\\\g<0>", name) for name in names))
    if owner := re.search(r"^([^\s:,]+)[:,]", found, re.MULTILINE):
        return owner[1]
    owner = re.match(r"owner (\S+)", _query("rpm", "--query", "--queryformat=owner %{NAME}\n", "--file", str(path)))
    return owner[1] if owner else ""


def foreign_owner(host: Host) -> str:
    """Return the package that owns a program which Beehive replaces as a file, or an empty string."""
    return "" if host.layout.packages or host.layout.link else owner_of(host)


def ownership_note(host: Host) -> str:
    """Return the warning for a program that Beehive would replace without its package manager, or an empty string."""
    owner = foreign_owner(host)
    names = ", ".join(dict.fromkeys((owner, *host.config.target.packages)))
    return owner and (
        f"{host.layout.executable} belongs to the package {owner}, whose next version will overwrite it; set "
        f"`install: package` and `packages: [{names}]` in {host.layout.setting}"
    )


def _query(*argv: str) -> str:
    with contextlib.suppress(OSError, subprocess.TimeoutExpired):
        return subprocess.run(
            argv, stdin=subprocess.DEVNULL, capture_output=True, env=COMMAND_ENVIRONMENT, timeout=_TIMEOUT, check=False
        ).stdout.decode(errors="replace")
    return ""

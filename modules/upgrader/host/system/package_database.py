"""Asks dpkg and rpm about installed packages. A host without an answer from either has no such package."""

import contextlib
import re
import subprocess
from pathlib import Path

from beehive.api.values.version import is_any_version, normalised
from modules.upgrader.host.services.service import COMMAND_ENVIRONMENT

_TIMEOUT = 20.0
REPACKED = re.compile(r"[+~.](dfsg|ds)[0-9.]*\Z")
"""The suffix with which Debian marks a release from which it has removed files."""
_DPKG_FORMAT = "${db:Status-Status}\t${Package}\t${Version}\t${source:Package}\t${Depends}, ${Pre-Depends}\n"
_RPM_FORMAT = (
    "installed\t%{NAME}\t%{VERSION}-%{RELEASE}\t%{SOURCERPM}\t[%{REQUIRENAME} (%{REQUIREFLAGS:depflags} ), ]\n"
)
_EXACT_DEPENDENCY = re.compile(r"(?<![\w.+-])([A-Za-z0-9][\w.+-]*+)(?::\w+|\([\w-]+\))? \(= ")


class InstalledPackage:
    """One package of the host's database."""

    def __init__(self, name: str, version: str, source: str, dependencies: str) -> None:
        self.name = name
        self.version = version
        self.source = source
        """The source package from which it was built."""
        self.exact_dependencies = set(_EXACT_DEPENDENCY.findall(dependencies))
        """The packages of which it accepts only one version."""


def owners_of(path: Path) -> list[str]:
    """Return the packages that own a file or a directory."""
    # Where /bin is a link to /usr/bin, dpkg knows a file only by the path that its package used.
    alias = Path(str(path).removeprefix("/usr"))
    names = dict.fromkeys(str(name) for name in (path, alias) if name.resolve() == path)
    patterns = [re.sub(r"[][*?\\]", r"\\\g<0>", name) for name in names]  # dpkg takes each name as a pattern.
    output = _query("dpkg-query", "--search", *patterns)
    # A line looks like `libc6:amd64, base-files: /usr/lib`. The lines about diversions do not match.
    if line := re.search(r"^(?P<owners>[^\s:,]+[:,].*?) ?/", output, re.MULTILINE):
        return [owner.partition(":")[0] for owner in line["owners"].split(", ")]
    output = _query("rpm", "--query", "--queryformat=owner %{NAME}\n", "--file", str(path))
    return re.findall(r"^owner (\S+)", output, re.MULTILINE)


def installed_packages(*names: str) -> dict[str, InstalledPackage]:
    """Return those of the named packages that are installed, or all packages if none is named."""
    output = _query("dpkg-query", "--show", f"--showformat={_DPKG_FORMAT}", "--", *names)
    if not output:
        selection = ("--", *names) if names else ("--all",)
        output = _query("rpm", "--query", f"--queryformat={_RPM_FORMAT}", *selection)
    packages = {}
    for line in output.splitlines():
        state, *fields = line.split("\t")
        if len(fields) == 4 and state not in ("not-installed", "config-files"):
            package = InstalledPackage(*fields)
            packages[package.name] = package
    return packages


def installed_builds(names: tuple[str, ...]) -> dict[str, str]:
    """Return the versions of those of these packages that are installed, with their revisions and without epochs."""
    packages = installed_packages(*names) if names else {}
    return {name: package.version.split(":", 1)[-1] for name, package in packages.items()}


def release_of(package_version: str) -> str | None:
    """Return the version by which a job names this package: `v2.1.0-rc.1` for `1:2.1.0~rc.1-3`, or None if none can."""
    without_epoch = package_version.split(":", 1)[-1]
    upstream = without_epoch.rpartition("-")[0] or without_epoch
    version = normalised(REPACKED.sub("", upstream).replace("~", "-"))
    return version if is_any_version(version) else None


def installed_release(name: str) -> str | None:
    """Return the version by which a job names an installed package, or None if there is none."""
    package = installed_packages(name).get(name)
    return release_of(package.version) if package else None


def tied_packages(name: str) -> list[str]:
    """Return this package, followed by those of its source that must always have the same version as it."""
    packages = installed_packages()
    if name not in packages:
        return [name]
    first = packages[name]
    siblings = [
        package for package in packages.values() if (package.source, package.version) == (first.source, first.version)
    ]
    tied = [first]
    for package in tied:  # The list grows, so indirect ties are followed too.
        for sibling in siblings:
            is_tied = sibling.name in package.exact_dependencies or package.name in sibling.exact_dependencies
            if is_tied and sibling not in tied:
                tied.append(sibling)
    return [name, *sorted(package.name for package in tied[1:])]


def _query(*argv: str) -> str:
    with contextlib.suppress(OSError, subprocess.TimeoutExpired):
        return subprocess.run(
            argv, stdin=subprocess.DEVNULL, capture_output=True, env=COMMAND_ENVIRONMENT, timeout=_TIMEOUT, check=False
        ).stdout.decode(errors="replace")
    return ""

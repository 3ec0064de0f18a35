"""The types that the package managers share, and the mapping from a job's version to a package's. It does no I/O."""

import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Protocol

from msgspec import Struct

from beehive.errors import RejectedError
from beehive.text import some

_REPACKED = re.compile(r"[+~.](dfsg|ds)[0-9.]*\Z")
_SHOWN = 5


class Package(Struct, frozen=True):
    """One version of a package. The name includes the architecture only if that is not the host's."""

    name: str
    version: str
    """The full version, as in `1:1.30.4-1.1`."""

    def __str__(self) -> str:
        return f"{self.name} {self.version}"


class Installed(Struct, frozen=True):
    """A package's entry in the host's database."""

    version: str
    complete: bool = True
    version_locked: bool = False
    """Whether the administrator has excluded it from upgrades, as `apt-mark hold` does."""


class Manager(Protocol):
    """A package manager. The methods before `locked` work in the agent's sandbox."""

    suffix: str

    def installed(self) -> dict[str, Installed]:
        """Return the packages that have files on the host, by name."""

    def describe(self, file: Path) -> Package | None:
        """Return the package in a file, or None if it is for another architecture."""

    def cached(self, package: Package) -> list[Path]:
        """Return the files in the package manager's own cache that may hold the package."""

    def resolve(self, names: Sequence[str], version: str, offered: Mapping[Package, Path] | None) -> list[Package]:
        """Return what must be installed to have `names` at the job's version, from `offered` or the repositories."""

    def download(self, package: Package) -> Path:
        """Download a package from the repositories into the work directory, and return its file."""

    def removals(self, files: Sequence[Path], remove: Sequence[str]) -> list[str]:
        """Return the packages that installing the files would remove. Raises RejectedError if a dependency is unmet."""

    def locked(self) -> AbstractContextManager[None]:
        """Wait until no other program uses the package database, and keep others out where that is possible."""

    def install(self, files: Sequence[Path]) -> None:
        """Install the files, whichever versions are installed and however incompletely."""

    def remove(self, names: Sequence[str]) -> None:
        """Remove packages that the next `install` makes unnecessary."""

    def lock_versions(self, names: Sequence[str]) -> None:
        """Lock the packages' versions again, after `install` has unlocked them."""

    def repair(self) -> None:
        """Complete, as far as possible, what an interruption has left pending for other packages."""


def is_of_version(package_version: str, version: str) -> bool:
    """Return whether a package is a build of the job's version, as `1:1.23.0~rc.1-2` is of `v1.23.0-rc.1`."""
    plain = package_version.split(":", 1)[-1]
    upstreams = (plain, plain.rpartition("-")[0])
    return _spelling(version) in (_spelling(_REPACKED.sub("", upstream)) for upstream in upstreams)


def _spelling(version: str) -> str:
    return re.sub(r"[~+_]", "-", version.removeprefix("v"))


def choose(name: str, version: str, newest_first: Sequence[str], source: str, hint: str = "") -> Package:
    """Return the newest build of the job's version. Raises RejectedError with the versions that there are."""
    for candidate in newest_first:
        if is_of_version(candidate, version):
            return Package(name, candidate)
    found = f"found: {join_names(dict.fromkeys(newest_first))}" if newest_first else "found no version of it"
    raise RejectedError(f"No package {name} of {version} is in {source}; {found}" + (f"; {hint}" if hint else ""))


def join_names(items: Iterable[object]) -> str:
    """Join the first few items for a message."""
    return some(list(items), limit=_SHOWN)

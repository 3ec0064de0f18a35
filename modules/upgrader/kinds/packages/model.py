"""The types that the package managers share, and the mapping from a job's version to a package's. It does no I/O."""

import hashlib
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Protocol

from msgspec import Struct

from beehive.errors import RejectedError
from beehive.text import some
from modules.upgrader.host.system.package_database import REPACKED

_PRERELEASE = re.compile(r"(?<![a-z])(alpha|beta|dev|nightly|pre|preview|rc|snapshot)(?![a-z])", re.IGNORECASE)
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


class Entry(Struct, frozen=True, kw_only=True):
    """All that the package manager remembers about a package, even about one that is not installed."""

    version: str = ""
    state: str = "installed"
    selection: str = ""
    """What the administrator wants of it, such as `hold`."""
    automatic: bool = False
    """Whether it was installed only as a dependency."""
    configuration: tuple[str, ...] = ()
    """The records of its configuration files."""


class Overlap(Struct, frozen=True):
    """What an installation overwrites, apart from the files of the packages that it replaces."""

    packages: tuple[str, ...] = ()
    """The installed packages that lose files."""
    paths: tuple[str, ...] = ()
    """The files that belong to no package."""


class Manager(Protocol):
    """A package manager. The methods before `locked` work in the agent's sandbox."""

    suffix: str
    copy_suffixes: tuple[str, ...]
    """The suffixes of the copies that it leaves beside a configuration file."""

    def installed(self) -> dict[str, Installed]:
        """Return the packages that have files on the host, by name."""

    def describe(self, file: Path) -> Package | None:
        """Return the package in a file, or None if it is for another architecture."""

    def cached(self, package: Package) -> list[Path]:
        """Return the files in the package manager's own cache that may hold the package."""

    def resolve(
        self, names: Sequence[str], version: str, offered: Mapping[Package, Path] | None, bound: str = ""
    ) -> list[Package]:
        """Return what must be installed to have `names` at the job's version, from `offered` or the repositories.

        In the repositories, a build whose `revision_digest` is `bound` outranks the others.
        Raises RejectedError if that would remove a package, or if the host's policy forbids it.
        """

    def is_newer(self, package: Package, other: Package) -> bool:
        """Return whether a package has a higher full version than another."""

    def download(self, package: Package) -> Path:
        """Download a package from the repositories into the work directory, and return its file."""

    def removals(self, files: Sequence[Path], remove: Sequence[str]) -> list[str]:
        """Return the packages that installing the files would remove. Raises RejectedError if a dependency is unmet."""

    def held(self, files: Mapping[Package, Path]) -> list[str]:
        """Return the names of those packages that the host's policy keeps out."""

    def overlap(self, files: Mapping[Package, Path]) -> Overlap:
        """Return what else installing the files would overwrite."""

    def locked(self) -> AbstractContextManager[None]:
        """Wait until no other program uses the package database, and keep others out where that is possible."""

    def entries(self, names: Collection[str]) -> dict[str, Entry]:
        """Return the entries of those packages that have one."""

    def configuration_files(self, names: Collection[str], files: Sequence[Path]) -> set[str]:
        """Return the paths of the configuration files of the host's packages, and of the packages in the files."""

    def altered_files(self, names: Collection[str]) -> set[str]:
        """Return the files of the packages that are missing or differ from what was installed."""

    def install(self, files: Mapping[Package, Path]) -> None:
        """Install the files on a host whose packages are intact."""

    def force(self, files: Mapping[Package, Path]) -> None:
        """Install the files, whichever versions are installed and however incompletely."""

    def remove(self, names: Sequence[str], forget: Collection[str]) -> None:
        """Remove packages that the next `force` makes unnecessary. Of those in `forget`, no entry remains."""

    def mark(self, wanted: Mapping[str, Entry], added: Collection[str]) -> None:
        """Give the packages the selections and the marks of these entries. Those in `added` are new on the host."""

    def lock_versions(self, names: Sequence[str]) -> None:
        """Lock the packages' versions again, after `install` has unlocked them."""

    def repair(self) -> None:
        """Complete, as far as possible, what an interruption has left pending for other packages."""


def is_of_version(package_version: str, version: str) -> bool:
    """Return whether a package is a build of the job's version, as `1:1.23.0~rc.1-2` is of `v1.23.0-rc.1`."""
    without_epoch = package_version.split(":", 1)[-1]
    without_revision, _, _ = without_epoch.rpartition("-")
    spellings = [_spelling(REPACKED.sub("", upstream)) for upstream in (without_epoch, without_revision)]
    return _spelling(version) in spellings


def _spelling(version: str) -> str:
    return re.sub(r"[~+_]", "-", version.removeprefix("v"))


def builds_of(name: str, version: str, versions: Sequence[str], source: str, hint: str = "") -> list[Package]:
    """Return the builds of the job's version, in the given order. Raises RejectedError with the versions there are."""
    builds = [build for build in dict.fromkeys(versions) if is_of_version(build, version)]
    # To a package manager, `2.1.0-rc1` is a revision of 2.1.0, and so it is newer than the release.
    builds = [build for build in builds if _PRERELEASE.search(version) or not _PRERELEASE.search(build)]
    if builds:
        return [Package(name, build) for build in builds]
    available = f"found: {join_names(dict.fromkeys(versions))}" if versions else "found no version of it"
    raise RejectedError(f"No package {name} of {version} is in {source}; {available}" + (f"; {hint}" if hint else ""))


def revision_digest(package_version: str) -> str:
    """Return what stands for a package's full version in a job's `status.builds`."""
    return f"sha256:{hashlib.sha256(package_version.encode()).hexdigest()}"


def preferring(bound: str, builds: list[Package]) -> list[Package]:
    """Return the build with this `revision_digest`, or all of them if none has it."""
    return [build for build in builds if revision_digest(build.version) == bound] or builds


def refuse_removals(install: Iterable[Package], removed: Collection[str]) -> None:
    """Raise RejectedError if the installation removes any package."""
    if removed:
        raise RejectedError(
            f"Installing {join_names(install)} would remove {join_names(sorted(removed))}; "
            "remove or upgrade that by hand first"
        )


def refuse_held(held: Collection[str], suffix: str) -> None:
    """Raise RejectedError if any package that must change is held."""
    if held:
        how = "apt-mark hold" if suffix == ".deb" else "an exclude or a version lock of dnf"
        raise RejectedError(
            f"The job must change {join_names(sorted(held))}, which is held by {how}; release it, or list it in the "
            "target's `packages` if it has the target's version"
        )


def join_names(items: Iterable[object]) -> str:
    """Join the first few items for a message."""
    return some(list(items), limit=_SHOWN)

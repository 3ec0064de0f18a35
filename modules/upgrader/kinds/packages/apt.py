"""Resolves, downloads and installs debs with apt, under the host's pins, holds and configuration."""

import re
import shlex
import shutil
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path

from msgspec import Struct

from beehive.errors import RejectedError, UnavailableError
from modules.upgrader.kinds.packages.commands import Commands, Output
from modules.upgrader.kinds.packages.dpkg import (
    APT_COMPLAINT,
    KEEP_EDITS,
    UNATTENDED,
    WITHOUT_SOURCES,
    Dpkg,
    apt_cause,
    require_change,
    require_success,
)
from modules.upgrader.kinds.packages.model import Package, builds_of, preferring, refuse_held, refuse_removals

_SETTINGS = """#clear APT::Update::Pre-Invoke;
#clear APT::Update::Post-Invoke;
#clear APT::Update::Post-Invoke-Success;
#clear APT::Install::Pre-Invoke;
#clear APT::Install::Post-Invoke-Success;
#clear AptCli::Hooks;
APT::Cmd::Pattern-Only "true";
Acquire::Languages "none";
Acquire::GzipIndexes "true";
Acquire::Retries "3";
"""
"""The settings for resolving. The agent's sandbox does not allow the hooks' writes."""
_INSTALL = (
    *("install", "--yes", "--no-install-recommends", "--no-install-suggests", "--no-auto-remove"),
    *("--allow-downgrades", "--allow-change-held-packages"),
)
_INSTALLS = re.compile(r"^Inst (\S+) (?:\[\S+\] )?\((\S+) ", re.MULTILINE)
_NEEDS_EXACTLY = re.compile(r"Depends: (\S+) \(= (\S+)\) but ")
_REMOVES = re.compile(r"^(?:Remv|Purg) (\S+)", re.MULTILINE)
_OFFER = re.compile(r"^ [ *]{3} (\S++) (-?\d++).*+\n((?>(?: {6}.*+\n)*))", re.MULTILINE)
_CHANGED_REPOSITORY = re.compile(r" changed its | no longer ")


class _Offer(Struct, frozen=True):
    """A version's row in `apt-cache policy`."""

    priority: int
    is_pinned: bool
    """Whether the priority comes from a pin that names the package, and not from the repository."""


class Apt(Dpkg):
    """The `Manager` of Debian and its derivatives. It has its own package lists, in `cache`."""

    def __init__(self, commands: Commands, cache: Path, work: Path) -> None:
        super().__init__(commands)
        self._cache = cache
        self._lists = cache / "lists"
        self._work = work
        self._problem: str | None = None

    def cached(self, package: Package) -> list[Path]:
        name = package.name.partition(":")[0]
        version = package.version.replace(":", "%3a")
        return list(self._host_directory("Dir::Cache::Archives").glob(f"{name}_{version}_*.deb"))

    def is_newer(self, package: Package, other: Package) -> bool:
        return not self._commands.run("dpkg", "--compare-versions", package.version, "gt", other.version).code

    def _host_directory(self, name: str) -> Path:
        text = require_success(self._commands.run("apt-config", "shell", "PLACE", f"{name}/d"))
        return Path("".join(shlex.split(text)).removeprefix("PLACE="))

    # ---- Resolving and downloading ----------------------------------------------------------------------------------

    def resolve(
        self, names: Sequence[str], version: str, offered: Mapping[Package, Path] | None, bound: str = ""
    ) -> list[Package]:
        if offered is None:
            options = self._options(online=True)
            source = "this host's repositories"
            hint = self._update_once()
        else:
            options = [*self._options(online=False), *(f"--with-source={file}" for file in offered.values())]
            source = "the image's /packages"
            hint = ""
        wanted = [self._choose(name, version, options, source, hint, bound=bound) for name in names]
        output = self._simulate(wanted, options)
        if output.code or _REMOVES.search(output.text):  # apt does not say if a hold is the cause.
            self._check_holds(self._simulate(wanted, [*options, "--ignore-hold"]), names)
        self._check_holds(output, names)
        refuse_removals(wanted, _REMOVES.findall(require_success(output)))
        planned = [Package(*match) for match in _INSTALLS.findall(output.text)]
        return list(dict.fromkeys((*planned, *wanted)))

    def _choose(
        self, name: str, version: str, options: Sequence[str], source: str, hint: str, *, bound: str
    ) -> Package:
        """Choose among the builds of the version as apt does among all: by priority, and then the newest."""
        offers = self._offers(name, options)
        builds = preferring(bound, builds_of(name, version, list(offers), source, hint))
        best = max(builds, key=lambda build: offers[build.version].priority)
        if offers[best.version].priority < 0:
            raise _forbidden(best)
        return best

    def _offers(self, name: str, options: Sequence[str]) -> dict[str, _Offer]:
        """Return the versions of a package, the newest first."""
        offers: dict[str, _Offer] = {}
        text = require_success(self._commands.run("apt-cache", *options, "policy", name))
        for version, priority, sources in _OFFER.findall(text):
            # Each line of a repository begins with its priority. A version that has another one was pinned.
            repository_priorities = [line.split()[0] for line in sources.splitlines()]
            offers.setdefault(version, _Offer(int(priority), is_pinned=priority not in repository_priorities))
        return offers

    def _simulate(self, wanted: Sequence[Package], options: Sequence[str]) -> Output:
        """Simulate the installation, and return apt's output.

        For a dependency, apt considers only its candidate version. If a package needs exactly another version, the
        simulation is repeated with that version named.
        """
        named = {package.name: package.version for package in wanted}
        while True:
            specs = (f"{name}={version}" for name, version in named.items())
            output = self._commands.run("apt-get", *options, "--simulate", *_INSTALL, *specs)
            if not output.code:
                return output
            needed = [Package(name, version) for name, version in _NEEDS_EXACTLY.findall(output.text)]
            unnamed = [package for package in needed if package.name not in named]
            exact = {package.name: package.version for package in unnamed if self._may_name(package, options)}
            if not exact:
                return output
            named |= exact

    def _may_name(self, dependency: Package, options: Sequence[str]) -> bool:
        """Return whether this version of a dependency is available. Raises RejectedError if a pin keeps it out."""
        offers = self._offers(dependency.name, options)
        needed_offer = offers.get(dependency.version)
        if needed_offer is None:
            return False
        preferred = [offer for offer in offers.values() if offer.priority > needed_offer.priority]
        loses_by_pin = any(offer.is_pinned or needed_offer.is_pinned for offer in preferred)
        if needed_offer.priority < 0 or loses_by_pin:
            raise _forbidden(dependency)
        return True

    def _check_holds(self, plan: Output, names: Sequence[str]) -> None:
        refuse_held(
            self._held_among(name for name, _ in _INSTALLS.findall(plan.text) if name not in names), self.suffix
        )

    def download(self, package: Package) -> Path:
        directory = Path(tempfile.mkdtemp(dir=self._work))
        problem = self._update_once()
        wanted = f"{package.name}={package.version}"
        output = self._commands.run("apt-get", *self._options(online=True), "download", wanted, cwd=directory)
        file = None if output.code else next(directory.glob("*.deb"), None)
        if file is None:
            raise UnavailableError(f"{package} cannot be downloaded: {problem or apt_cause(output)}")
        return file

    def removals(self, files: Sequence[Path], remove: Sequence[str]) -> list[str]:
        options = self._options(online=False)
        output = self._commands.run(
            "apt-get", *options, "--simulate", "--ignore-hold", *_INSTALL, *files, *(f"{name}-" for name in remove)
        )
        return _REMOVES.findall(require_success(output))

    def _update_once(self) -> str:
        """Update the package lists on the first call, and return apt's complaint or an empty string.

        The complaint is not raised, because a repository that is down matters only if a package is missing.
        """
        if self._problem is None:
            output = self._update()
            if _CHANGED_REPOSITORY.search(output.errors):  # The administrator may have accepted that in apt's lists.
                shutil.rmtree(self._lists)
                output = self._update()
            self._problem = apt_cause(output) if any(map(APT_COMPLAINT.match, output.lines)) else ""
        return self._problem

    def _update(self) -> Output:
        """Run `apt-get update` on our own copy of the package lists.

        A new list starts from the host's Release file, so that apt refuses the same changes of a repository.
        """
        options = self._options(online=True)
        # A file's name up to its last underscore identifies its repository.
        known = {file.name.rpartition("_")[0] for file in self._lists.glob("*Release")}
        for file in self._host_directory("Dir::State::Lists").glob("*Release*"):
            if file.is_file() and file.name.rpartition("_")[0] not in known:
                shutil.copy2(file, self._lists)
        return self._commands.run("apt-get", *options, "update")

    def _options(self, *, online: bool) -> list[str]:
        """Return the options with which apt writes only to our directories, and reads the host's sources or none."""
        settings = self._work / "apt.conf"
        settings.write_text(_SETTINGS, encoding="ascii")
        caches = [f"-oDir::Cache::{name}={self._cache / name}.bin" for name in ("pkgcache", "srcpkgcache")]
        logs = (f"-oDir::Log={self._work}", "-oDir::Log::Planner=", "-oDir::Log::Solver=")
        return ["-c", str(settings), *self._common_options(), *logs, *(caches if online else WITHOUT_SOURCES)]

    def _common_options(self) -> list[str]:
        """Create our cache directories, and return the options with which apt uses them and downloads as root.

        apt's own user can neither read the store nor be given a directory in the agent's sandbox.
        """
        archives = self._cache / "archives"
        for directory in (self._lists, archives):
            (directory / "partial").mkdir(parents=True, exist_ok=True)
        places = (f"-oDir::State::Lists={self._lists}", f"-oDir::Cache::Archives={archives}")
        return ["-q=1", "-oAPT::Sandbox::User=root", *places]

    # ---- Changes ----------------------------------------------------------------------------------------------------

    def install(self, files: Mapping[Package, Path]) -> None:
        self._select({})  # apt does not read dpkg's journal.
        had_broken_packages = not all(state.complete for state in self.installed().values())
        options = (
            *self._common_options(),
            *WITHOUT_SOURCES,
            *(f"-oDPkg::Options::={option}" for option in KEEP_EDITS),
            "-oDPkg::Use-Pty=false",
            "-oDebug::NoLocking=true",  # keadm has the lock.
        )
        command = ("apt-get", *options, *_INSTALL, "--reinstall", "--no-remove", *map(str, files.values()))
        output = self._commands.change(command, UNATTENDED)
        complete = {Package(name, state.version) for name, state in self.installed().items() if state.complete}
        missing = files.keys() - complete
        # apt also tries to configure packages that were broken before. Their failure alone is not an error.
        if missing or not had_broken_packages:
            require_change(output)
        if missing:
            raise RejectedError(f"apt did not install {missing.pop()}; see `apt-config dump APT::Get`")


def _forbidden(package: Package) -> RejectedError:
    return RejectedError(
        f"The job needs {package}, which a pin in apt's preferences keeps out; see `apt-cache policy {package.name}`"
    )

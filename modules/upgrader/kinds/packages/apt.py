"""Resolves and downloads debs with apt, and installs them with dpkg."""

import contextlib
import functools
import re
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from beehive.errors import RejectedError, UnavailableError
from modules.upgrader.kinds.packages.archive import control_file
from modules.upgrader.kinds.packages.commands import Commands, Output
from modules.upgrader.kinds.packages.model import Installed, Package, choose

_DATABASE = Path("/var/lib/dpkg")
_UNATTENDED = {
    "DEBIAN_FRONTEND": "noninteractive",
    "UCF_FORCE_CONFFOLD": "1",
    "DPKG_FRONTEND_LOCKED": "1",
}
_DPKG = ("dpkg", "--force-confdef", "--force-confold", "--force-hold")
_SETTINGS = """#clear APT::Update::Pre-Invoke;
#clear APT::Update::Post-Invoke;
#clear APT::Update::Post-Invoke-Success;
APT::Sandbox::User "root";
APT::Get::AutomaticRemove "false";
APT::Cmd::Pattern-Only "true";
Acquire::Languages "none";
Acquire::GzipIndexes "true";
Acquire::Retries "3";
"""
"""The agent's sandbox allows neither the hooks' writes nor handing a directory to apt's own user."""
_SIMULATE = (
    *("install", "--simulate", "--yes", "--no-install-recommends"),
    *("--allow-downgrades", "--ignore-hold", "--allow-change-held-packages"),
)
_INSTALLS = re.compile(r"^Inst (\S+) (?:\[\S+\] )?\((\S+) ", re.MULTILINE)
_NEEDS_EXACTLY = re.compile(r"Depends: (\S+) \(= (\S+)\) but ")
_REMOVES = re.compile(r"^(?:Remv|Purg) (\S+)", re.MULTILINE)
_CAUSE = re.compile(r"^ \S+ : .*|^E: .*|^W: Failed to fetch .*")
_STATUS = "${Package}\t${Architecture}\t${Version}\t${Status}\n"


class Apt:
    """The `Manager` of Debian and its derivatives. It has its own package lists, in `cache`."""

    suffix = ".deb"

    def __init__(self, commands: Commands, cache: Path, work: Path) -> None:
        self._commands = commands
        self._cache = cache
        self._work = work

    # ---- Queries ----------------------------------------------------------------------------------------------------

    def installed(self) -> dict[str, Installed]:
        found = {}
        for line in _require_success(
            self._commands.run("dpkg-query", "--show", f"--showformat={_STATUS}")
        ).splitlines():
            name, architecture, version, status = line.split("\t")
            wanted, flag, state = status.split()
            if state not in ("not-installed", "config-files"):
                complete = flag == "ok" and state in ("installed", "triggers-awaited", "triggers-pending")
                found[self._name(name, architecture)] = Installed(version, complete, wanted == "hold")
        return found

    def describe(self, file: Path) -> Package | None:
        control = control_file(file, self._commands.timeout)
        fields = dict(re.findall(r"^(Package|Architecture|Version): *(\S+)", control, re.MULTILINE))
        try:
            name, architecture, version = fields["Package"], fields["Architecture"], fields["Version"]
        except KeyError:
            raise RejectedError(f"{file} is not a Debian package, or is damaged") from None
        is_usable = architecture in ("all", *self._architectures)
        return Package(self._name(name, architecture), version) if is_usable else None

    def cached(self, package: Package) -> list[Path]:
        name, version = package.name.partition(":")[0], package.version.replace(":", "%3a")
        return list(Path("/var/cache/apt/archives").glob(f"{name}_{version}_*.deb"))

    @functools.cached_property
    def _architectures(self) -> list[str]:
        """The host's own architecture, followed by the foreign ones."""
        options = ("--print-architecture", "--print-foreign-architectures")
        return [name for option in options for name in _require_success(self._commands.run("dpkg", option)).split()]

    def _name(self, name: str, architecture: str) -> str:
        return name if architecture in ("all", "", self._architectures[0]) else f"{name}:{architecture}"

    # ---- Resolving and downloading ----------------------------------------------------------------------------------

    def resolve(self, names: Sequence[str], version: str, offered: Mapping[Package, Path] | None) -> list[Package]:
        if offered is None:
            options, source, hint = self._options(online=True), "this host's repositories", self._update_problem
        else:
            options = [*self._options(online=False), *(f"--with-source={file}" for file in offered.values())]
            source, hint = "the image's /packages", ""
        wanted = [choose(name, version, self._versions(name, options), source, hint) for name in names]
        while True:  # apt considers only the newest version of a dependency, unless it is given another.
            specs = (f"{one.name}={one.version}" for one in wanted)
            output = self._commands.run("apt-get", *options, *_SIMULATE, *specs)
            named = {one.name for one in wanted}
            exact = {name: needed for name, needed in _NEEDS_EXACTLY.findall(output.text) if name not in named}
            if not (output.code and exact):
                break
            wanted += [Package(*one) for one in exact.items()]
        return list(
            dict.fromkeys((*(Package(*found) for found in _INSTALLS.findall(_require_success(output))), *wanted))
        )

    def download(self, package: Package) -> Path:
        directory, problem = Path(tempfile.mkdtemp(dir=self._work)), self._update_problem
        wanted = f"{package.name}={package.version}"
        output = self._commands.run("apt-get", *self._options(online=True), "download", wanted, cwd=directory)
        if output.code or not (file := next(directory.glob("*.deb"), None)):
            raise UnavailableError(f"{package} cannot be downloaded: {problem or _cause(output)}")
        return file

    def removals(self, files: Sequence[Path], remove: Sequence[str]) -> list[str]:
        options = self._options(online=False)
        output = self._commands.run("apt-get", *options, *_SIMULATE, *files, *(f"{name}-" for name in remove))
        return _REMOVES.findall(_require_success(output))

    def _versions(self, name: str, options: Sequence[str]) -> list[str]:
        return re.findall(
            r"^Version: (\S+)", self._commands.run("apt-cache", *options, "show", name).text, re.MULTILINE
        )

    @functools.cached_property
    def _update_problem(self) -> str:
        """Update the lists once. A repository that is down matters only if a package is then missing."""
        output = self._commands.run("apt-get", *self._options(online=True), "update")
        return _cause(output) if any(map(_CAUSE.match, output.lines)) else ""

    def _options(self, *, online: bool) -> list[str]:
        """Return the options with which apt writes only to our directories, and reads the host's sources or none."""
        lists, empty, settings = self._cache / "lists", self._work / "empty", self._work / "apt.conf"
        for directory in (lists / "partial", self._cache / "archives/partial", empty):
            directory.mkdir(parents=True, exist_ok=True)
        settings.write_text(_SETTINGS, encoding="ascii")
        values: dict[str, object] = {"Dir::Cache": self._cache, "Dir::Log": self._work, "Dir::State::Lists": lists}
        if not online:
            values |= {"Dir::Etc::SourceList": "/dev/null", "Dir::Etc::SourceParts": empty, "Dir::State::Lists": empty}
            values |= {"Dir::Cache::pkgcache": "", "Dir::Cache::srcpkgcache": ""}
        return ["-q", "-c", str(settings), *(f"-o{name}={value}" for name, value in values.items())]

    # ---- Changes ----------------------------------------------------------------------------------------------------

    @contextlib.contextmanager
    def locked(self) -> Iterator[None]:
        with self._commands.take_lock(_DATABASE / "lock-frontend"):
            self._commands.wait_until_free(_DATABASE / "lock")
            yield

    def install(self, files: Sequence[Path]) -> None:
        before = self.installed()
        command: tuple[str | Path, ...] = (*_DPKG, "--auto-deconfigure", "--install", *files)
        output = self._commands.change(command, _UNATTENDED)
        for _ in files[1:]:  # Each run configures at least one more of the packages that others pre-depend on.
            if output.code and any("pre-dependency problem" in line for line in output.lines):
                output = self._commands.change(command, _UNATTENDED)
        if output.code:
            raise RejectedError(f"dpkg failed: {_dpkg_cause(output)}")
        if added := sorted(self.installed().keys() - before.keys()):
            self._commands.run("apt-mark", "auto", *added, environment=_UNATTENDED)

    def remove(self, names: Sequence[str]) -> None:
        command = (*_DPKG, "--force-depends", "--force-remove-reinstreq", "--remove", *names)
        if (output := self._commands.change(command, _UNATTENDED)).code:
            raise RejectedError(f"dpkg failed: {_dpkg_cause(output)}")

    def lock_versions(self, names: Sequence[str]) -> None:
        selections = "".join(f"{name} hold\n" for name in names)
        _require_success(self._commands.run("dpkg", "--set-selections", stdin=selections, environment=_UNATTENDED))

    def repair(self) -> None:
        self._commands.change((*_DPKG, "--configure", "--pending"), _UNATTENDED)


def _require_success(output: Output) -> str:
    if output.code:
        raise RejectedError(_cause(output))
    return output.text


def _cause(output: Output) -> str:
    """Return apt's first complaint, which for an unmet dependency is the line that names it."""
    lines = [line for line in output.lines if _CAUSE.match(line)] or output.lines[-1:]
    return f"apt: {lines[0].strip().removeprefix('E: ')}" if lines else f"apt exited with code {output.code}"


def _dpkg_cause(output: Output) -> str:
    """Return dpkg's first error, which continues on its next line, after the line that a script printed last."""
    lines = [line.strip() for line in output.lines]
    first = next(
        (number for number, line in enumerate(lines) if line.startswith("dpkg: ") and "warning" not in line), 0
    )
    said = f" ({lines[first - 1]})" if first and not lines[first - 1].endswith("...") else ""
    cause = re.sub(r"^dpkg: (error processing \w+ \S+ \S+: )?", "", " ".join(lines[first : first + 2]))
    return f"{cause}{said}" or f"exit code {output.code}"

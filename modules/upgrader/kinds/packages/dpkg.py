"""Reads dpkg's database and apt's marks, and changes them directly, which also works when they are inconsistent."""

import contextlib
import functools
import os
import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from urllib.parse import unquote

from beehive.errors import RejectedError
from modules.upgrader.kinds.packages.archive import control_file, paths_in
from modules.upgrader.kinds.packages.commands import Commands, Output
from modules.upgrader.kinds.packages.model import Entry, Installed, Overlap, Package

UNATTENDED = {
    "DEBIAN_FRONTEND": "noninteractive",
    "UCF_FORCE_CONFFOLD": "1",
    "DPKG_FRONTEND_LOCKED": "1",
    "NEEDRESTART_MODE": "l",  # needrestart only lists services, as it would otherwise restart keadm.
}
KEEP_EDITS = ("--force-confdef", "--force-confold")
WITHOUT_SOURCES = (
    *("-oDir::Etc::SourceList=/dev/null", "-oDir::Etc::SourceParts=/dev/null", "-oAPT::Default-Release="),
    *("-oDir::Cache::pkgcache=", "-oDir::Cache::srcpkgcache="),
)
APT_COMPLAINT = re.compile(r"^ \S+ : .*|^E: .*|^W: Failed to fetch .*")
_DATABASE = Path("/var/lib/dpkg")
_STATUS = "${Package}\t${Architecture}\t${Version}\t${Status}\n"
_ENTRY = "${Package}\t${Architecture}\t${Version}\t${Status}\t${Conffiles}\f"
_PATHS_PER_COMMAND = 200


class Dpkg:
    """The part of Debian's `Manager` that needs no repository."""

    suffix = ".deb"
    copy_suffixes: tuple[str, ...] = tuple(
        f".dpkg-{suffix}" for suffix in ("dist", "old", "new", "bak", "backup", "remove")
    )

    def __init__(self, commands: Commands) -> None:
        self._commands = commands

    # ---- Queries ----------------------------------------------------------------------------------------------------

    def installed(self) -> dict[str, Installed]:
        packages = {}
        for line in require_success(self._commands.run("dpkg-query", "--show", f"--showformat={_STATUS}")).splitlines():
            name, architecture, version, status = line.split("\t")
            wanted, flag, state = status.split()
            if state not in ("not-installed", "config-files"):
                complete = flag == "ok" and state in ("installed", "triggers-awaited", "triggers-pending")
                packages[self._name(name, architecture)] = Installed(version, complete, wanted == "hold")
        return packages

    def describe(self, file: Path) -> Package | None:
        control = control_file(file, self._commands.timeout)
        fields = dict(re.findall(r"^(Package|Architecture|Version): *(\S+)", control, re.MULTILINE))
        try:
            name = fields["Package"]
            architecture = fields["Architecture"]
            version = fields["Version"]
        except KeyError:
            raise RejectedError(f"{file} is not a Debian package, or is damaged") from None
        is_usable = architecture in ("all", *self._architectures)
        return Package(self._name(name, architecture), version) if is_usable else None

    def held(self, files: Mapping[Package, Path]) -> list[str]:
        return self._held_among(package.name for package in files)

    def _held_among(self, names: Iterable[str]) -> list[str]:
        return [name for name, entry in self.entries(list(names)).items() if entry.selection == "hold"]

    def entries(self, names: Collection[str]) -> dict[str, Entry]:
        if not names:
            return {}
        automatic = self._apt_mark("showauto").split()
        entries = {}
        output = self._commands.run("dpkg-query", "--show", f"--showformat={_ENTRY}", *names)
        if output.code != 1:  # That only says that it does not know one of the names.
            require_success(output)
        for record in output.text.split("\f")[:-1]:
            package, architecture, version, status, files = record.split("\t", 4)
            name = self._name(package, architecture)
            selection, _, state = status.split()
            if name in names and (state != "not-installed" or selection == "hold"):
                entries[name] = Entry(
                    version=version,
                    state=state,
                    selection=selection,
                    automatic=name in automatic,
                    configuration=tuple(sorted(line.strip() for line in files.splitlines())),
                )
        return entries

    def configuration_files(self, names: Collection[str], files: Sequence[Path]) -> set[str]:
        records = (line for entry in self.entries(names).values() for line in entry.configuration)
        # A record is a path and its hash, and may end with flags.
        paths = {
            line.removesuffix(" remove-on-upgrade").removesuffix(" obsolete").rpartition(" ")[0] for line in records
        }
        for file in files:
            paths.update(_paths(control_file(file, self._commands.timeout, "conffiles")))
        return paths

    def altered_files(self, names: Collection[str]) -> set[str]:
        present = self._qualified(names)
        return _paths(self._commands.run("dpkg", "--verify", *present).text) if present else set()

    def overlap(self, files: Mapping[Package, Path]) -> Overlap:
        paths = {path for path in self._unlisted(files) if os.path.lexists(path) and not Path(path).is_dir()}
        owners = self._owners(paths)
        losing = {name for names in owners.values() for name in names} & self.installed().keys()
        return Overlap(
            tuple(sorted(losing - {package.name for package in files})), tuple(sorted(paths - owners.keys()))
        )

    def _unlisted(self, files: Mapping[Package, Path]) -> set[str]:
        """Return the paths in the files that the installed versions of these packages do not have."""
        names = self._qualified([package.name for package in files])
        listed = set(self._commands.run("dpkg-query", "--listfiles", *names).text.splitlines())
        return {path for file in files.values() for path in paths_in(file, self._commands.timeout)} - listed

    def _owners(self, paths: Collection[str]) -> dict[str, list[str]]:
        """Return the packages that own each of the paths. A path without an owner is left out."""
        # dpkg-query takes each path for a glob, so the special characters are escaped.
        patterns = [re.sub(r"[][*?\\]", r"\\\g<0>", path) for path in paths]
        owners = {}
        for start in range(0, len(patterns), _PATHS_PER_COMMAND):
            output = self._commands.run("dpkg-query", "--search", *patterns[start : start + _PATHS_PER_COMMAND])
            for line in output.text.splitlines():
                if not line.startswith(("diversion by ", "local diversion ")):
                    names, _, path = line.partition(": ")
                    owners[path] = [self._short_name(name) for name in names.split(", ")]
        return owners

    def _qualified(self, names: Collection[str]) -> list[str]:
        """Return those of the packages that dpkg knows, as `name:architecture`, which is never ambiguous."""
        listed = self._commands.run("dpkg-query", "--show", "--showformat=${Package}:${Architecture}\n").text.split()
        return [qualified for qualified in listed if self._short_name(qualified) in names]

    def _setting(self, name: str) -> list[str]:
        """Return the items of a list in apt's configuration."""
        output = self._commands.run("apt-config", "dump", "--no-empty", "--format=%f %V%n", name)
        items = (line.partition(" ") for line in output.text.splitlines())
        return [unquote(value) for key, _, value in items if key.lower() != name.lower()]

    def _apt_mark(self, *arguments: str) -> str:
        return require_success(self._commands.run("apt-mark", *WITHOUT_SOURCES, *arguments, environment=UNATTENDED))

    @functools.cached_property
    def _architectures(self) -> list[str]:
        """The host's own architecture, followed by the foreign ones."""
        options = ("--print-architecture", "--print-foreign-architectures")
        return [name for option in options for name in require_success(self._commands.run("dpkg", option)).split()]

    def _short_name(self, qualified: str) -> str:
        """Like `_name`, for what dpkg prints as `name` or `name:architecture`."""
        name, _, architecture = qualified.partition(":")
        return self._name(name, architecture)

    def _name(self, name: str, architecture: str) -> str:
        """Return the name of a `Package`, which has the architecture only if that is a foreign one."""
        return name if architecture in ("all", "", self._architectures[0]) else f"{name}:{architecture}"

    # ---- Changes ----------------------------------------------------------------------------------------------------

    @contextlib.contextmanager
    def locked(self) -> Iterator[None]:
        with self._commands.take_lock(_DATABASE / "lock-frontend"):
            self._commands.wait_until_free(_DATABASE / "lock")
            yield

    def force(self, files: Mapping[Package, Path]) -> None:
        """Install the files with dpkg, and repeat that until all are complete.

        dpkg does not order the files. It rejects a package that comes before one that it pre-depends on, and omits the
        files that a version which is still installed has taken over. Each run therefore completes some more.
        """
        pending = dict(files)
        output = Output(0, "")

        # There are at most as many runs as files. A failed run is repeated with the same files.
        for _ in files:
            output = self._dpkg("--auto-deconfigure", "--force-overwrite", "--install", *pending.values())
            if output.code:
                continue
            pending = self._lacking_files(files) if len(files) > 1 else {}
            if not pending:
                return
        require_change(output)

    def _lacking_files(self, files: Mapping[Package, Path]) -> dict[Package, Path]:
        """Return the packages that have files which dpkg lists for no installed package."""
        unlisted = {package: self._unlisted({package: file}) for package, file in files.items()}
        return {package: files[package] for package, paths in unlisted.items() if paths - self._owners(paths).keys()}

    def remove(self, names: Sequence[str], forget: Collection[str]) -> None:
        if present := self._qualified(names):
            require_change(self._dpkg("--force-depends", "--force-remove-reinstreq", "--remove", *present))
        for name in self._qualified(forget):
            # The script must not see the purge, at which it may delete data that the earlier packages use.
            if script := self._commands.run("dpkg-query", "--control-path", name, "postrm").text.strip():
                Path(script).unlink()
            require_change(self._dpkg("--force-depends", "--purge", name))

    def mark(self, wanted: Mapping[str, Entry], added: Collection[str]) -> None:
        now = self.entries(wanted)
        for mark, automatic in (("auto", True), ("manual", False)):
            names = [name for name in now if wanted[name].automatic == automatic and now[name].automatic != automatic]
            if names:
                self._apt_mark(mark, *names)
        self._select({name: wanted[name].selection for name in now if wanted[name].selection})

    def lock_versions(self, names: Sequence[str]) -> None:
        self._select(dict.fromkeys(names, "hold"))

    def _select(self, selections: Mapping[str, str]) -> None:
        """Set selections. Like any write, this also merges the journal that an interrupted dpkg has left."""
        lines = "".join(
            f"{qualified} {selections[self._short_name(qualified)]}\n" for qualified in self._qualified(selections)
        )
        require_success(self._commands.run("dpkg", "--set-selections", stdin=lines, environment=UNATTENDED))

    def repair(self) -> None:
        self._dpkg("--configure", "--pending")

    def _dpkg(self, *arguments: str | Path) -> Output:
        options = (*self._setting("DPkg::Options"), *KEEP_EDITS, "--force-hold", "--force-downgrade")
        hooks = (  # apt's hooks may be what makes /usr writable. Their failure must not stop a rollback.
            f"--{when.lower()}=({script}\n) || true"
            for when in ("Pre-Invoke", "Post-Invoke")
            for script in self._setting(f"DPkg::{when}")
        )
        return self._commands.change(("dpkg", *hooks, *options, *arguments), UNATTENDED)


def _paths(text: str) -> set[str]:
    """Return the absolute path with which each line ends."""
    return set(re.findall(r"/.*", text))


def require_change(output: Output) -> None:
    """Raise RejectedError if dpkg has failed, or apt before it could run dpkg."""
    if output.code and any(map(_is_dpkg_error, output.lines)):
        raise RejectedError(f"dpkg failed: {_dpkg_cause(output)}")
    require_success(output)


def require_success(output: Output) -> str:
    """Return a command's output, or raise RejectedError with apt's complaint."""
    if output.code:
        raise RejectedError(apt_cause(output))
    return output.text


def apt_cause(output: Output) -> str:
    """Return apt's first complaint, which for an unmet dependency is the line that names it."""
    lines = [line for line in output.lines if APT_COMPLAINT.match(line)] or output.lines[-1:]
    return f"apt: {lines[0].strip().removeprefix('E: ')}" if lines else f"apt exited with code {output.code}"


def _is_dpkg_error(line: str) -> bool:
    return line.startswith("dpkg: ") and "warning" not in line


def _dpkg_cause(output: Output) -> str:
    """Return dpkg's first error with its continuation line, and the line before it, which a script may have printed."""
    lines = [line.strip() for line in output.lines]
    first = next((number for number, line in enumerate(lines) if _is_dpkg_error(line)), 0)
    preceding = ""
    if first > 0 and not lines[first - 1].endswith("..."):  # dpkg's own lines of progress end with dots.
        preceding = f" ({lines[first - 1]})"
    cause = re.sub(r"^dpkg: (error processing \w+ \S+ \S+: )?", "", " ".join(lines[first : first + 2]))
    return f"{cause}{preceding}" or f"exit code {output.code}"

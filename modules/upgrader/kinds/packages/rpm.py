"""Reads rpm's database and package files, and installs them."""

import contextlib
import functools
import os
import platform
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from pathlib import Path

from beehive.errors import RejectedError
from modules.clients.file_digests import digest_of
from modules.upgrader.host.files import Files
from modules.upgrader.host.program.tree import walk
from modules.upgrader.kinds.packages.commands import Commands, Output
from modules.upgrader.kinds.packages.model import Entry, Installed, Overlap, Package

_FORMAT = "%{NAME} %{ARCH} %{EVR}\n"
_UPGRADE = ("rpm", "--upgrade", "--oldpackage", "--replacepkgs")
_ADVICE = ("(try to add", "You can try to add", "  --")
"""The lines in which dnf suggests options, which a job cannot pass."""
_VERSION = re.compile(r"[\w.:+~^-]+")
_NEEDED = re.compile(r"^[ \t]+(\S++).* is needed by ", re.MULTILINE)
_EDITED = re.compile(r"^..5\S*\s+c (/.*)", re.MULTILINE)
_SIDE_BY_SIDE = re.compile(r"^(installonlypkg\(|kernel(\s|$))", re.MULTILINE)


class Rpm:
    """The part of Red Hat's `Manager` that needs no repository."""

    suffix = ".rpm"
    copy_suffixes: tuple[str, ...] = (".rpmnew", ".rpmsave", ".rpmorig")

    def __init__(self, commands: Commands, cache: Path) -> None:
        self._commands = commands
        self._cache = cache

    # ---- Queries ----------------------------------------------------------------------------------------------------

    def installed(self) -> dict[str, Installed]:
        packages: dict[str, Installed] = {}
        for package in parse_packages(self._query("--all", f"--queryformat={_FORMAT}")):
            # An interrupted upgrade leaves both versions in the database.
            packages[package.name] = Installed(package.version, complete=package.name not in packages)
        return packages

    def describe(self, file: Path) -> Package | None:
        text = self._query(f"--queryformat={_FORMAT}", "--package", file)
        architecture = text.split()[1]
        return parse_packages(text)[0] if architecture in self._architectures else None

    def entries(self, names: Collection[str]) -> dict[str, Entry]:
        return {
            name: Entry(version=state.version, state="installed" if state.complete else "installed twice")
            for name, state in self.installed().items()
            if name in names
        }

    def configuration_files(self, names: Collection[str], files: Sequence[Path]) -> set[str]:
        return self._paths("--configfiles", *names) | self._paths("--configfiles", "--package", *files)

    def altered_files(self, names: Collection[str]) -> set[str]:
        output = self._commands.run("rpm", "--verify", "--nodeps", "--noscripts", "--nomtime", "--noghost", *names)
        return set(re.findall(r"/.*", output.text))

    def overlap(self, files: Mapping[Package, Path]) -> Overlap:
        """Return the existing paths that the packages would newly own. rpm never takes a file from another package."""
        packaged = self._paths("--list", "--package", *files.values())
        installed = self._paths("--list", *(package.name for package in files))
        new = packaged - installed
        return Overlap(paths=tuple(sorted(filter(os.path.lexists, new))))

    def _paths(self, *arguments: str | Path) -> set[str]:
        """Return the paths that an rpm query lists, without ghost files.

        A ghost file, such as a log or a database, is listed by a package but never written by rpm.
        """
        output = self._commands.run("rpm", "--query", "--nosignature", "--noghost", *arguments)
        return {line for line in output.text.splitlines() if line.startswith("/")}

    def _query(self, *arguments: str | Path) -> str:
        return require_success(self._commands.run("rpm", "--query", "--nosignature", *arguments))

    @functools.cached_property
    def _architectures(self) -> list[str]:
        match = re.search(r"^compatible archs\s*:(.*)", self._commands.run("rpm", "--showrc").text, re.MULTILINE)
        return match[1].split() if match else ["noarch", platform.machine()]

    def is_newer(self, package: Package, other: Package) -> bool:
        return package != other and self._newest_first([other, package])[:1] == [package]

    def _newest_first(self, packages: Iterable[Package]) -> list[Package]:
        def compare(left: Package, right: Package) -> int:
            script = f'%{{lua:print(rpm.vercmp("{right.version}", "{left.version}"))}}'
            return int(require_success(self._commands.run("rpm", "--eval", script)))

        return sorted(
            (package for package in packages if _VERSION.fullmatch(package.version)), key=functools.cmp_to_key(compare)
        )

    def _with_dependencies(self, wanted: Sequence[Package], offered: Mapping[Package, Path]) -> list[Package]:
        """Add offered packages until rpm misses none. dnf would need a repository's metadata to choose among them."""
        chosen = list(wanted)
        names = {package.name for package in wanted}
        others = self._newest_first(package for package in offered if package.name not in names)
        while files := [offered[package] for package in chosen if package in offered]:
            trial = self._commands.run(*_UPGRADE, "--test", "--nosignature", *files)
            needed = set(_NEEDED.findall(trial.errors))
            helpful = next((package for package in others if needed & self._provided(offered[package])), None)
            if helpful is None:
                break
            chosen.append(helpful)
            others = [package for package in others if package.name != helpful.name]
        return chosen

    def _provided(self, file: Path) -> set[str]:
        return set(self._query("--queryformat=[%{PROVIDENAME}\n][%{FILENAMES}\n]", "--package", file).splitlines())

    def _refuse_kernels(self, files: Sequence[Path]) -> None:
        if _SIDE_BY_SIDE.search(self._query("--provides", "--package", *files)):
            raise RejectedError("The packages include a kernel, whose versions rpm must keep side by side; use dnf")

    # ---- Changes ----------------------------------------------------------------------------------------------------

    @contextlib.contextmanager
    def locked(self) -> Iterator[None]:
        self._commands.wait_until_free(self._lock)
        yield

    @functools.cached_property
    def _lock(self) -> Path:
        return Path(require_success(self._commands.run("rpm", "--eval", "%{_rpmlock_path}")).strip())

    def _upgrade(self, files: Sequence[Path], options: Iterable[str]) -> None:
        with preserve_files(self._cache.with_name("edited"), lambda: self._edited(files)):
            self._change(*_UPGRADE, *options, *files)  # dnf or the image's policy has checked the signatures.

    def _edited(self, files: Sequence[Path]) -> list[Path]:
        """Return the edited configuration files of the packages that the files replace."""
        names = self._query("--queryformat=%{NAME}\n", "--package", *files).split()
        output = self._commands.run("rpm", "--verify", "--nodeps", "--noscripts", *names)
        return [Path(path) for path in _EDITED.findall(output.text)]

    def remove(self, names: Sequence[str], forget: Collection[str]) -> None:
        if present := sorted(self.installed().keys() & names):
            self._change("rpm", "--erase", "--nodeps", "--allmatches", *present)

    def _change(self, *argv: str | Path) -> None:
        """Run an rpm command that changes packages, and retry it while another program holds rpm's lock."""
        outputs: list[Output] = []

        def has_run() -> bool:  # Without a terminal, rpm does not wait for its lock.
            output = self._commands.change(argv, {})
            outputs.append(output)
            was_locked_out = output.code != 0 and "can't create transaction lock" in "".join(output.lines)
            return not was_locked_out

        self._commands.wait(has_run, f"another package manager holds {self._lock}")
        require_success(outputs[-1])

    def lock_versions(self, names: Sequence[str]) -> None:
        """Do nothing, as excludes and version locks are settings of dnf, which are never changed."""

    def repair(self) -> None:
        """Do nothing, as rpm leaves no work pending."""


def parse_packages(text: str) -> list[Package]:
    """Parse lines that consist of a name, an architecture and a version."""
    packages = []
    for line in text.splitlines():
        match line.split():
            case [name, architecture, version] if architecture != "src":
                full_name = f"{name}.{architecture}" if _is_foreign(architecture) else name
                packages.append(Package(full_name, version.removeprefix("0:")))
    return packages


def _is_foreign(architecture: str) -> bool:
    return architecture in ("i386", "i586", "i686") and platform.machine() == "x86_64"


def spec_of(package: Package) -> str:
    """Return the argument that names a package to dnf."""
    name, _, architecture = package.name.rpartition(".")
    return (
        f"{name}-{package.version}.{architecture}" if _is_foreign(architecture) else f"{package.name}-{package.version}"
    )


def require_success(output: Output) -> str:
    """Return a command's output, or raise RejectedError with its first error."""
    if not output.code:
        return output.text
    lines = [line.strip() for line in output.lines if line.strip() and not line.startswith(_ADVICE)]
    # The message has up to four lines from the first error on, or else only the last line.
    first = next((number for number, line in enumerate(lines) if line.lower().startswith(("error", "failed"))), -1)
    raise RejectedError(" ".join(lines[first:][:4]) or f"rpm or dnf exited with code {output.code}")


@contextlib.contextmanager
def preserve_files(directory: Path, find: Callable[[], Iterable[Path]]) -> Iterator[None]:
    """Save the files in `directory`, and put them back after the block. Copies from an interrupted run are reused.

    rpm replaces the edited configuration files that lack `noreplace`.
    """
    files = Files()
    temporary = directory.with_name(f".{directory.name}.new")
    if not directory.exists():
        files.remove_tree(temporary)
        files.directory(temporary)
        for path in find():
            copy = temporary / path.relative_to("/")
            files.directory(copy.parent)
            files.install(path, copy)
        files.rename(temporary, directory)
        files.sync(directory.parent)
    try:
        yield
    finally:
        for copy in (entry for entry in walk(directory) if entry.is_file()):
            path = "/" / copy.relative_to(directory)
            if path.is_file() and digest_of(path) != digest_of(copy):
                files.install(path, Path(f"{path}.rpmnew"))
                files.install(copy, path)
        files.sync_all()
        files.discard_tree(directory)

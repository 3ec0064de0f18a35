"""Resolves and downloads rpms with dnf, and installs them with rpm."""

import contextlib
import functools
import platform
import re
import tempfile
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path

from beehive.errors import RejectedError, UnavailableError
from modules.upgrader.host.files import Files, digest_of
from modules.upgrader.host.tree import walk
from modules.upgrader.kinds.packages.commands import Commands, Output
from modules.upgrader.kinds.packages.model import Installed, Package, choose

_DNF = "dnf-3"
"""The name of dnf 4, which checks the signatures of packages that it only downloads."""
_FORMAT = "%{NAME} %{ARCH} %{EVR}\n"
_UPGRADE = ("rpm", "--upgrade", "--oldpackage", "--replacepkgs")
_VERSION = re.compile(r"[\w.:+~^-]+")
_NEEDED = re.compile(r"^[ \t]+(\S++).* is needed by ", re.MULTILINE)
_REPLACED = re.compile(r"^[ \t]+replacing\s+(\S+)\.\w+\s", re.MULTILINE)
_EDITED = re.compile(r"^..5\S*\s+c (/.*)", re.MULTILINE)
_SIDE_BY_SIDE = re.compile(r"^(installonlypkg\(|kernel(\s|$))", re.MULTILINE)


class Dnf:
    """The `Manager` of Red Hat's systems and their derivatives. It has its own metadata, in `cache`."""

    suffix = ".rpm"

    def __init__(self, commands: Commands, cache: Path, work: Path) -> None:
        self._commands = commands
        self._cache = cache
        self._work = work
        self._downloaded: dict[Package, Path] = {}

    # ---- Queries ----------------------------------------------------------------------------------------------------

    def installed(self) -> dict[str, Installed]:
        found: dict[str, Installed] = {}
        for package in _packages(self._query("--all", f"--queryformat={_FORMAT}")):
            # An interrupted upgrade leaves both versions in the database.
            found[package.name] = Installed(package.version, complete=package.name not in found)
        return found

    def describe(self, file: Path) -> Package | None:
        text = self._query(f"--queryformat={_FORMAT}", "--package", file)
        return _packages(text)[0] if text.split()[1] in self._architectures else None

    def cached(self, package: Package) -> list[Path]:
        return list(Path("/var/cache/dnf").glob(f"*/packages/{package.name}-{package.version.split(':')[-1]}.*.rpm"))

    def _query(self, *arguments: str | Path) -> str:
        return _require_success(self._commands.run("rpm", "--query", "--nosignature", *arguments))

    @functools.cached_property
    def _architectures(self) -> list[str]:
        found = re.search(r"^compatible archs\s*:(.*)", self._commands.run("rpm", "--showrc").text, re.MULTILINE)
        return found[1].split() if found else ["noarch", platform.machine()]

    def _newest_first(self, packages: Iterable[Package]) -> list[Package]:
        def compare(one: Package, other: Package) -> int:
            script = f'%{{lua:print(rpm.vercmp("{other.version}", "{one.version}"))}}'
            return int(_require_success(self._commands.run("rpm", "--eval", script)))

        return sorted((one for one in packages if _VERSION.fullmatch(one.version)), key=functools.cmp_to_key(compare))

    # ---- Resolving and downloading ----------------------------------------------------------------------------------

    def resolve(self, names: Sequence[str], version: str, offered: Mapping[Package, Path] | None) -> list[Package]:
        if offered is not None:
            return self._resolve_among(names, version, offered)
        query = ("repoquery", "--refresh", "--quiet", "--queryformat=%{name} %{arch} %{evr}", *names)
        wanted = self._choose(
            names, version, _packages(_require_success(self._dnf(*query))), "this host's repositories"
        )
        return list(dict.fromkeys((*self._download("install", wanted), *wanted)))

    def _choose(self, names: Sequence[str], version: str, among: Iterable[Package], source: str) -> list[Package]:
        installed = [Package(name, found.version) for name, found in self.installed().items() if name in names]
        known = self._newest_first({*(one for one in among if one.name in names), *installed})
        return [choose(name, version, [one.version for one in known if one.name == name], source) for name in names]

    def _resolve_among(self, names: Sequence[str], version: str, offered: Mapping[Package, Path]) -> list[Package]:
        """Add offered packages until rpm misses none. dnf would need a repository's metadata to choose among them."""
        chosen = self._choose(names, version, offered, "the image's /packages")
        others = self._newest_first(one for one in offered if one.name not in names)
        while files := [offered[one] for one in chosen if one in offered]:
            needed = set(_NEEDED.findall(self._commands.run(*_UPGRADE, "--test", "--nosignature", *files).errors))
            helpful = next((one for one in others if needed & self._provided(offered[one])), None)
            if helpful is None:
                break
            chosen.append(helpful)
            others = [one for one in others if one.name != helpful.name]
        return chosen

    def _provided(self, file: Path) -> set[str]:
        return set(self._query("--queryformat=[%{PROVIDENAME}\n][%{FILENAMES}\n]", "--package", file).splitlines())

    def download(self, package: Package) -> Path:
        if package not in self._downloaded:
            try:
                self._download("reinstall", [package])
            except RejectedError as error:
                raise UnavailableError(f"{package} cannot be downloaded: {error.reason}") from None
        if package not in self._downloaded:
            raise UnavailableError(f"{package} is not in this host's repositories")
        return self._downloaded[package]

    def _download(self, action: str, packages: Sequence[Package]) -> list[Package]:
        directory = Path(tempfile.mkdtemp(dir=self._work))
        _require_success(self._dnf(action, "--downloadonly", f"--destdir={directory}", *map(_spec, packages)))
        found = {package: file for file in sorted(directory.glob("*.rpm")) if (package := self.describe(file))}
        self._downloaded |= found
        return list(found)

    def removals(self, files: Sequence[Path], remove: Sequence[str]) -> list[str]:
        if _SIDE_BY_SIDE.search(self._query("--provides", "--package", *files)):
            raise RejectedError("The packages include a kernel, whose versions rpm must keep side by side; use dnf")
        erasing = ("--allowerasing", "--setopt=clean_requirements_on_remove=False", "--setopt=localpkg_gpgcheck=False")
        text = _require_success(self._dnf("install", "--downloadonly", "--disablerepo=*", *erasing, *files))
        sections = re.findall(r"^Removing.*:\n((?: .*\n)+)", text, re.MULTILINE)
        erased = [name for section in sections for name in re.findall(r"^ (\S+)", section, re.MULTILINE)]
        return [*erased, *_REPLACED.findall(text), *remove]

    def _dnf(self, *arguments: str | Path) -> Output:
        settings = {"cachedir": self._cache, "persistdir": self._work, "logdir": self._work, "install_weak_deps": False}
        options = (f"--setopt={name}={value}" for name, value in settings.items())
        lifted = ("--disableexcludes=all", "--disableplugin=versionlock")
        return self._commands.run(_DNF, "--assumeyes", "--color=never", *lifted, *options, *arguments)

    # ---- Changes ----------------------------------------------------------------------------------------------------

    @contextlib.contextmanager
    def locked(self) -> Iterator[None]:
        self._commands.wait_until_free(self._lock)
        yield

    @functools.cached_property
    def _lock(self) -> Path:
        return Path(_require_success(self._commands.run("rpm", "--eval", "%{_rpmlock_path}")).strip())

    def install(self, files: Sequence[Path]) -> None:
        with preserve_files(self._cache.with_name("edited"), lambda: self._edited(files)):
            self._change(*_UPGRADE, *files)  # dnf or the image's policy has checked the signatures.

    def _edited(self, files: Sequence[Path]) -> list[Path]:
        """Return the edited configuration files of the packages that the files replace."""
        names = self._query("--queryformat=%{NAME}\n", "--package", *files).split()
        output = self._commands.run("rpm", "--verify", "--nodeps", "--noscripts", *names)
        return [Path(path) for path in _EDITED.findall(output.text)]

    def remove(self, names: Sequence[str]) -> None:
        self._change("rpm", "--erase", "--nodeps", "--allmatches", *names)

    def _change(self, *argv: str | Path) -> None:
        outputs: list[Output] = []

        def has_run() -> bool:  # Without a terminal, rpm does not wait for its lock.
            outputs.append(self._commands.change(argv, {}))
            return not (outputs[-1].code and "can't create transaction lock" in "".join(outputs[-1].lines))

        self._commands.wait(has_run, f"another package manager holds {self._lock}")
        _require_success(outputs[-1])

    def lock_versions(self, names: Sequence[str]) -> None:
        """Do nothing, as excludes and version locks are settings of dnf, which are never changed."""

    def repair(self) -> None:
        """Do nothing, as rpm leaves no work pending."""


def _packages(text: str) -> list[Package]:
    rows = (row for line in text.splitlines() if len(row := line.split()) == _FORMAT.count("%"))
    return [
        Package(f"{name}.{architecture}" if _is_foreign(architecture) else name, version)
        for name, architecture, version in rows
        if architecture != "src"
    ]


def _is_foreign(architecture: str) -> bool:
    return architecture in ("i386", "i586", "i686") and platform.machine() == "x86_64"


def _spec(package: Package) -> str:
    name, _, architecture = package.name.rpartition(".")
    return (
        f"{name}-{package.version}.{architecture}" if _is_foreign(architecture) else f"{package.name}-{package.version}"
    )


def _require_success(output: Output) -> str:
    if not output.code:
        return output.text
    lines = [line.strip() for line in output.lines if line.strip() and not line.startswith("(try to add")]
    first = next((number for number, line in enumerate(lines) if line.lower().startswith("error")), -1)
    raise RejectedError(" ".join(lines[first:][:4]) or f"rpm or dnf exited with code {output.code}")


@contextlib.contextmanager
def preserve_files(directory: Path, find: Callable[[], Iterable[Path]]) -> Iterator[None]:
    """Copy the files into `directory`, and put them back at the end. After a power cut, the earlier copies count.

    rpm replaces the edited configuration files that lack `noreplace`.
    """
    files, temporary = Files(), directory.with_name(f".{directory.name}.new")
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
        for copy in (one for one in walk(directory) if one.is_file()):
            path = "/" / copy.relative_to(directory)
            if path.is_file() and digest_of(path) != digest_of(copy):
                files.install(path, Path(f"{path}.rpmnew"))
                files.install(copy, path)
        files.sync_all()
        files.discard_tree(directory)

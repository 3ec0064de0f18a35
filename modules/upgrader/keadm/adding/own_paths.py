"""Finds a running service's own configuration and data. It proposes a whole store or none, and no shared file."""

import contextlib
import itertools
import pwd
import re
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from beehive.files import MAX_LARGE_BYTES, read_text
from modules.upgrader.config import NamedTarget
from modules.upgrader.host.application.contents import CODE_SUFFIXES, PROJECT_FILES
from modules.upgrader.host.pathset.database import database_of, is_database, may_be_log
from modules.upgrader.host.system.shared_files import is_common_directory, why_shared
from modules.upgrader.keadm.adding.application import CONFIG_SUFFIXES
from modules.upgrader.keadm.adding.findings import Finding, Report, outermost
from modules.upgrader.keadm.adding.running import RunningService

_CREDENTIALS = (".pem", ".crt", ".key")
_NOT_DATA = (
    *("/dev", "/etc", "/proc", "/run", "/sys", "/usr/lib", "/usr/share"),
    *("/tmp", "/var/cache", "/var/log", "/var/tmp"),  # noqa: S108 - nothing is written there
)
_TRANSIENT_SUFFIXES = (".log", ".pid", ".lock", ".out")
_TRANSIENT_DIRECTORIES = ("log", "logs", "cache", "tmp", "temp")
_SETTINGS_NAME = re.compile(r"\.env|.*\.env|(?:local_)?(?:conf|config|settings|etc)(?:\..*)?")
_STORE_SETTING = re.compile(
    r"""^[^#\n]{0,200}?(?:data|stor|persist|state|db|\bdir)[\w.-]{0,30}["']?[:= \t]{1,40}+["']?(/[^\s"',;}]+)""",
    re.IGNORECASE | re.MULTILINE,
)
_MAX_CONFIG_SIZE = 1024 * 1024
_MAX_CONFIG_FILES = 50


class OwnPaths:
    """Examines the paths that one service names and uses. `entry` says which files are its application."""

    def __init__(self, service: RunningService, entry: NamedTarget, report: Report) -> None:
        self._service = service
        self._entry = entry
        self._report = report
        self._program = Path(entry.executable or "")
        self._directory = Path(entry.directory).resolve() if entry.directory else None
        self._names = list(dict.fromkeys((service.name.partition("@")[0], self._program.stem)))
        """The names under which the service's files are expected: that of its unit, and that of its program."""

    # ---- Configuration ----------------------------------------------------------------------------------------------

    def configuration(self) -> list[Finding]:
        """Return the files that the command names, and then those in the usual places."""
        candidates = (*self._named_configuration(), *self._usual_configuration(), *self._settings_in_application())
        return outermost(self._own(filter(None, map(self._as_settings, candidates))))

    def _as_settings(self, finding: Finding) -> Finding | None:
        """Return a finding under the path by which a target can name it as settings, or None if it cannot."""
        link = Path(self._entry.link) if self._entry.link else None
        if link is None or link not in finding.path.parents:
            return finding if self._is_apart(finding.path) else None
        real = finding.path.resolve()
        if self._is_apart(real):
            return finding._replace(path=real)
        if link.resolve() not in real.parents or self._program.resolve().is_relative_to(real):
            return None
        return finding._replace(path=link / real.relative_to(link.resolve()))

    def named_in_application(self) -> Iterator[Finding]:
        """Yield the files of settings and keys that the unit names among the release's, even if they are shared."""
        top = self._entry.directory or self._entry.link
        for flag, finding in self._named_paths():
            path = finding.path
            is_users = _looks_like_settings(flag, path) or path.suffix in _CREDENTIALS
            if (
                top
                and is_users
                and path.is_relative_to(top)
                and path.is_file()
                and (named := self._as_settings(finding))
            ):
                yield named

    def _named_configuration(self) -> Iterator[Finding]:
        """Yield the configuration that the command or a variable names, and report the files that are left out."""
        for flag, finding in self._named_paths():
            path = finding.path
            looks_like_configuration = _looks_like_settings(flag, path)
            may_be_configuration = looks_like_configuration or path.is_relative_to("/etc")
            if path in self._service.written or not may_be_configuration:
                continue
            if path.suffix in _CREDENTIALS:
                self._leave_out(path, "a rollback must not bring back an expired certificate")
            elif str(path) in self._service.named_by_others:
                self._leave_out(path, f"{self._service.named_by_others[str(path)]}.service uses it too")
            elif looks_like_configuration or any(name in str(path) for name in self._names):
                yield finding
            else:
                self._leave_out(path, self._why_shared(path) or "nothing shows that it is this service's own")

    def _usual_configuration(self) -> Iterator[Finding]:
        places = [Finding(path, "the unit declares it") for path in self._service.configuration_directories]
        for name, suffix in itertools.product(self._names, ("", *CONFIG_SUFFIXES)):
            places.append(Finding(Path("/etc", name + suffix), "it is in /etc under the service's name"))
        for path, evidence in places:
            inside = list(path.iterdir()) if path.is_dir() else []
            if path.exists():
                yield Finding(inside[0] if len(inside) == 1 else path, evidence)  # A job can edit only a file.
        for path in map(Path, self._service.unit.environment_files):
            if path.exists():
                yield Finding(path, "the unit reads variables from it")

    def _settings_in_application(self) -> Iterator[Finding]:
        """Yield the settings within the application's directory, which a release's defaults must not replace."""
        if self._directory is None:
            return
        if self._directory.parent.name == "node_modules":  # npm replaces a whole package, so it holds no settings.
            return
        for path in sorted(self._directory.iterdir()):
            if not _has_name_of_settings(path):
                continue
            files = itertools.islice(path.rglob("*"), _MAX_CONFIG_FILES) if path.is_dir() else (path,)
            if any(file.suffix in CODE_SUFFIXES for file in files):
                self._report.doubts.append(
                    f"{path} may be your settings or the application's code. If it is yours, list it in `files` "
                    "and `configFiles`, or else it counts as a file of the release."
                )
            else:
                yield Finding(path, "it is in the application's directory, and is named like settings")

    # ---- Data -------------------------------------------------------------------------------------------------------

    def data(self, configuration: Sequence[Path]) -> list[Finding] | None:
        """Return all places in which the service keeps its state, or None if only a part of that is known.

        A store is a directory or an SQLite file that holds state as a whole. The stores that the unit and the
        configuration point to come first. Each file that the service writes outside them must then lead to a further
        store.
        """
        candidates = [*self._declared_stores(), *self._configured_stores(configuration)]
        stores = self._own(
            finding
            for finding in candidates
            if finding.path.is_dir() and self._may_be_data(finding.path, configuration)
        )
        for file in self._written_state(configuration):
            if any(file.is_relative_to(store.path.resolve()) for store in stores):
                continue
            store = self._store_of(file)
            if store is None or not self._may_be_data(store, configuration) or self._why_shared(store):
                self._report.doubts.append(
                    f"The service writes {file}, but nothing shows where that store begins, so no data is proposed. "
                    "If a rollback should rewind the data, name the whole store in `database`."
                )
                return None
            stores.append(Finding(store, "the service has it open" if store == file else f"the service writes {file}"))
        return outermost(stores)

    def written_in_application(self) -> list[Finding]:
        """Return the entries of the application's directory in which the service has a file open for writing."""
        written = (file for file in self._service.written if not may_be_log(str(file)))  # It goes with its database.
        if self._entry.link:
            entries = list(self._entries_below(Path(self._entry.link), written))
        else:
            entries = [entry for entry in map(self._entry_of_application, written) if entry and self._is_apart(entry)]
        return outermost(Finding(entry, "the service writes there") for entry in entries)

    @staticmethod
    def _entries_below(link: Path, files: Iterable[Path]) -> Iterator[Path]:
        """Yield the directories for logs and caches at the top of `link` that hold these files."""
        top = link.resolve()
        names = (file.relative_to(top).parts[0] for file in files if top in file.parents)
        return (link / name for name in names if name in _TRANSIENT_DIRECTORIES)

    def _declared_stores(self) -> Iterator[Finding]:
        service = self._service
        yield from (Finding(path, "the unit lets the service write there") for path in service.state_directories)
        yield from (finding for _, finding in self._named_paths() if not self._holds_code(finding.path))
        yield from (Finding(path, "it is the service's working directory") for path in service.directories)
        yield from (
            Finding(Path("/var/lib", name), "it is in /var/lib under the service's name") for name in self._names
        )
        with contextlib.suppress(KeyError):
            home = Path(pwd.getpwnam(service.unit.user).pw_dir)
            if home.parent == Path("/var/lib"):
                yield Finding(home, "it is the home of the service's user")
            yield from (
                Finding(home / f".{name}", "it is in the user's home under the service's name") for name in self._names
            )
            if self._directory:
                yield Finding(
                    home / f".{self._directory.name}", "it is in the user's home under the application's name"
                )

    def _configured_stores(self, configuration: Sequence[Path]) -> Iterator[Finding]:
        """Yield the paths that settings such as `store_dir` name."""
        files = itertools.chain.from_iterable(path.rglob("*") if path.is_dir() else (path,) for path in configuration)
        for file in itertools.islice(files, _MAX_CONFIG_FILES):
            with contextlib.suppress(OSError):
                if file.is_file() and file.stat().st_size <= _MAX_CONFIG_SIZE:
                    named = _STORE_SETTING.findall(read_text(file, errors="replace", limit=MAX_LARGE_BYTES))
                    yield from (Finding(Path(path), f"{file} names it") for path in named)

    def _written_state(self, configuration: Sequence[Path]) -> Iterator[Path]:
        """Yield the files that the service has open for writing, without logs and other transient ones."""
        for file in self._service.written:
            entry = self._entry_of_application(file)
            is_transient = file.suffix in _TRANSIENT_SUFFIXES or (entry and entry.name in _TRANSIENT_DIRECTORIES)
            is_sqlite_log = database_of(file.name)
            if not (is_transient or is_sqlite_log or _is_in_place_without_data(file, configuration)):
                yield file

    def _store_of(self, file: Path) -> Path | None:
        """Return the store that a written file belongs to, or None if that is unclear.

        The store is the outermost directory that is evidently the service's own, or else the file if it is SQLite.
        """
        entry = self._entry_of_application(file)
        if entry and entry != file:
            return entry
        directories = itertools.takewhile(
            lambda path: not is_common_directory(path) and self._is_apart(path), file.parents
        )
        own = [path for path in directories if path.parent == Path("/var/lib") or path.name.lstrip(".") in self._names]
        if own:
            return own[-1]
        return file if is_database(str(file)) else None

    def _may_be_data(self, path: Path, configuration: Sequence[Path]) -> bool:
        """Return False for the release's files, the configuration, and places for logs, caches or temporary files."""
        real = path.resolve()
        entry = self._entry_of_application(real)
        if entry and entry.name in _TRANSIENT_DIRECTORIES:
            return False
        return self._is_apart(path) and not _is_in_place_without_data(real, configuration)

    def _holds_code(self, path: Path) -> bool:
        """Return whether a directory of the application has its code, so that a release must replace it."""
        if self._entry_of_application(path.resolve()) is None or not path.is_dir():
            return False
        return any(file.suffix in CODE_SUFFIXES for file in itertools.islice(path.rglob("*"), _MAX_CONFIG_FILES))

    # ---- Both -------------------------------------------------------------------------------------------------------

    def _named_paths(self) -> Iterator[tuple[str, Finding]]:
        """Yield each existing path in the arguments and the variables, with the flag or the variable that names it."""
        service = self._service
        arguments = [*itertools.pairwise(service.command), *itertools.pairwise(service.process_command)]
        named = [(before, argument, "the command names it") for before, argument in arguments]
        for variable, value in service.environment.items():
            if re.search("CONF|DATA|STATE|STOR|DB", variable):
                named.append((variable, value, f"the variable {variable} names it"))
        for before, argument, evidence in named:
            # The flag is either part of the argument, as in `--config=FILE`, or the word before it.
            flag, _, value = argument.rpartition("=")
            path = service.find(value)
            if path is None:
                continue
            # If the working directory is the root, a mere word such as `run` would be taken for a path.
            looks_like_path = "/" in value or "." in value
            if looks_like_path or path.parent != Path("/"):
                yield (flag or before).lower(), Finding(path, evidence)

    def _entry_of_application(self, path: Path) -> Path | None:
        """Return the file or directory at the top of the application's directory that contains this path."""
        if self._directory is None or self._directory not in path.parents:
            return None
        return self._directory / path.relative_to(self._directory).parts[0]

    def _is_apart(self, path: Path) -> bool:
        """Return whether a path is clear of the release's files and the interpreter, and is no common directory."""
        real = path.resolve()
        programs = [Path(place).resolve() for place in (self._entry.link or self._program, self._service.binary)]
        overlaps = any(place.is_relative_to(real) or real.is_relative_to(place) for place in programs)
        return not (overlaps or is_common_directory(real))

    def _own(self, candidates: Iterable[Finding]) -> list[Finding]:
        """Return the candidates that are not shared, and report the others."""
        own = []
        for finding in candidates:
            if reason := self._why_shared(finding.path):
                self._leave_out(finding.path, reason)
            else:
                own.append(finding)
        return own

    def _why_shared(self, path: Path) -> str | None:
        return why_shared(path, self._names, self._program)

    def _leave_out(self, path: Path, reason: str) -> None:
        self._report.state(Finding(path, reason), "left out")


def _looks_like_settings(flag: str, path: Path) -> bool:
    return "conf" in flag or "settings" in flag or flag == "-c" or path.suffix in CONFIG_SUFFIXES


def _is_in_place_without_data(path: Path, configuration: Sequence[Path]) -> bool:
    """Return whether the path lies within the configuration, or in a directory such as `/run` or `/var/log`."""
    return any(path.is_relative_to(place) for place in (*map(Path, _NOT_DATA), *configuration))


def _has_name_of_settings(path: Path) -> bool:
    """Return whether the name is like that of settings, and not that of a project's own file, such as a lock file."""
    is_of_project = path.name in PROJECT_FILES or re.search(r"lock|tsconfig|^\.(?!env)|compose|^pyvenv", path.name)
    return not is_of_project and bool(_SETTINGS_NAME.fullmatch(path.name) or path.suffix in CONFIG_SUFFIXES)

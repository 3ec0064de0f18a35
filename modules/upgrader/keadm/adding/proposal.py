"""Proposes a target's program, configuration, data and probe from what its running service shows."""

import contextlib
import itertools
import pwd
import re
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from msgspec.structs import replace

from beehive.errors import RejectedError
from modules.upgrader.config import NamedTarget, Probe
from modules.upgrader.host.pathset.places import SYSTEM_DIRECTORIES
from modules.upgrader.keadm.adding.running import RunningService

_INTERPRETER = re.compile(r"(?:(?:ba|da|a|k|z)?sh|python|pypy|perl|ruby|php|lua|node|nodejs|java|dotnet|mono)[0-9.]*+")
_CONFIG_SUFFIXES = (".conf", ".cfg", ".cnf", ".ini", ".json", ".properties", ".toml", ".xml", ".yaml", ".yml")
_CREDENTIALS = (".pem", ".crt", ".key")
"""A rollback must not bring back an expired certificate."""
_NOT_DATA = (
    *("/dev", "/etc", "/proc", "/run", "/sys", "/usr/lib", "/usr/share"),
    *("/tmp", "/var/cache", "/var/log", "/var/tmp"),  # noqa: S108 - nothing is written there
)
_TRANSIENT = (".log", ".pid", ".lock", ".out")
_FIRST_EPHEMERAL_PORT = 32768


def propose(service: RunningService) -> NamedTarget:
    """Return the program and its configuration. Raises RejectedError if the program cannot be told."""
    entry = _program(service)
    executable = Path(entry.executable or "")
    link = next((one for one in executable.parents if one.is_symlink() and not _is_shared(one.resolve())), None)
    entry = replace(entry, link=str(link)) if link else replace(entry, companions=_libraries(executable) or None)
    found = [path for path in _configuration(service, executable) if _is_apart(path, entry)]
    config, *more = [str(path) for path in _outermost(found)] or [""]
    return replace(entry, config=config or None, files=tuple(more) or None)


def _program(service: RunningService) -> NamedTarget:
    started = service.find(service.command[0])
    if not _is_interpreted(service):
        return NamedTarget(executable=str(_as_unit_names(service, service.binary)))
    if script := _script_in(service, service.process_command[1:]):
        return NamedTarget(executable=str(_as_unit_names(service, script)), format="any")
    # The process has changed its title, or a launcher has become the interpreter.
    if script := started if started and _is_script(started) else _script_in(service, service.command[1:]):
        return NamedTarget(executable=str(script), format="any", runs_from=(str(service.binary),))
    raise RejectedError(
        f"{service.name}.service runs the interpreter {service.binary}, and names no script or archive; name that file "
        "in its ExecStart=, or write the target by hand with `runsFrom`"
    )


def _is_interpreted(service: RunningService) -> bool:
    first = service.find(service.process_command[1]) if len(service.process_command) > 1 else None
    return bool(_INTERPRETER.fullmatch(service.binary.name) or (first and _is_script(first)))


def _is_script(path: Path) -> bool:
    with contextlib.suppress(OSError):
        if path.is_file():
            with path.open("rb") as file:
                return file.read(2) == b"#!"
    return False


def _script_in(service: RunningService, arguments: Sequence[str]) -> Path | None:
    """Return the first file among an interpreter's arguments. What follows the name of a module is not its own."""
    paths = filter(None, map(service.find, itertools.takewhile(lambda word: word != "-m", arguments)))
    files = (path for path in paths if path.is_file() and path.suffix not in _CONFIG_SUFFIXES)
    return next((path for path in files if not path.samefile(service.binary)), None)


def _as_unit_names(service: RunningService, file: Path) -> Path:
    """The unit's path may lead through a symlink to the installed version."""
    named = filter(None, map(service.find, (*service.command, *service.process_command[:1])))
    return next((path for path in named if path.samefile(file)), file)


def _libraries(executable: Path) -> tuple[str, ...]:
    """A launcher in a virtual environment is the same in every release, whose code is in another directory."""
    top = executable.resolve().parent.parent
    return tuple(map(str, sorted(top.glob("lib/*/site-packages"))[-1:])) if (top / "pyvenv.cfg").is_file() else ()


def _named_paths(service: RunningService) -> Iterator[tuple[str, Path]]:
    """Yield each existing path in the arguments and the variables, with the flag or the variable that names it."""
    pairs = [pair for words in (service.command, service.process_command) for pair in itertools.pairwise(words)]
    pairs += [pair for pair in service.environment.items() if re.search("CONF|DATA|STATE|STOR|DB", pair[0])]
    for before, word in pairs:
        flag, _, value = word.rpartition("=")
        if (path := service.find(value)) and (set(value) & set("/.") or path.parent != Path("/")):
            yield (flag or before).lower(), path


def _names(service: RunningService, executable: Path) -> list[str]:
    return list(dict.fromkeys((service.name.partition("@")[0], executable.stem)))


def _configuration(service: RunningService, executable: Path) -> Iterator[Path]:
    """Yield the files that the command names, and then those in the usual places."""
    for flag, path in _named_paths(service):
        is_config = "conf" in flag or flag == "-c" or path.suffix in _CONFIG_SUFFIXES or path.is_relative_to("/etc")
        if is_config and path not in service.written and path.suffix not in _CREDENTIALS:
            yield path
    usual = (Path("/etc", name + suffix) for name in _names(service, executable) for suffix in ("", *_CONFIG_SUFFIXES))
    for path in filter(Path.exists, (*service.configuration_directories, *usual)):
        inside = list(path.iterdir()) if path.is_dir() else []
        yield inside[0] if len(inside) == 1 else path  # A configuration job can edit only a file.
    yield from (Path(one) for one in service.unit.environment_files if one != "/etc/environment" and Path(one).exists())


def find_data(service: RunningService, entry: NamedTarget) -> list[Path]:
    """Return the directories and files in which the service seems to keep its state."""
    usual = [Path("/var/lib", name) for name in _names(service, Path(entry.executable or ""))]
    with contextlib.suppress(KeyError):
        home = Path(pwd.getpwnam(service.unit.user).pw_dir)
        usual += [home] if home.parent == Path("/var/lib") else []
    directories = [
        *service.state_directories,
        *(path for _, path in _named_paths(service)),
        *service.directories,
        *usual,
    ]
    written = [path for path in service.written if path.suffix not in _TRANSIENT]
    found = (*filter(Path.is_dir, directories), *(path.parent for path in written), *written)
    configuration = [one for one in (entry.config, *(entry.files or ())) if one]
    return _outermost(
        path
        for path in found
        if _is_apart(path, entry) and not any(map(path.resolve().is_relative_to, (*_NOT_DATA, *configuration)))
    )


def _is_apart(path: Path, entry: NamedTarget) -> bool:
    """Return whether the path holds neither other services' files nor the release's, and is no part of the release."""
    real, release = path.resolve(), (entry.link or entry.executable or "", *(entry.companions or ()))
    places = [Path(one).resolve() for one in release]
    return not (_is_shared(real) or any(one.is_relative_to(real) or real.is_relative_to(one) for one in places))


def _is_shared(path: Path) -> bool:
    return (
        str(path) in SYSTEM_DIRECTORIES
        or str(path) in ("/root", "/srv", "/mnt", "/media")
        or path.parent == Path("/home")
    )


def _outermost(paths: Iterable[Path]) -> list[Path]:
    """Return the paths in their order, without repetitions and without those that lie within another."""
    found: dict[Path, Path] = {}
    for path in paths:
        found.setdefault(path.resolve(), path)
    return [path for real, path in found.items() if found.keys().isdisjoint(real.parents)]


def possible_probes(service: RunningService) -> Iterator[Probe]:
    """Yield a probe for each port, the lowest first. A port that the kernel has chosen changes at the next start."""
    for address, port in sorted(service.listeners, key=lambda listener: listener[::-1]):
        if port < _FIRST_EPHEMERAL_PORT or any(str(port) in word for word in service.command):
            for host in ("127.0.0.1", "::1") if address in ("0.0.0.0", "::") else (address,):  # noqa: S104 - nothing is bound
                yield Probe(tcp=f"[{host}]:{port}" if ":" in host else f"{host}:{port}")

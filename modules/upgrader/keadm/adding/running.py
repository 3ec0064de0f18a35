"""Reads what a running service shows of itself: its unit, its command line, its open files and its ports."""

import contextlib
import ipaddress
import os
import shutil
import stat
import struct
from collections.abc import Iterator, Sequence
from pathlib import Path

from msgspec import Struct

from beehive.errors import RejectedError
from beehive.files import MAX_LARGE_BYTES, read_bytes, read_text
from modules.upgrader.host.host import Host
from modules.upgrader.host.services import systemd
from modules.upgrader.host.services.command_line import directory_of, environment_files, environment_of, expand
from modules.upgrader.host.services.service import Service, Unit
from modules.upgrader.host.services.sharing import processes_of_services

_LOCAL_ADDRESS_COLUMN = 1
_STATE_COLUMN = 3
_INODE_COLUMN = 9
_LISTENING = "0A"
"""The columns of /proc/net/tcp, and the state of a listening socket there."""
_SEARCH_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_CONTAINER_TOOLS = ("docker", "docker-compose", "podman", "podman-compose", "nerdctl", "conmon")


class RunningService(Struct, frozen=True, kw_only=True):
    """The facts from which a target is proposed. The commands and the variables can hold secrets."""

    name: str
    unit: Unit = Unit()
    binary: Path
    """The file that the main process executes, which may be an interpreter."""
    command: tuple[str, ...] = ()
    """The unit's command, with its variables substituted."""
    process_command: tuple[str, ...] = ()
    """The command of the main process. A program can overwrite it."""
    environment: dict[str, str] = {}
    directories: tuple[Path, ...] = (Path("/"),)
    """The working directory of the unit, and that of the process."""
    state_directories: tuple[Path, ...] = ()
    configuration_directories: tuple[Path, ...] = ()
    written: tuple[Path, ...] = ()
    """The files that the service's processes have open for writing."""
    loaded: tuple[Path, ...] = ()
    """The files that the main process has mapped or open, such as its libraries."""
    named_by_others: dict[str, str] = {}
    """The absolute paths in the commands of other programs' services, each with the name of one such service."""
    listeners: tuple[tuple[str, int], ...] = ()

    def find(self, argument: str) -> Path | None:
        """Return the existing path that a word of a command names, without resolving its symlinks."""
        if not argument:
            return None
        for directory in self.directories:
            path = os.path.normpath(directory / argument)
            if os.path.exists(path):  # noqa: PTH110 - `Path.exists` raises for a word that is too long for a name
                return Path(path)
        return None

    def started(self) -> Path | None:
        """Return the file that the unit starts, also if it lets `env` search for that."""
        if Path(self.command[0]).name != "env":
            return self.find(self.command[0])
        name = next(
            (argument for argument in self.command[1:] if "=" not in argument and not argument.startswith("-")), ""
        )
        path = shutil.which(name, path=self.environment.get("PATH", _SEARCH_PATH))
        return Path(path) if path else None


def observe(host: Host, name: str) -> RunningService:
    """Describe the service with this name. Raises RejectedError, UnavailableError or OSError."""
    service = Service(name)
    properties = ("LoadState", "TriggeredBy", "StateDirectory", "ConfigurationDirectory", "ReadWritePaths")
    (shown,) = systemd.show_units([systemd.unit_name(service)], *properties)
    if shown.get("LoadState") == "not-found":
        raise RejectedError(
            f"This host has no {name}.service. A user's unit, as with `systemctl --user`, cannot be a target; "
            "list the system's services with: systemctl --type service"
        )
    name = shown["Id"].removesuffix(".service")  # The given name may be an alias.
    unit = host.services.unit(service)
    pid = host.services.status(service).pid
    if problem := why_unsupported(name, unit, shown, has_process=bool(pid)):
        raise RejectedError(problem)
    binary = Path(f"/proc/{pid}/exe").readlink()
    if not (binary.exists() and binary.samefile(f"/proc/{pid}/exe")):
        raise RejectedError(
            f"{name}.service runs {binary}, which is no file of this host; if it was replaced, restart it"
        )
    environment = environment_of(unit, environment_files(unit, host.layout))
    pids = {pid, *(member_pid for member_pid, owner in processes_of_services() if owner == name)}
    opened = [file for member in sorted(pids) for file in _open_files(member, for_writing=True)]
    return RunningService(
        name=name,
        unit=unit,
        binary=binary,
        command=tuple(expand((unit.starts, *unit.argv[1:]), environment)),
        process_command=tuple(
            os.fsdecode(read_bytes(Path(f"/proc/{pid}/cmdline"), limit=MAX_LARGE_BYTES)).rstrip("\0").split("\0")
        ),
        environment=environment,
        directories=(Path(directory_of(unit)), Path(f"/proc/{pid}/cwd").readlink()),
        state_directories=_paths("/var/lib", shown, "StateDirectory", "ReadWritePaths"),
        configuration_directories=_paths("/etc", shown, "ConfigurationDirectory"),
        written=tuple(
            Path(opened_name) for opened_name in opened if opened_name.startswith("/") and Path(opened_name).is_file()
        ),
        loaded=tuple(Path(file) for file in (*_mapped_files(pid), *_open_files(pid)) if file.startswith("/")),
        named_by_others=dict(_paths_of_other_services(name, binary)),
        # A socket that systemd holds accepts connections whatever the service does.
        listeners=tuple(_listeners(list(set(opened) - set(_open_files(1, for_writing=True))))),
    )


def why_unsupported(name: str, unit: Unit, shown: dict[str, str], *, has_process: bool) -> str | None:
    """Return why a service cannot be examined or cannot be a target. `shown` has its properties from systemd."""
    first_words = (unit.starts, *unit.argv[:3])
    tool = next((word for word in first_words if Path(word).name in _CONTAINER_TOOLS), None)
    if tool:
        return (
            f"{name}.service starts containers with {tool}. Containers and Compose projects cannot be targets, because "
            "their programs are in images; upgrade them by changing the image's tag"
        )
    if name.startswith("user@"):
        return f"{name}.service manages a user's units, which cannot be targets; make the service a unit of the system"
    timer = next((trigger for trigger in systemd.names_in(shown, "TriggeredBy") if trigger.endswith(".timer")), None)
    if timer and (unit.kind == "oneshot" or not has_process):
        return (
            f"{name}.service is a job that {timer} starts. Such a job cannot be a target, because only a service that "
            "keeps running can be verified"
        )
    if unit.kind == "oneshot":
        return f"{name}.service has Type=oneshot. Only a service that keeps running can be verified and be a target"
    if has_process:
        return None
    if systemd.is_active(shown):
        return f"{name}.service is active, but has no main process to examine; give a unit of Type=forking a PIDFile="
    return f"{name}.service is not running, so it has no main process to examine; start it with: systemctl start {name}"


def _paths(base: str, unit: dict[str, str], *properties: str) -> tuple[Path, ...]:
    """Return the paths in the unit's properties. systemd allows `-` or `+` before each, and `:LINK` after it."""
    paths = []
    for entry in sorted(systemd.names_in(unit, *properties)):
        path, _, _ = entry.lstrip("-+").partition(":")
        paths.append(Path(base, path))
    return tuple(paths)


def _mapped_files(pid: int) -> Iterator[str]:
    with contextlib.suppress(OSError):
        lines = os.fsdecode(read_bytes(Path(f"/proc/{pid}/maps"), limit=MAX_LARGE_BYTES)).splitlines()
        # The sixth and last column of a line is the file's path.
        yield from dict.fromkeys(line.split(maxsplit=5)[-1] for line in lines)


def _paths_of_other_services(name: str, binary: Path) -> Iterator[tuple[str, str]]:
    """Yield each absolute path in the command of another service, with its name. Instances of one unit count as one."""
    for pid, service in processes_of_services():
        if service.partition("@")[0] == name.partition("@")[0] or service.startswith("user@"):
            continue
        with contextlib.suppress(OSError):
            if not binary.samefile(f"/proc/{pid}/exe"):
                words = os.fsdecode(read_bytes(Path(f"/proc/{pid}/cmdline"), limit=MAX_LARGE_BYTES)).split("\0")
                values = (argument.rpartition("=")[2] for argument in words)
                yield from ((value, service) for value in values if value.startswith("/"))


def _open_files(pid: int, *, for_writing: bool = False) -> Iterator[str]:
    """Yield the names of the process's files and sockets, except for its standard streams."""
    with contextlib.suppress(OSError):
        for descriptor in Path(f"/proc/{pid}/fd").iterdir():
            with contextlib.suppress(OSError):
                is_writable = descriptor.lstat().st_mode & stat.S_IWUSR
                if int(descriptor.name) > 2 and (is_writable or not for_writing):
                    yield str(descriptor.readlink())


def _listeners(opened: Sequence[str]) -> Iterator[tuple[str, int]]:
    """Yield the address and port of those sockets that listen in the host's network namespace."""
    for table in Path("/proc/self/net").glob("tcp*"):
        rows = read_text(table, limit=MAX_LARGE_BYTES).splitlines()[1:]  # The first line has the headings.
        for row in rows:
            fields = row.split()
            if fields[_STATE_COLUMN] == _LISTENING and f"socket:[{fields[_INODE_COLUMN]}]" in opened:
                address, _, port = fields[_LOCAL_ADDRESS_COLUMN].partition(":")
                yield _decode_address(address), int(port, 16)


def _decode_address(hexadecimal: str) -> str:
    """Convert an address of /proc/net/tcp, which the kernel prints as 32-bit words in the host's byte order."""
    words = [int(hexadecimal[at : at + 8], 16) for at in range(0, len(hexadecimal), 8)]
    ip = ipaddress.ip_address(struct.pack(f"={len(words)}I", *words))
    return str(getattr(ip, "ipv4_mapped", None) or ip)

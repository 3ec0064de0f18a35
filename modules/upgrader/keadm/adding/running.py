"""Reads what a running service shows of itself: its unit, its command line, its open files and its ports."""

import contextlib
import ipaddress
import os
import stat
import struct
from collections.abc import Iterator, Sequence
from pathlib import Path

from msgspec import Struct

from beehive.errors import RejectedError
from modules.upgrader.host.host import Host
from modules.upgrader.host.services import systemd
from modules.upgrader.host.services.command_line import directory_of, environment_files, environment_of, expand
from modules.upgrader.host.services.service import Service, Unit
from modules.upgrader.host.services.sharing import processes_of_services

_LISTENING = "0A"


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
    listeners: tuple[tuple[str, int], ...] = ()

    def find(self, word: str) -> Path | None:
        """Return the existing path that a word of a command names, without resolving its symlinks."""
        paths = (os.path.normpath(directory / word) for directory in self.directories if word)
        return next(map(Path, filter(os.path.exists, paths)), None)


def observe(host: Host, name: str) -> RunningService:
    """Describe the service with this name. Raises RejectedError, UnavailableError or OSError."""
    service = Service(name)
    (shown,) = systemd.show_units(
        [systemd.unit_name(service)], "LoadState", "StateDirectory", "ConfigurationDirectory", "ReadWritePaths"
    )
    if shown.get("LoadState") == "not-found":
        raise RejectedError(f"This host has no {name}.service; list its services with: systemctl --type service")
    name = shown["Id"].removesuffix(".service")  # The given name may be an alias.
    unit, pid = host.services.unit(service), host.services.status(service).pid
    if not pid:
        raise RejectedError(
            f"{name}.service has no main process to examine; start it, and give a unit of Type=forking a PIDFile="
        )
    binary = Path(f"/proc/{pid}/exe").readlink()
    if not (binary.exists() and binary.samefile(f"/proc/{pid}/exe")):
        raise RejectedError(
            f"{name}.service runs {binary}, which is no file of this host; if it was replaced, restart it"
        )
    environment = environment_of(unit, environment_files(unit, host.layout))
    pids = {pid, *(one for one, owner in processes_of_services() if owner == name)}
    opened = [one for pid in sorted(pids) for one in _open_for_writing(pid)]
    return RunningService(
        name=name,
        unit=unit,
        binary=binary,
        command=tuple(expand((unit.starts, *unit.argv[1:]), environment)),
        process_command=tuple(os.fsdecode(Path(f"/proc/{pid}/cmdline").read_bytes()).rstrip("\0").split("\0")),
        environment=environment,
        directories=(Path(directory_of(unit)), Path(f"/proc/{pid}/cwd").readlink()),
        state_directories=_paths("/var/lib", shown, "StateDirectory", "ReadWritePaths"),
        configuration_directories=_paths("/etc", shown, "ConfigurationDirectory"),
        written=tuple(Path(one) for one in opened if one.startswith("/") and Path(one).is_file()),
        # A socket that systemd holds accepts connections whatever the service does.
        listeners=tuple(_listeners(list(set(opened) - set(_open_for_writing(1))))),
    )


def _paths(base: str, unit: dict[str, str], *properties: str) -> tuple[Path, ...]:
    return tuple(Path(base, one.lstrip("-+").partition(":")[0]) for one in sorted(systemd.names_in(unit, *properties)))


def _open_for_writing(pid: int) -> Iterator[str]:
    """Yield the names of the process's files and sockets, except for its standard streams."""
    with contextlib.suppress(OSError):
        for descriptor in Path(f"/proc/{pid}/fd").iterdir():
            with contextlib.suppress(OSError):
                if int(descriptor.name) > 2 and descriptor.lstat().st_mode & stat.S_IWUSR:
                    yield str(descriptor.readlink())


def _listeners(opened: Sequence[str]) -> Iterator[tuple[str, int]]:
    """Yield the address and port of those sockets that listen in the host's network namespace."""
    for table in Path("/proc/self/net").glob("tcp*"):
        for fields in map(str.split, table.read_text().splitlines()[1:]):
            if fields[3] == _LISTENING and f"socket:[{fields[9]}]" in opened:
                address, _, port = fields[1].partition(":")
                words = [int(address[at : at + 8], 16) for at in range(0, len(address), 8)]
                found = ipaddress.ip_address(struct.pack(f"={len(words)}I", *words))
                yield str(getattr(found, "ipv4_mapped", None) or found), int(port, 16)

"""Finds the other services that run a target's program, and would go on with the old version after an upgrade."""

import contextlib
import re
from collections.abc import Iterator
from pathlib import Path

from beehive.errors import RejectedError
from beehive.files import read_text
from modules.upgrader.host import view
from modules.upgrader.host.host import Host
from modules.upgrader.host.services import script
from modules.upgrader.host.services.service import Service

_UNIT = re.compile(r"/([^/\n]{1,255})\.service$", re.MULTILINE)


def sharing_services(host: Host) -> list[str]:
    """Return the services whose main process runs the program or a companion. Raises UnavailableError."""
    if not (host.layout.is_own and host.has_systemd):
        return []
    programs = {view.real(path) for path in (host.layout.executable, *host.layout.companions)}
    sharing = []
    for pid, name in processes_of_services():
        if name != host.service.name and not programs.isdisjoint(_files_run_by(host, pid)):
            with contextlib.suppress(RejectedError):  # A name that Beehive cannot use is still reported.
                status = host.services.status(Service(name))
                if status.pid != pid or status.starting:
                    continue  # It is a client, or a task that will end.
            sharing.append(name)
    return sorted(set(sharing))


def processes_of_services() -> Iterator[tuple[int, str]]:
    """Yield the ID of each process that belongs to a service, with the service's name."""
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if names := _UNIT.findall(read_text(process / "cgroup", errors="replace")):
                yield int(process.name), names[-1]


def _files_run_by(host: Host, pid: int) -> Iterator[Path]:
    with contextlib.suppress(OSError):
        if Path(f"/proc/{pid}/root").samefile("/"):  # In a container, the same path is another file.
            yield Path(str(Path(f"/proc/{pid}/exe").readlink()).removesuffix(" (deleted)"))
            if host.config.target.format != "elf":
                yield from script.named_files(pid)

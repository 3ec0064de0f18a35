"""Finds the other services that run a target's code, and would go on with the old version after an upgrade."""

import contextlib
import re
from collections.abc import Iterator
from fnmatch import fnmatchcase
from pathlib import Path

from beehive.errors import RejectedError
from beehive.files import read_text
from modules.upgrader.host import view
from modules.upgrader.host.application.contents import is_code
from modules.upgrader.host.host import Host
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.services import script
from modules.upgrader.host.services.command_line import directory_of
from modules.upgrader.host.services.service import Service, Status

_UNIT = re.compile(r"/([^/\n]{1,255})\.service$", re.MULTILINE)


def sharing_services(host: Host) -> list[str]:
    """Return the services whose main process runs code that the target replaces. Raises UnavailableError."""
    layout = host.layout
    if not (layout.is_own and host.has_systemd):
        return []
    programs = {view.real(path) for path in (layout.executable, *layout.companions)}
    directories = [view.real(path) for path in _directories(layout)]
    is_script = host.config.target.format != "elf"
    interpreter = _binary_of(host.services.status(host.service).pid) if is_script else None
    sharing = set()
    for pid, name in processes_of_services():
        if name == host.service.name or name in sharing or not (binary := _binary_of(pid)):
            continue
        words = list(script.named_paths(pid)) if is_script else []
        if binary == interpreter:  # The process may have replaced its command line with a title.
            words += _named_by_unit(host, name)
        # The Python of a virtual environment is a symlink that leads out of it, so both ends count.
        files = {binary, *map(view.real, words), *(view.real(word.parent) / word.name for word in words)}
        is_affected = not programs.isdisjoint(files) or (
            any(_is_code_in(directories, file, layout) for file in files)
            and f"{name}.service" not in host.services.dependents(host.service)  # Those are restarted anyway.
        )
        if is_affected:
            with contextlib.suppress(RejectedError):  # A name that Beehive cannot use is still reported.
                status = host.services.status(Service(name))
                if status.pid != pid or status.starting:
                    continue  # It is a client, or a task that will end.
            sharing.add(name)
    return sorted(sharing)


def process_outside_unit(host: Host) -> int | None:
    """Return a process of the target's program that stopping the service would not end. Raises UnavailableError."""
    program = view.real(host.layout.executable)
    of_unit = {pid for pid, name in processes_of_services() if name == host.service.name}
    main = host.services.status(host.service).pid  # A kubelet may move itself to another cgroup.
    for pid in {int(process.name) for process in Path("/proc").glob("[0-9]*")} - of_unit - {main}:
        # A younger process may be one that Beehive is asking for its version.
        if _binary_of(pid) == program and host.age(Status(active=True, pid=pid)) > host.config.version_timeout:
            return pid
    return None


def processes_of_services() -> Iterator[tuple[int, str]]:
    """Yield the ID of each process that belongs to a service, with the service's name."""
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if names := _UNIT.findall(read_text(process / "cgroup", errors="replace")):
                yield int(process.name), names[-1]


def _binary_of(pid: int | None) -> Path | None:
    with contextlib.suppress(OSError):
        if Path(f"/proc/{pid}/root").samefile("/"):  # In a container, the same path is another file.
            return Path(str(Path(f"/proc/{pid}/exe").readlink()).removesuffix(" (deleted)"))
    return None


def _named_by_unit(host: Host, name: str) -> list[Path]:
    with contextlib.suppress(RejectedError):
        unit = host.services.unit(Service(name))
        return [Path(directory_of(unit), word) for word in unit.argv]
    return []


def _directories(layout: Layout) -> Iterator[Path]:
    """Yield the places of a release's code, and that of the launchers which load a companion `site-packages`."""
    yield from filter(None, (layout.directory, layout.link, *layout.companions))
    for companion in layout.companions:
        environment = companion.parent.parent.parent
        if companion.name == "site-packages" and view.seen(environment / "pyvenv.cfg").is_file():
            yield environment / "bin"


def _is_code_in(directories: list[Path], file: Path, layout: Layout) -> bool:
    if not any(map(file.is_relative_to, directories)):
        return False
    if any(fnmatchcase(f"{file}/", f"{view.real(Path(pattern))}/*") for pattern in layout.excluded):
        return False
    with contextlib.suppress(OSError):
        place = view.seen(view.real(file))
        return place.is_file() and is_code(str(file), str(place))
    return False

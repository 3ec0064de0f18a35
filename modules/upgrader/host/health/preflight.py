"""Establishes, without changing anything, that the target can be stopped, replaced and started again.

Each function raises RejectedError with the cause and the remedy. The Check step, keadm and `--dry-run` all call them.
"""

import contextlib
import os
import re
import time
from pathlib import Path, PurePosixPath

from beehive.errors import RejectedError
from modules.upgrader import presets
from modules.upgrader.host import view
from modules.upgrader.host.host import Current, Host
from modules.upgrader.host.kubernetes import kubeadm
from modules.upgrader.host.pathset.disk import Disk
from modules.upgrader.host.services.command_line import directory_of
from modules.upgrader.host.services.service import Service, Unit
from modules.upgrader.host.services.sharing import process_outside_unit, sharing_services

_EXEC_TIMEOUT = 2.0
"""How long a process that has just started may take to execute the program, from a fork or a wrapper."""
_POLL = 0.05
_MAX_SCRIPT = 64 * 1024


def check_target(host: Host) -> Current:
    """Run the checks that need no image, in the same order as a job, and return the current version."""
    check_service(host)
    current = host.current()
    check_replaceable(host)
    return current


def check_service(host: Host) -> None:
    """Require a service that can be restarted, and that runs the file which an upgrade would replace."""
    unit = _check_unit(host)
    if host.layout.is_own and host.has_systemd:
        _check_program_file(host)
        _check_main_process(host, unit)
    name = host.service.name
    executable = host.layout.executable
    setting = host.layout.setting
    other_program = _other_program(host)
    if unit.starts and not _starts_target(host, unit, runs_target=other_program == ""):
        raise RejectedError(
            f"{name}.service starts {unit.starts}, not {executable}", f"set {setting}.executable to the program"
        )
    if other_program:
        raise RejectedError(
            f"{name} runs {other_program}, not {executable}",
            f"{advise_restart(host)}, make a wrapper use exec, or set {setting}.executable or runsFrom",
        )
    _check_sharing(host)
    _check_only_edgecore(host)


def advise_restart(host: Host) -> str:
    """Return the advice to restart the service by hand, with what that costs."""
    is_edgecore = presets.preset_of(host.config.target) == presets.EDGECORE and not host.layout.is_simulated
    return "restart the service" + (" (which can empty its Pods' volumes)" if is_edgecore else "")


def _check_only_edgecore(host: Host) -> None:
    """Require that no EdgeCore runs outside the unit, because it would keep the port and write to the database."""
    is_edgecore = presets.preset_of(host.config.target) == presets.EDGECORE
    if is_edgecore and host.has_systemd and (pid := process_outside_unit(host)):
        name = host.service.name
        raise RejectedError(
            f"EdgeCore runs outside {name}.service", f"end process {pid}, and run: systemctl start {name}"
        )


def _check_program_file(host: Host) -> None:
    """Require that the program's file can be read, and is a binary if the target's `format` says so.

    Neither is required while the service still runs a program that was replaced on the disk. The running program is
    then the one that counts, and the one that is backed up.
    """
    executable = host.layout.executable
    setting = host.layout.setting
    try:
        with view.seen(executable).open("rb") as file:
            head = file.read(4)
    except OSError as error:
        if host.replaced_executable(host.status()):
            return
        raise RejectedError(
            f"{executable} cannot be read: {error.strerror}", f"correct {setting}.executable"
        ) from error
    if host.config.target.format == "elf" and head != b"\x7fELF" and not host.replaced_executable(host.status()):
        raise RejectedError(f"{executable} is not a binary", f"for a script or an archive, set {setting}.format to any")


def _check_main_process(host: Host, unit: Unit) -> None:
    """Raise RejectedError if the unit has no main process, because nothing would show that the new version runs."""
    status = host.services.status(host.service)
    is_running_steadily = status.active and not status.starting and not status.signal and status.exit_code is None
    has_untracked_daemon = unit.kind == "forking" and is_running_steadily and not status.pid
    if unit.kind == "oneshot" or has_untracked_daemon:
        raise RejectedError(
            f"{host.service.name}.service has no main process that could be verified",
            "give it Type=simple, or Type=forking with PIDFile=",
        )


def unlisted_services(host: Host, version: str) -> RejectedError | None:
    """Return the refusal if services that `alsoRestart` does not list would stay on `version`."""
    layout = host.layout
    if unlisted := [name for name in sharing_services(host) if name not in layout.also_restart]:
        return RejectedError(
            f"{', '.join(unlisted)} would go on running {version}",
            f"add `alsoRestart: [{', '.join((*layout.also_restart, *unlisted))}]` to {layout.setting}",
        )
    return None


def _check_sharing(host: Host) -> None:
    """Require that `alsoRestart` lists all other services that run the program."""
    layout = host.layout
    if refusal := unlisted_services(host, "the old version"):
        raise refusal
    if not host.has_systemd:
        return
    for name in layout.also_restart:
        sibling = host.with_service(Service(name))
        if sibling.status().active:
            _check_main_process(sibling, _check_unit(sibling))


def kubeadm_advice(host: Host) -> str:
    """Return a warning if the target is only the kubelet of a node that kubeadm manages, or else an empty string."""
    is_partial = is_kubelet(host) and not host.layout.runs_kubeadm and kubeadm.is_managed(host.layout)
    return "kubeadm manages this node: use the target kubernetes, which runs kubeadm upgrade" if is_partial else ""


def is_kubelet(host: Host) -> bool:
    """Return whether the target's service is a kubelet."""
    return presets.preset_of(host.config.target) in presets.KUBELETS


def check_rollback(host: Host, digest: str) -> None:
    """Require what restoring the program with this digest needs. The service may be down or run anything."""
    _check_unit(host)
    _check_only_edgecore(host)
    if host.program.digest() != digest:
        check_replaceable(host)


def _check_unit(host: Host) -> Unit:
    """Require a unit that exists and may be stopped and started, and return it."""
    unit = host.services.unit(host.service)
    if unit.problem:
        raise RejectedError(f"{host.service.name}.service {unit.problem}", unit.remedy)
    return unit


def check_replaceable(host: Host) -> None:
    """Require that the program can be replaced by renaming a new file or symlink over it."""
    link = host.layout.link
    if link:
        check_file(host, view.real(link.parent) / link.name)  # The symlink itself is replaced, so it is not followed.
    else:
        check_file(host, _replaced_file(host, host.layout.executable))
    for path in host.layout.companions:
        check_file(host, _replaced_file(host, path))


def _replaced_file(host: Host, path: Path) -> Path:
    """Return the file that an upgrade replaces: the end of the path's symlinks, or the first untrusted one."""
    layout = host.layout
    with contextlib.suppress(OSError):
        if link := Disk(layout.root, (), viewer(host)).untrusted_link(layout.origin(path)):
            return layout.below(link)
    return view.real(path)


def check_file(host: Host, path: Path) -> None:
    """Require that a new file or symlink can be renamed to this path."""
    seen = host_view(host, path)
    if not seen.parent.is_dir():
        problem = f"{path.parent} does not exist"
        remedy = None
    elif os.statvfs(seen.parent).f_flag & os.ST_RDONLY:
        problem = f"{path.parent} is on a read-only file system"
        remedy = "remount it read-write"
    elif not os.access(seen.parent, os.W_OK):
        problem = f"{path.parent} is not writable"
        remedy = "check its permissions and lsattr -d"
    elif str(path) in Disk(Path("/"), (), viewer(host)).mounts:
        problem = "it is a mount point"
        remedy = "unmount it"
    elif os.geteuid() == 0 and not seen.is_symlink() and seen.exists() and not os.access(seen, os.W_OK):
        problem = "it is immutable"
        remedy = "run chattr -i on it"
    else:
        return
    raise RejectedError(f"{path} cannot be replaced: {problem}", remedy)


def host_view(host: Host, path: Path) -> Path:
    """Return the path as keadm's unit sees it. In the agent's own mount namespace, nearly everything is read-only."""
    return viewer(host) / "root" / path.relative_to("/")


def viewer(host: Host) -> Path:
    """Return the /proc directory of systemd if it manages this host and may be inspected, or else our own."""
    is_managed = host.config.service_manager == "systemd" and host.layout.root == Path("/")
    return Path("/proc/1" if is_managed and os.access("/proc/1/root", os.X_OK) else "/proc/self")


def _other_program(host: Host) -> str | None:
    """Return the program that the service runs instead of the target.

    The result is an empty string if it runs the target, and None if it is stopped.
    """
    # A process that has just started may still be a wrapper, so it gets a moment to execute the program.
    deadline = time.monotonic() + _EXEC_TIMEOUT
    while True:
        status = host.services.status(host.service)
        if not (status.active and status.pid):
            return None
        if host.runs_program(status) or host.replaced_executable(status):
            return ""
        if time.monotonic() > deadline or host.age(status) > host.config.start_timeout:
            with contextlib.suppress(OSError):
                return str(Path(f"/proc/{status.pid}/exe").readlink())
            return f"an unknown program (pid {status.pid})"
        time.sleep(_POLL)


def _starts_target(host: Host, unit: Unit, *, runs_target: bool) -> bool:
    """Return whether the unit starts the target, directly or through a wrapper that names it or has executed it.

    `runs_target` says that the service's process runs the target now. That alone proves nothing about the next start,
    because the unit may have been edited since.
    """
    layout = host.layout
    target = view.real(host.layout.executable)
    words = [unit.starts, *unit.argv]
    with contextlib.suppress(OSError), view.seen(layout.below(unit.starts)).open("rb") as file:
        head = file.read(_MAX_SCRIPT)
        is_script = head.startswith(b"#!")
        if is_script:
            if runs_target:
                return True
            words += re.findall(r"/[\w./+@-]+", head.decode("utf-8", "replace"))  # These are the paths that it names.
    if any(view.real(layout.below(str(Path(directory_of(unit), argument)))) == target for argument in words):
        return True
    if "/" not in unit.starts:  # systemd has looked for it in its own list of directories.
        return runs_target or unit.starts == layout.executable.name
    # Another file with the program's name is another copy, which the next start would run.
    return runs_target and PurePosixPath(unit.starts).name != layout.executable.name

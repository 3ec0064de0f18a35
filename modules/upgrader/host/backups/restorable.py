"""Establishes, without changing anything, that a target's paths can be saved and put back.

It looks at the disk as keadm's unit does, because the agent's sandbox hides some directories.

A symlink is *untrusted* if it belongs to an ordinary user and leads to another user's file. No backup follows one.
"""

import contextlib
import fcntl
import functools
import glob
import math
import os
import stat
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

from beehive.api.objects.remarks.codes import Remark, RemarkCode
from beehive.errors import RejectedError
from beehive.files import read_text
from modules.upgrader.host import view
from modules.upgrader.host.application import remarks
from modules.upgrader.host.application.survey import survey_all
from modules.upgrader.host.application.trees import places_of
from modules.upgrader.host.backups import covered
from modules.upgrader.host.health.checks import DiskSpace, require_disk_space
from modules.upgrader.host.health.command_owners import ownership_warning
from modules.upgrader.host.health.preflight import viewer
from modules.upgrader.host.host import Host
from modules.upgrader.host.pathset.disk import Disk, is_within
from modules.upgrader.host.pathset.model import shown
from modules.upgrader.host.pathset.mounts import IN_MEMORY, is_remote
from modules.upgrader.host.pathset.places import SYSTEM_DIRECTORIES
from modules.upgrader.host.program.tree import entries_below
from modules.upgrader.host.services.service import Unit

_MAX_FILES_IN_AGENT = 100
"""The agent leaves a backup with more of the target's settings and data files to keadm."""
_PRIVATE = ("/tmp", "/var/tmp")  # noqa: S108 - the unit that recovers at boot has its own
_BLOCK = 4096
_GET_FLAGS = 0x80086601
_IMMUTABLE = 0x10
_APPEND_ONLY = 0x20
_EXECUTABLE_OR_SET_ID = stat.S_ISUID | stat.S_ISGID | stat.S_IXUSR | stat.S_IXGRP | stat.S_IXOTH


def _disk(host: Host) -> Disk:
    return covered.disk_of(host.layout, viewer(host))


def check_no_member_data(host: Host) -> None:
    """Require that a rollback would not rewind this host's etcd member, which is one of several."""
    for setting, named in covered.named_paths(host.config.target):
        if view.seen(host.layout.below(named) / "member/wal").is_dir():
            raise RejectedError(
                f"{named} in {host.layout.setting}.{setting} holds the data of an etcd member, "
                "which could not rejoin its cluster after a rollback",
                "take that path out of the target, and run: systemctl restart beehive-edge",
            )


def check_paths(host: Host) -> None:
    """Require that a rollback could put back all that the target names. Raises RejectedError with the remedy."""
    try:
        disk = _disk(host)
        if host.layout.link:
            _check_link(host, disk, host.layout.origin(host.layout.link))
        if host.layout.directory:
            _check_directory(host, disk, host.layout.origin(host.layout.directory))
        program = disk.real(host.layout.origin(host.layout.executable))
        if is_within(program, set(covered.excluded_paths(host.layout, disk))):
            raise RejectedError(f"{host.layout.setting}.exclude covers the program", "name only logs, caches and data")
        for setting, named in covered.named_paths(host.config.target):
            if refusal := _problem_of_named(host, disk, named):
                raise RejectedError(f"{named} in {host.layout.setting}.{setting} {refusal.problem}", refusal.remedy)
        if host.layout.is_own:
            for replaced in (host.layout.executable, *host.layout.companions):
                _check_owners(disk, host.layout.origin(replaced))
        _check_symlinks(host, disk)
        for companion in host.layout.companions:
            _check_companion(host, disk, host.layout.origin(companion))
        _check_contents(host, disk)
    except OSError as error:
        path = shown(str(error.filename).removeprefix(f"{viewer(host)}/root"))
        raise RejectedError(
            f"{path} cannot be saved: {error.strerror}", "repair it, or take it out of the target"
        ) from error


def check_database_exists(host: Host) -> None:
    """Refuse to upgrade a running service whose `database` is nowhere near a file, because its data gets no backup.

    A database that the service has yet to create is missing from a directory of the service's own.
    """
    named = dict(covered.chosen_paths(host.config.target)).get(covered.DATABASE)
    if not named:
        return
    disk = _disk(host)
    path = disk.real(named)
    directory = str(Path(path).parent)
    if disk.stat(path) or (disk.stat(directory) and directory not in SYSTEM_DIRECTORIES):
        return
    if host.status().active:
        raise RejectedError(
            f"{named} in {host.layout.setting}.database does not exist, although the service runs",
            "correct it, or create its directory if the service has stored nothing yet",
        )


def _check_link(host: Host, disk: Disk, link: str) -> None:
    """Raise RejectedError if the target's `link` is no symlink to a directory, or has a mount below it."""
    *links, tree = disk.chain(link, set())
    if disk.stat(tree) and (not links or disk.type_of(tree) != stat.S_IFDIR):
        raise RejectedError(
            f"{link} in {host.layout.setting}.link is not a symlink to a directory",
            "rename the installation, and make a symlink to it there",
        )
    for mount in sorted(disk.mounts):
        if mount.startswith(f"{tree}/"):
            raise RejectedError(
                f"{shown(mount)} is mounted below {link}, which an upgrade replaces", "mount it elsewhere"
            )


def _check_directory(host: Host, disk: Disk, named: str) -> None:
    """Raise RejectedError unless the target's `directory` belongs to the application alone, and holds its program."""
    layout = host.layout
    real = disk.real(named)
    executable = layout.origin(layout.executable)
    holders = [path for _, path in covered.named_paths(host.config.target) if is_within(real, [disk.real(path)])]
    if disk.type_of(real) != stat.S_IFDIR:
        problem = "is not a directory"
        remedy = "correct it"
    elif real in SYSTEM_DIRECTORIES or Path(real).parent == Path("/home"):
        problem = "also holds other programs' files"
        remedy = "give the application a directory of its own"
    elif link := disk.untrusted_link(named):
        problem = f"leads through {shown(link)}, which is another user's symlink"
        remedy = "run chown -h root on that"
    elif disk.real(executable) != real + executable.removeprefix(named.rstrip("/")):
        problem = "reaches its program through a symlink"
        remedy = f"set `executable` to {shown(disk.real(executable))}"
    elif holders:
        problem = f"is within {holders[0]}, which the target also names"
        remedy = "name only the settings and the data in it"
    else:
        return
    raise RejectedError(f"{named} in {layout.setting}.directory {problem}", remedy)


def _check_owners(disk: Disk, named: str) -> None:
    """Raise RejectedError if a symlink on the way to a file belongs to a user who does not own that file.

    A service's user, who may own the program's directory, must not redirect an upgrade to another user's files.
    """
    passed: set[str] = set()
    *links, real = disk.chain(named, passed)
    replaced = disk.stat(real) or disk.stat(str(Path(real).parent))
    if replaced is None:
        return
    allowed_owners = (0, os.geteuid(), replaced.st_uid)
    for link in (*links, *sorted(passed)):
        symlink = disk.stat(link)
        if symlink and symlink.st_uid not in allowed_owners:
            raise RejectedError(
                f"{shown(link)} is a symlink of user {symlink.st_uid}, who does not own {shown(real)}",
                f"if that is the file to replace, run: chown -h root {shown(link)}",
            )


def _check_symlinks(host: Host, disk: Disk) -> None:
    """Raise RejectedError if the target names a path through an untrusted symlink, which no backup follows."""
    named_paths = [path for _, path in covered.named_paths(host.config.target) if not glob.has_magic(path)]
    for named in (host.layout.origin(host.layout.executable), *named_paths):
        if link := disk.untrusted_link(named):
            raise RejectedError(
                f"{shown(link)} is a symlink of a user who does not own {shown(disk.real(link))}",
                f"if that belongs to the service, run: chown -h root {shown(link)}",
            )


def _check_companion(host: Host, disk: Disk, named: str) -> None:
    """Raise RejectedError if a companion is a mount point, or holds the program or another companion."""
    layout = host.layout
    real = disk.real(named)
    where = f"{named} in {layout.setting}.companions"
    if real in disk.mounts:
        raise RejectedError(f"{where} is a mount point", "list what it holds")
    for path in map(layout.origin, (layout.executable, *layout.companions)):
        if path != named and is_within(disk.real(path), (real,)):
            raise RejectedError(f"{where} holds {path}", "list only the other files of a release, or use `directory`")
    for setting, path in covered.named_paths(host.config.target):
        if setting != covered.COMPANIONS and disk.real(path) == real:
            raise RejectedError(f"{where} is also in `{setting}`", "remove one of the two")


def _problem_of_named(host: Host, disk: Disk, named: str) -> RejectedError | None:
    """Return why a path or pattern that the target names cannot be saved and restored, or None if it can."""
    real = disk.real(named)
    layout = host.layout
    named_place = real.removesuffix("/*") or "/"  # Naming all that a directory holds is like naming the directory.
    kind = disk.type_of(real)
    if layout.link and (problem := _problem_with_link(host, disk, named)):
        return problem
    if named_place in SYSTEM_DIRECTORIES:
        return RejectedError("also holds other programs' files", "name only those of this service")
    if real in set(covered.excluded_paths(layout, disk)):
        return RejectedError("is also in `exclude`", "remove one of the two")
    if real in disk.excluded or (kind == stat.S_IFDIR and is_within(real, disk.excluded)):
        return RejectedError("belongs to Beehive or to a cluster's data, which are never rewound", "do not name it")
    is_missing_or_ordinary = kind in (0, stat.S_IFREG, stat.S_IFDIR) or real == "/dev/null"
    if is_within(real, ("/proc", "/sys")) or not is_missing_or_ordinary:
        return RejectedError(
            "is neither an ordinary file nor a directory, so it cannot be saved", "save it with a hook instead"
        )
    if is_within(real, _PRIVATE) and host.config.service_manager == "systemd" and not layout.is_simulated:
        return RejectedError(
            "is in a temporary directory, which cannot be restored after a power cut", "move it, such as to /var/lib"
        )
    return None


def _problem_with_link(host: Host, disk: Disk, named: str) -> RejectedError | None:
    """Return why a named path cannot be where it is in relation to the target's `link`, or None if it can."""
    layout = host.layout
    assert layout.link
    passed: set[str] = set()
    real = disk.chain(named, passed)[-1]
    link_chain = disk.chain(layout.origin(layout.link), set())
    link = link_chain[0]
    if str(Path(named)) in layout.linked_settings and not glob.has_magic(named):
        if real == link_chain[-1] + str(Path(named)).removeprefix(layout.origin(layout.link)):
            return None
        return RejectedError(f"is below {link}, and leads through a further symlink", "name the file itself")
    if link in passed or is_within(real, link_chain):
        return RejectedError(
            f"is below {link}, which an upgrade replaces", "move it out, or list it in `exclude` to keep it"
        )
    if is_within(link, {real.removesuffix("/*") or "/", *disk.matches(real)}):
        return RejectedError(f"holds {link} and the installed versions", "name only the data")
    return None


def _check_contents(host: Host, disk: Disk) -> None:
    """Raise RejectedError if anything at or below the paths that the target names could not be put back."""
    scopes = [disk.resolve(scope, set()) for scope in covered.scopes_of(host.layout, disk, Unit())]
    # A symlink in the database may lead to any of these, because each is either saved too or deliberately left out.
    roots = {path for scope in scopes for path in scope.paths} | disk.excluded
    for scope in scopes:
        for pattern in scope.patterns:
            roots.update(disk.matches(pattern))
    flags_of = functools.lru_cache(maxsize=256)(lambda path: _flags(disk.at(path)))
    has_shares = any(is_remote(disk.file_system(path)) for path in ("/", *disk.mounts))
    tried_owners: set[tuple[int, int, int]] = set()
    for path, role, status in disk.walk(scopes, covered.NAMED):
        if path in SYSTEM_DIRECTORIES or path.startswith(("/proc/", "/sys/")):
            raise RejectedError(
                f"{host.layout.setting}.{role} leads to {shown(path)}", "name only this service's files"
            )
        if stat.S_ISLNK(status.st_mode) and role == covered.DATABASE:
            _check_link_in_database(host, disk, path, roots)
        elif stat.S_ISREG(status.st_mode) or stat.S_ISDIR(status.st_mode):
            _check_flags(path, flags_of, is_file=stat.S_ISREG(status.st_mode))
            if has_shares and is_remote(disk.file_system(path)):
                _check_share(disk, path, status, tried_owners)


def _check_link_in_database(host: Host, disk: Disk, path: str, roots: set[str]) -> None:
    """Raise RejectedError if a symlink in a database's directory leads to data that is in none of the `roots`."""
    with contextlib.suppress(OSError):  # A loop leads to no data.
        real = disk.real(path)
        if not is_within(real, roots) and disk.type_of(real) in (stat.S_IFDIR, stat.S_IFREG):
            raise RejectedError(
                f"{shown(path)} leads to {shown(real)}, which would not be restored with the database",
                f"add that to {host.layout.setting}.files",
            )


def _check_share(disk: Disk, path: str, status: os.stat_result, tried_owners: set[tuple[int, int, int]]) -> None:
    """Ask the server of a network share whether root may do what a restore does. With `root_squash`, it may not.

    A restore writes into a directory, and then sets the owner. `tried_owners` holds each device, user and group for
    which the second right has been tested, so that a large share needs only one such test for each owner.
    """
    place = disk.at(path)
    owner = (status.st_dev, status.st_uid, status.st_gid)
    is_directory = stat.S_ISDIR(status.st_mode)
    if owner in tried_owners and not is_directory:
        return
    if os.statvfs(place).f_flag & os.ST_RDONLY:
        return  # The service cannot change a read-only share either.
    is_allowed = os.access(place if is_directory else Path(place).parent, os.W_OK)
    # A chown to the present owner tests the right without changing anything, but a program could lose privileges.
    is_chown_harmless = is_directory or not status.st_mode & _EXECUTABLE_OR_SET_ID
    if is_allowed and owner not in tried_owners and is_chown_harmless:
        tried_owners.add(owner)
        try:
            if not view.is_confined():  # The agent may give no file away. keadm checks again before the stop.
                os.chown(place, status.st_uid, status.st_gid, follow_symlinks=False)
        except PermissionError:
            is_allowed = False
    if not is_allowed:
        raise RejectedError(
            f"{shown(path)} is on a share on which root could not put it back",
            "export that with no_root_squash, or save it with a hook",
        )


def _check_flags(path: str, flags_of: Callable[[str], int], *, is_file: bool) -> None:
    """Raise RejectedError if `chattr` flags let a file change, but would keep a rollback from replacing it.

    An immutable file is accepted: nothing can change it, so it never needs to be restored.
    """
    flags = flags_of(path)
    parent = path.rpartition("/")[0] or "/"
    # An append-only path can change, but cannot be replaced. Nor can an ordinary file in a directory that has one of
    # the two flags.
    if flags & _APPEND_ONLY:
        culprit = path
    elif is_file and not flags and flags_of(parent):
        culprit = parent
    else:
        return
    raise RejectedError(f"{shown(path)} can be changed but not put back", f"run chattr -a -i on {shown(culprit)}")


def _flags(path: str) -> int:
    """Return the flags that forbid replacing a file. Raises OSError if it cannot be read."""
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_NOFOLLOW)
    except FileNotFoundError:
        return 0
    try:
        answer = fcntl.ioctl(descriptor, _GET_FLAGS, bytes(8))
        flags = int.from_bytes(answer[:4], sys.byteorder)  # The request declares a long, but Linux writes an int.
        return flags & (_IMMUTABLE | _APPEND_ONLY)
    except OSError:  # The file system has no such flags.
        return 0
    finally:
        os.close(descriptor)


class PathWarning(NamedTuple):
    """Something about the target that does not prevent an upgrade, but that its administrator should know."""

    remark: Remark
    remedy: str


def path_warnings(host: Host) -> list[PathWarning]:
    """Return the warnings about what the target names."""
    disk = _disk(host)
    setting = host.layout.setting
    warnings = []
    if paths := _missing_paths(host, disk):
        warnings.append(PathWarning(RemarkCode.NOT_BACKED_UP.of(paths), f"correct the path in {setting}"))
    if paths := _unfollowed_links(host, disk):
        remedy = "if what it leads to belongs to the service, run chown -h root on the symlink"
        warnings.append(PathWarning(RemarkCode.NOT_FOLLOWED.of(map(shown, paths)), remedy))
    if paths := _paths_in_memory(host, disk):
        remedy = f"if it is a secret that must stay off the disk, take it out of {setting}"
        warnings.append(PathWarning(RemarkCode.COPIED_FROM_MEMORY.of(map(shown, paths)), remedy))
    if remark := ownership_warning(host):
        remedy = "give the file and its directories to root, or begin the command with runuser -u USER --"
        warnings.append(PathWarning(remark, remedy))
    return warnings


def path_remarks(host: Host) -> list[Remark]:
    """Return the remarks of `path_warnings`."""
    return [warning.remark for warning in path_warnings(host)]


def _missing_paths(host: Host, disk: Disk) -> list[str]:
    missing = []
    for setting, named in covered.chosen_paths(host.config.target):
        paths = disk.matches(named) if setting == covered.FILES else [named]
        if not any(disk.stat(disk.real(path)) for path in paths):
            missing.append(f"{named} ({setting})")
    return missing


def _unfollowed_links(host: Host, disk: Disk) -> list[str]:
    """Return the untrusted symlinks that a pattern matches. The service may create them at any time."""
    matches = (path for pattern in host.layout.file_patterns for path in disk.matches(pattern))
    return sorted({link for path in matches if (link := disk.untrusted_link(path))})


def _paths_in_memory(host: Host, disk: Disk) -> list[str]:
    """Return the named paths, and the mounts within them, that a backup would copy from memory to a disk."""
    if disk.file_system(disk.real(host.layout.origin(host.layout.backups))) in IN_MEMORY:
        return []
    in_memory = []
    for setting, named in covered.named_paths(host.config.target):
        paths = disk.matches(named) if setting == covered.FILES else [named]
        real_paths = {path for path in map(disk.real, paths) if disk.type_of(path) in (stat.S_IFREG, stat.S_IFDIR)}
        if any(disk.file_system(path) in IN_MEMORY for path in real_paths):
            in_memory.append(named)
        else:
            mounts = (mount for mount in sorted(disk.mounts) if is_within(mount, real_paths))
            mounts = (mount for mount in mounts if not is_within(mount, disk.excluded))
            in_memory += [mount for mount in mounts if disk.file_system(mount) in IN_MEMORY]
    return list(dict.fromkeys(in_memory))


def check_release(host: Host, version: str) -> list[Remark]:
    """Make the checks of the staged version that keadm makes before the stop, and return their remarks."""
    check_left_behind(host, version)
    check_room(host, version)
    if not places_of(host.layout):
        return []
    surveys = survey_all(host.layout, _disk(host), host.current().version, version)
    return remarks.describe((survey.tree, survey.findings()) for survey in surveys)


def check_room(host: Host, version: str) -> None:
    """Require that the copy of a staged release leaves the running service room on each volume that it goes to."""
    layout = host.layout
    if layout.packages or not layout.is_own:
        return
    disk = _disk(host)
    copies = [(layout.link.parent if layout.link else layout.executable, layout.artefact(version))]
    copies += [(path, layout.upgrade(version) / path.name) for path in layout.companions]
    copies += [(layout.directory, layout.staged_directory(version))] if layout.directory else []
    needed = Counter[int]()
    for place, staged in copies:
        real = disk.real(layout.origin(place))
        directory = real if disk.type_of(real) == stat.S_IFDIR else str(Path(real).parent)
        status = disk.stat(directory)
        if status is None or not staged.exists():
            continue
        volume = os.statvfs(disk.at(directory))
        entries = (entry.path for _, entry in entries_below(staged)) if staged.is_dir() else (str(staged),)
        needed[status.st_dev] += sum(math.ceil(os.lstat(path).st_size / _BLOCK) * _BLOCK for path in entries)
        reserve = min(host.config.limits.reserve_bytes, volume.f_blocks * volume.f_frsize // 10)
        needs = {"copy of the release": needed[status.st_dev], "reserve": reserve}
        require_disk_space([DiskSpace(shown(directory), volume.f_bavail * volume.f_frsize, needs)])


def check_left_behind(host: Host, version: str) -> None:
    """Require that the service keeps no data in the directory that `link` is about to leave. Raises RejectedError.

    A file counts as data if the service has it open for writing, or if the new release lacks it and it has changed
    since the service started. Raises UnavailableError if the service's process is unknown.
    """
    layout = host.layout
    if not layout.link or layout.tool_link or not layout.artefact(version).is_dir():
        return
    disk = _disk(host)
    status = host.services.status(host.service)
    now = time.time()
    link = layout.origin(layout.link)
    tree = disk.real(link)
    written = set(_open_for_writing(status.pid))
    started = now - host.age(status) + 1  # The start time is rounded, and may closely follow the installation.
    for path, role, file_status in covered.contents(layout, disk):
        if role != covered.PROGRAM:  # The program's paths come first.
            break
        if not path.startswith(f"{tree}/") or "/__pycache__" in path:
            continue
        name = path.removeprefix(f"{tree}/")
        if is_within(f"{link}/{name}", layout.linked_settings):
            continue
        in_release = layout.artefact(version) / name
        is_missing_from_release = not os.path.lexists(in_release)
        is_open_for_writing = (file_status.st_dev, file_status.st_ino) in written
        # A time in the future shows only that the clock is wrong.
        has_changed_since_start = started > 0 and started < file_status.st_mtime <= now + 1
        is_data = is_open_for_writing or (is_missing_from_release and has_changed_since_start)
        if is_data and stat.S_ISREG(file_status.st_mode):
            raise RejectedError(
                f"{link}/{shown(name)} is written while {host.service.name} runs",
                f"move the data out of {link}, or restart the service if you have written it yourself",
            )


def _open_for_writing(pid: int) -> Iterator[tuple[int, int]]:
    """Yield the device and inode of each file that a process or its descendants have open for writing."""
    with contextlib.suppress(OSError):
        for descriptor in Path(f"/proc/{pid}/fd").iterdir():
            with contextlib.suppress(OSError):
                if descriptor.lstat().st_mode & stat.S_IWUSR:  # The link's mode shows how the file was opened.
                    status = descriptor.stat()
                    yield status.st_dev, status.st_ino
        if pid <= 1:
            return
        for children in Path(f"/proc/{pid}/task").glob("*/children"):
            for child in read_text(children).split():
                yield from _open_for_writing(int(child))


def needs_keadm(host: Host) -> bool:
    """Return whether the backup is left to keadm, because it may be large or the agent's sandbox would spoil it.

    Otherwise the agent makes the backup itself. It does so only for a few single files that it sees as the host does.
    """
    if host.layout.directory:
        return True
    agent_disk = covered.disk_of(host.layout)
    named_count = 0
    for path, role, status in covered.contents(host.layout, _disk(host)):
        agent_status = agent_disk.stat(path)
        is_hidden_from_agent = agent_status is None or not os.path.samestat(agent_status, status)
        has_set_id_bit = status.st_mode & (stat.S_ISUID | stat.S_ISGID)
        if is_hidden_from_agent or has_set_id_bit:
            return True
        if role in covered.NAMED:
            named_count += 1
            if named_count > _MAX_FILES_IN_AGENT or stat.S_ISDIR(status.st_mode):
                return True
        if role == covered.DATABASE and not os.access(agent_disk.at(path), os.W_OK):  # SQLite writes in order to read.
            return True
    return False

"""Says which paths a target's backup covers, and which ones a rollback never rewinds.

Each saved path has a *role*, which says why it is saved. A `Scope` holds the paths and patterns of one role.
"""

import contextlib
import glob
import os
import stat
from collections.abc import Iterable, Iterator
from pathlib import Path

from msgspec.structs import replace

from modules.clients.rancher import flag
from modules.upgrader import presets
from modules.upgrader.config import Target
from modules.upgrader.earlier import names as earlier
from modules.upgrader.host.application.trees import WORK
from modules.upgrader.host.kubernetes import kubeadm
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.pathset.database import is_database, logs_of, may_be_log
from modules.upgrader.host.pathset.disk import Disk
from modules.upgrader.host.pathset.model import Scope
from modules.upgrader.host.services.service import Unit

PROGRAM = "executable"
TOOL = "tool"
"""The role of KubeEdge's own keadm."""
DATABASE = "database"
CONFIG = "config"
FILES = "files"
UNIT = "unit"
RUNTIME_UNIT = "runtime-unit"
"""The role of the unit's files in /run, which do not outlast the boot."""
SHARED_UNIT = "shared-unit"
"""The role of the drop-ins that also apply to other services."""
COMPANIONS = "companions"
"""A setting whose paths are saved with the role `FILES`."""
DIRECTORY = "directory"
RELEASE_LIST = "release-list"
"""The roles of an application's directory without the paths that other roles have, and of a release's list in it."""
OF_RELEASE = frozenset({PROGRAM, DIRECTORY, RELEASE_LIST})
"""The roles that the service does not write, so that they need not be saved again once it has stopped."""
NAMED = frozenset({DATABASE, CONFIG, FILES})
"""The roles of the settings and the data that the target names."""
UNITS = frozenset({UNIT, RUNTIME_UNIT, SHARED_UNIT})
ROLES = NAMED | UNITS | OF_RELEASE | {TOOL}

UNIT_DIRECTORIES = (
    *(f"/etc/systemd/system{suffix}" for suffix in (".control", "", ".attached")),
    *(f"{prefix}/lib/systemd/system" for prefix in ("/usr/local", "/usr", "")),
)
_RUNTIME_DIRECTORIES = tuple(f"/run/systemd/system{suffix}" for suffix in (".control", "", ".attached"))
_BLOCK = 4096


def disk_of(layout: Layout, process: Path = Path("/proc/self")) -> Disk:
    """Return the host's disk without Beehive's own files, the target's `exclude`, and the data of a cluster."""
    unfiltered_disk = Disk(layout.root, (), process)
    # An upgrade keeps the temporary files `.NAME.new` and `.NAME.previous` beside each file that it replaces.
    replaced = [Path(unfiltered_disk.real(layout.origin(path))) for path in (layout.executable, *layout.companions)]
    own = (layout.state, layout.logs, layout.identity, layout.lock, layout.report)
    own_in_etc = (layout.etc / name for name in ("backup", "upgrade", "targets"))
    temporary = (f"{path.parent}/.{path.name}.{suffix}" for path in replaced for suffix in ("new", "previous"))
    work = [layout.origin(layout.directory / WORK)] if layout.directory else []
    work += [f"{path.parent}/.{path.name}{WORK}" for path in replaced[1:]]
    excluded = (*map(layout.origin, (*own, *own_in_etc)), *temporary, *work, *_cluster_data(layout))
    return Disk(layout.root, (*excluded, *excluded_paths(layout, unfiltered_disk)), process)


def excluded_paths(layout: Layout, disk: Disk) -> Iterator[str]:
    """Yield what the target's `exclude` names. A pattern stands for the paths that match it now.

    The logs of an SQLite file are excluded if and only if that file is.
    """
    for named in layout.excluded:
        paths = disk.matches(named) if glob.has_magic(named) else [named]
        for path in paths:
            if not disk.untrusted_link(path) and not may_be_log(disk.at(disk.real(path))):
                yield from (path, *_logs_beside(disk, [path]))


def _logs_beside(disk: Disk, paths: Iterable[str]) -> Iterator[str]:
    """Yield the paths of the logs of those of these files that are SQLite databases."""
    for path in paths:
        with contextlib.suppress(OSError):  # A loop of symlinks is no database.
            if is_database(disk.at(disk.real(path))) and not disk.untrusted_link(path):
                yield from logs_of(disk.real(path))


def with_logs(disk: Disk, scope: Scope) -> Scope:
    """Return the scope with the logs of the SQLite files that it names."""
    if scope.role not in (CONFIG, FILES):
        return scope
    paths = (
        *scope.paths,
        *(path for pattern in scope.patterns if pattern[-1] != "*" for path in disk.matches(pattern)),
    )
    return Scope(scope.role, tuple(dict.fromkeys((*scope.paths, *_logs_beside(disk, paths)))), scope.patterns)


def _cluster_data(layout: Layout) -> Iterator[str]:
    yield from (layout.origin(path) for path in (layout.data_dir, layout.images_dir) if path)
    if kubeadm.manifest_path(layout, kubeadm.ETCD).exists():
        yield flag(kubeadm.container(layout, kubeadm.ETCD).get("command", ()), "--data-dir") or "/var/lib/etcd"


def scopes_of(layout: Layout, disk: Disk, unit: Unit) -> tuple[Scope, ...]:
    """Return what a backup covers. The program comes first."""
    database_paths = _database_paths(layout, disk)
    patterns = tuple(filter(glob.has_magic, layout.file_patterns))
    scopes = (
        Scope(PROGRAM, (layout.origin(layout.link or layout.executable),)),
        Scope(TOOL, (layout.origin(layout.keadm),) if _has_tool(layout) else ()),
        Scope(DATABASE, database_paths),
        Scope(CONFIG, (layout.origin(layout.config),) if layout.config else ()),
        *(_unit_scopes(layout.service, unit) if unit.files or unit.enablement else ()),
        Scope(FILES, tuple(path for path in layout.file_patterns if path not in patterns), patterns),
        Scope(RELEASE_LIST, (layout.origin(layout.directory / earlier.RELEASE_LIST),) if layout.directory else ()),
        Scope(DIRECTORY, (layout.origin(layout.directory),) if layout.directory else ()),
    )
    apart = (
        replace(scope, paths=tuple(path for path in scope.paths if path not in layout.linked_settings))
        for scope in scopes
    )
    return tuple(with_logs(disk, scope) for scope in apart if scope.paths or scope.patterns)


def _database_paths(layout: Layout, disk: Disk) -> tuple[str, ...]:
    """Return the target's database. If that may be a file, add the logs that SQLite would keep beside it."""
    if not layout.database:
        return ()
    database = layout.origin(layout.database)
    if disk.untrusted_link(database) or disk.type_of(disk.real(database)) == stat.S_IFDIR:
        return (database,)
    return (database, *logs_of(disk.real(database)))


def _unit_scopes(service: str, unit: Unit) -> Iterator[Scope]:
    """Cover the files that systemd has read, and the places in which it would find others after a reload."""
    name, is_instance, _ = service.partition("@")
    template = f"{name}@" if is_instance else service
    unit_names = [f"{stem}.service" for stem in dict.fromkeys((service, template))]
    directory_names = [f"{unit_name}.{suffix}" for unit_name in unit_names for suffix in ("d", "wants", "requires")]
    own_names = [*unit_names, *directory_names]
    # For `a-b-c.service`, systemd also reads the drop-ins in `a-.service.d` and `a-b-.service.d`.
    prefixes = [name[: position + 1] for position, letter in enumerate(name) if letter == "-"]
    shared_names = ["service.d", *(f"{prefix}.service.d" for prefix in prefixes)]
    loaded_files = (path for path in unit.files if Path(path).parent.name not in shared_names)
    yield Scope(UNIT, (*loaded_files, *_in_each(UNIT_DIRECTORIES, own_names)))
    yield Scope(RUNTIME_UNIT, _in_each(_RUNTIME_DIRECTORIES, own_names))
    yield Scope(SHARED_UNIT, _in_each(UNIT_DIRECTORIES, shared_names))


def _in_each(directories: tuple[str, ...], names: list[str]) -> tuple[str, ...]:
    return tuple(f"{directory}/{name}" for directory in directories for name in names)


def _has_tool(layout: Layout) -> bool:
    """Return whether keadm is a separate regular file. A symlink belongs to the installation that it points to."""
    keadm = layout.keadm
    is_file = layout.is_kubeedge and keadm.is_file() and not keadm.is_symlink()
    return is_file and keadm.resolve() != layout.executable.resolve()


def named_paths(target: Target) -> list[tuple[str, str]]:
    """Return the setting and the path or pattern of the target's `database`, `config`, `files` and `companions`."""
    named = [(DATABASE, target.database), (CONFIG, target.config)]
    named += [(FILES, path) for path in target.files]
    named += [(COMPANIONS, path) for path in target.companions]
    return [(setting, path) for setting, path in named if path]


def chosen_paths(target: Target) -> list[tuple[str, str]]:
    """Return the `named_paths` that the user has chosen. The defaults are left out, as a host need not have them."""
    preset = presets.PRESETS.get(presets.preset_of(target))
    defaults = (*named_paths(Target()), *(named_paths(preset.target) if preset else ()))
    return [named for named in named_paths(target) if named not in defaults]


def contents(layout: Layout, disk: Disk) -> Iterator[tuple[str, str, os.stat_result]]:
    """Yield the path, role and status of all that a backup would hold now, except for the unit."""
    return disk.walk([disk.resolve(scope, set()) for scope in scopes_of(layout, disk, Unit())])


def size_of_installed(layout: Layout, process: Path = Path("/proc/self")) -> int:
    """Return the size in bytes of a backup of the installed version. The holes of sparse files need no space."""
    regular_files = (
        status for _, _, status in contents(layout, disk_of(layout, process)) if stat.S_ISREG(status.st_mode)
    )
    return sum(_size_of_copy(status) for status in regular_files)


def _size_of_copy(status: os.stat_result) -> int:
    """Return the bytes that a file occupies. A small one may report no blocks, so its content counts in any case."""
    allocated = status.st_blocks * 512
    return max(allocated, min(status.st_size, _BLOCK))


def size_of_data(layout: Layout) -> int:
    """Return the size in bytes of a database that is one file, including its write-ahead log."""
    path = layout.database
    files = (path, path.with_name(f"{path.name}-wal")) if path else ()
    return sum(file.stat().st_size for file in files if file.is_file())

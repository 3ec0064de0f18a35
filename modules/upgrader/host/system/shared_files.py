"""Recognises the files that a service uses but does not own. A rollback of that service must not rewind them."""

import contextlib
from collections.abc import Collection, Iterator
from pathlib import Path

from modules.upgrader.host.host import Host
from modules.upgrader.host.pathset.places import SYSTEM_DIRECTORIES
from modules.upgrader.host.system import package_database

_COMMON_DIRECTORIES = SYSTEM_DIRECTORIES | {
    *("/root", "/srv", "/mnt", "/media", "/var/www", "/var/opt"),
    *("/usr/local/sbin", "/usr/local/etc", "/usr/local/share", "/usr/libexec"),
    *("/usr/lib/node_modules", "/usr/local/lib/node_modules"),
}
_OF_THE_HOST = (
    *("/etc/hosts", "/etc/hostname", "/etc/resolv.conf", "/etc/nsswitch.conf", "/etc/machine-id", "/etc/fstab"),
    *("/etc/passwd", "/etc/group", "/etc/shadow", "/etc/localtime", "/etc/timezone", "/etc/environment", "/etc/ssh"),
    *("/etc/ssl", "/etc/pki", "/etc/ca-certificates", "/usr/local/share/ca-certificates", "/etc/letsencrypt"),
    *("/etc/kubernetes", "/etc/rancher", "/etc/kubeedge", "/etc/cni", "/etc/containerd", "/etc/docker", "/etc/beehive"),
    *("/var/lib/kubelet", "/var/lib/rancher", "/var/lib/kubeedge", "/var/lib/containerd", "/var/lib/docker"),
)
_KUBECONFIG_KEYS = {b"clusters", b"contexts"}
_MAX_READ = 64 * 1024


def is_common_directory(path: Path) -> bool:
    """Return whether many programs keep their files in this directory, as in `/opt` or in a user's home."""
    return str(path) in _COMMON_DIRECTORIES or path.parent == Path("/home")


def why_shared(path: Path, names: Collection[str], program: Path) -> str | None:
    """Return why a path is not the service's own, or None if nothing shows that.

    `names` are those of the service and its program. `/etc/docker` is shared, except for the service `docker`.
    """
    real = path.resolve()
    if is_common_directory(real):
        return "many programs keep their files there"
    if _is_kubeconfig(real):
        return "it is a kubeconfig, whose credentials are renewed by others"
    if any(part.partition(".")[0] in names for part in path.parts):
        return None
    if any(path.is_relative_to(place) or real.is_relative_to(place) for place in _OF_THE_HOST):
        return "it belongs to the whole host"
    if package := _other_package(real, program):
        return f"it belongs to the package {package}"
    return None


def shared_paths_of(host: Host) -> Iterator[tuple[str, str]]:
    """Yield the paths in the backups of a user's own target that are not its service's own, each with the reason."""
    layout = host.layout
    target = host.config.target
    if not layout.is_own:
        return
    names = (layout.service.partition("@")[0], layout.executable.stem)
    for path in filter(None, (target.config, target.database, *target.files)):
        if reason := why_shared(Path(path), names, layout.executable):
            yield path, reason


def _is_kubeconfig(path: Path) -> bool:
    if ".kube" in path.parts:
        return True
    with contextlib.suppress(OSError):
        if path.is_file():
            with path.open("rb") as file:
                lines = file.read(_MAX_READ).splitlines()
            keys = {line.partition(b":")[0].strip(b' \t"') for line in lines if b":" in line}
            return keys >= _KUBECONFIG_KEYS
    return False


def _other_package(path: Path, program: Path) -> str | None:
    """Return a package that owns the path, and that is not built from the same source as the program's package."""
    owners = package_database.owners_of(path)
    if not owners:
        return None
    program_owners = package_database.owners_of(program.resolve())
    packages = package_database.installed_packages(*owners, *program_owners)
    own_sources = {packages[name].source for name in program_owners if name in packages}
    return next((name for name in owners if name in packages and packages[name].source not in own_sources), None)

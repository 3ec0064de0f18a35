"""Keeps KubeEdge's own keadm at the version of EdgeCore, as KubeEdge's upgrade job does."""

from pathlib import Path

from beehive.api.values.version import same
from beehive.errors import RejectedError
from modules.clients.file_digests import digest_of
from modules.upgrader.host.backups.backup import Backup
from modules.upgrader.host.host import Host
from modules.upgrader.host.layout import KEADM
from modules.upgrader.host.names import keadm_log
from modules.upgrader.host.program import buildinfo
from modules.upgrader.host.program.version_probe import version_of


def is_upstream_keadm(path: Path) -> bool:
    """Return whether the path is a regular file with KubeEdge's keadm, not Beehive's keadm, a script or a symlink."""
    if path.is_symlink() or not path.is_file():
        return False
    with path.open("rb") as file:
        return buildinfo.read_build_info(file.fileno()).package == buildinfo.KEADM


def update_keadm(host: Host, version: str, digest: str, backup: Backup) -> None:
    """Replace KubeEdge's keadm atomically with the staged one, whose digest was `digest` when it was extracted.

    The installed keadm stays unless the image has KubeEdge's keadm for this version and machine, and the backup can
    restore it. Idempotent. Raises RejectedError, OSError.
    """
    installed = host.layout.keadm
    staged = host.layout.upgrade(version) / KEADM
    if digest_of(staged) != digest:
        raise RejectedError(f"{staged} is not the keadm of the image that was checked; start the upgrade again")
    if digest_of(installed) == digest:
        host.files.sync(installed.parent)  # an earlier run may have been killed just before this
    elif backup.file("tool") and _is_successor(staged, installed, version, host.config.version_timeout):
        host.files.install(staged, installed, like=installed)
    else:
        keadm_log.warning(
            "not updating %s: the image has no KubeEdge keadm %s for it, or the backup lacks it", installed, version
        )


def may_restore_keadm(host: Host, saved: Path) -> bool:
    """Return whether the backed-up keadm may be put back. KubeEdge's keadm is never replaced with another program."""
    return is_upstream_keadm(saved) or not is_upstream_keadm(host.layout.keadm)


def sweep_keadm(host: Host) -> None:
    """Remove the partial copy that an interrupted replacement left."""
    for partial in host.layout.keadm.parent.glob(f".{KEADM}.new"):
        host.files.remove(partial)


def _is_successor(staged: Path, installed: Path, version: str, timeout: float) -> bool:
    if not is_upstream_keadm(staged) or _machine(staged) != _machine(installed):
        return False
    try:
        return same(version_of(staged, timeout), version)
    except RejectedError:
        return False


def _machine(path: Path) -> bytes:
    """Return the word size, byte order and `e_machine` of an ELF file."""
    with path.open("rb") as file:
        header = file.read(20)
    word_size_and_byte_order = header[4:6]
    e_machine = header[18:20]
    return word_size_and_byte_order + e_machine

"""Fetches the packages of a target with `install: package`, for the Check step and for keadm's commands."""

import contextlib
from collections.abc import Callable
from pathlib import Path

from beehive.api.values.version import canonical, same
from beehive.errors import RejectedError, UnavailableError
from modules.upgrader.attempt.record import open_records
from modules.upgrader.host.backups.backup import read_manifest
from modules.upgrader.host.health import checks
from modules.upgrader.host.host import Host
from modules.upgrader.host.names import checked_name
from modules.upgrader.host.program.tree import walk
from modules.upgrader.host.system.ownership import owner_of
from modules.upgrader.kinds.packages.model import join_names
from modules.upgrader.kinds.packages.store import Store, Transaction
from modules.upgrader.kinds.packages.transactions import Packages
from modules.upgrader.staging import stager
from modules.upgrader.versions.prune import list_versions


def transaction_name(host: Host, old: str, new: str) -> str:
    """Return the name under which the change between two of the target's versions is stored."""
    return "@".join((host.layout.target, *(checked_name(canonical(version)) for version in (old, new))))


def rollback_name(host: Host, old: str, new: str) -> str:
    """The same for a rollback. One to an earlier revision must not take the name of the upgrade that it reverses."""
    backup = read_manifest(host.layout.backup(new))
    return transaction_name(host, old, new) + ("@back" if same(old, new) and backup and backup.builds else "")


def image_files(host: Host, version: str) -> list[Path]:
    """Return the files of the staged image's `/packages`."""
    return [path for path in walk(host.layout.artefact(version)) if path.is_file()]


def check_target(
    host: Host, timeout: float, checkpoint: Callable[[], None] = lambda: None, scratch: Path | None = None
) -> Packages:
    """Return the target's packages. Raises RejectedError unless one of them owns its program."""
    names = host.layout.packages
    packages = Packages(host, names, timeout, checkpoint, scratch)
    owner = owner_of(host)
    if owner not in names and host.layout.executable.exists():
        whose = f"the package {owner}" if owner else "no package"
        raise RejectedError(
            f"{host.layout.executable} belongs to {whose}, so installing {join_names(names)} would not replace it; "
            "correct the target's `packages` or `executable`"
        )
    return packages


def fetch_upgrade(
    host: Host, packages: Packages, old: str, new: str, *, from_image: bool, bound: str = ""
) -> Transaction:
    """Download everything for an upgrade and its rollback. With `from_image`, the image must have been staged."""
    name = transaction_name(host, old, new)
    files = image_files(host, new) if from_image else None
    prune(host, old, name)
    _check_space(host, new)
    transaction = packages.fetch(
        name, new, files, require_previous=host.config.target.require_rollback_packages, bound=bound
    )
    _check_space(host, new)
    return transaction


def fetch_rollback(host: Host, packages: Packages, old: str, new: str) -> Transaction:
    """Find or download the packages of the backup `new`. Those of `old` are optional, as it may be broken."""
    try:
        return packages.fetch_earlier(rollback_name(host, old, new), new, require_previous=False)
    except UnavailableError as error:
        raise RejectedError(f"The packages of {new} are no longer on this host. {error.reason}") from None


def _check_space(host: Host, version: str) -> None:
    checks.require_disk_space(stager.disk_space(host, version, 0))


def prune(host: Host, installed: str, keep: str) -> None:
    """Delete the target's transactions, except `keep` and those between versions that are backed up or installed."""
    versions = {canonical(version) for version in (*list_versions(host.layout.backups), installed)}

    def is_needed(name: str) -> bool:
        target, *old_and_new = name.split("@")[:3]  # See `transaction_name`.
        is_kept = name == keep or name.startswith(f"{keep}@")
        return target != host.layout.target or is_kept or versions.issuperset(old_and_new)

    if not open_records(host.layout):
        with contextlib.suppress(OSError):  # The next attempt retries the removal.
            Store(host.files, host.layout.package_store).prune(is_needed)


def rollback_warning(transaction: Transaction) -> str:
    """Return what a rollback could not restore, or an empty string."""
    missing = join_names(transaction.missing)
    if not missing:
        return ""
    return f"the package {missing} cannot be had, so a failure would put back only the program"

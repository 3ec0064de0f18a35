"""Upgrades a kubeadm node from packages.

The checks and `kubeadm upgrade` run from a copy of the packages' programs. The package manager then installs all
packages in one transaction, so nothing is installed unless kubeadm has succeeded.
"""

import contextlib
from pathlib import Path

from beehive.errors import RejectedError
from modules.upgrader.host import kubeadm, preflight
from modules.upgrader.host.host import Host
from modules.upgrader.kinds.kubeadm.change import KubeadmChange
from modules.upgrader.kinds.packages.archive import extract_programs
from modules.upgrader.kinds.packages.change import PackageChange
from modules.upgrader.kinds.packages.store import Store
from modules.upgrader.kinds.packages.target import transaction_name

_PROGRAMS = ("kubelet", *kubeadm.COMPANIONS)


def unpack(host: Host, old: str, new: str) -> Path:
    """Copy the programs out of the downloaded packages, and return their directory. Raises RejectedError or OSError."""
    store, directory = Store(host.files, host.layout.package_store), _directory(host)
    transaction = store.load(transaction_name(host, old, new))
    host.files.remove_tree(directory)
    host.files.directory(directory)
    for stored in transaction.install if transaction else ():
        if stored.package.name in host.layout.packages and store.is_intact(stored):
            extract_programs(store.path(stored), _PROGRAMS, directory)
    if missing := [name for name in _PROGRAMS if not (directory / name).is_file()]:
        raise RejectedError(f"the downloaded packages of {new} have no {missing[0]}; add it to the target's `packages`")
    preflight.check_flags(host, directory / "kubelet")
    return directory


def _directory(host: Host) -> Path:
    return host.layout.home / "unpacked"


class KubeadmPackageChange(KubeadmChange, PackageChange):
    """Runs kubeadm as its first base class does, and installs and restores as the second does."""

    def _programs(self) -> Path:
        return _directory(self.host)

    def _provide_programs(self) -> None:
        unpack(self.host, self.plan.from_version, self.plan.to_version)

    def _install_companions(self) -> None:
        """Do nothing, as they are among the packages."""

    def clean_up(self, *, restored: bool) -> None:
        super().clean_up(restored=restored)
        with contextlib.suppress(OSError):
            self.files.remove_tree(self._programs())

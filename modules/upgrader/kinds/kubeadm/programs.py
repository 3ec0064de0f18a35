"""The two sources of a kubeadm node's new programs: the staged image, or the downloaded packages.

With packages, the checks and `kubeadm upgrade` run from a copy of their programs. The package manager then installs all
packages in one transaction, so nothing is installed unless kubeadm has succeeded.
"""

import contextlib
from pathlib import Path

from beehive.errors import RejectedError
from modules.upgrader.attempt.executor import Part
from modules.upgrader.host import kubeadm, preflight
from modules.upgrader.host.host import Host
from modules.upgrader.kinds.packages.archive import extract_programs
from modules.upgrader.kinds.packages.store import Store
from modules.upgrader.kinds.packages.target import transaction_name
from modules.upgrader.staging.stager import load_extracted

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


class StagedPrograms(Part):
    """The kubeadm and kubectl of the job's image."""

    def directory(self) -> Path:
        """Return the directory with the new kubeadm and kubectl."""
        return self.layout.upgrade(self.plan.to_version)

    def provide(self) -> None:
        """Require that this directory has the programs that were checked."""
        if load_extracted(self.layout, self.plan.to_version) is None:
            raise RejectedError("the staged kubeadm is not the one that was checked; start the upgrade again")

    def install(self) -> None:
        """Replace the installed kubeadm and kubectl."""
        for name, path in kubeadm.companions(self.layout).items():
            self.files.install(self.directory() / name, path, path)

    def clean_up(self) -> None:
        """Do nothing, as they are pruned with the staged version."""


class PackagedPrograms(Part):
    """The kubeadm and kubectl of the downloaded packages. The methods are those of `StagedPrograms`."""

    def directory(self) -> Path:
        return _directory(self.host)

    def provide(self) -> None:
        unpack(self.host, self.plan.from_version, self.plan.to_version)

    def install(self) -> None:
        """Do nothing, as they are among the packages."""

    def clean_up(self) -> None:
        with contextlib.suppress(OSError):
            self.files.remove_tree(self.directory())

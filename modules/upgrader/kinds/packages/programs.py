"""Copies programs out of the downloaded packages, so that they can be asked before anything is installed."""

from collections.abc import Collection
from pathlib import Path

from modules.upgrader.host.health.preflight import is_kubelet
from modules.upgrader.host.host import Host
from modules.upgrader.host.kubernetes.new_kubelet import check_kubelet
from modules.upgrader.kinds.packages.archive import extract_programs
from modules.upgrader.kinds.packages.store import Store
from modules.upgrader.kinds.packages.target import transaction_name


def programs_directory(host: Host) -> Path:
    """Return the directory of the copies."""
    return host.layout.home / "unpacked"


def copy_programs(host: Host, old: str, new: str, names: Collection[str]) -> Path:
    """Copy those of the programs that the packages have, and return the directory. Raises RejectedError or OSError."""
    store = Store(host.files, host.layout.package_store)
    directory = programs_directory(host)
    transaction = store.load(transaction_name(host, old, new))
    host.files.remove_tree(directory)
    host.files.directory(directory)
    if not transaction:
        return directory
    for stored in transaction.install:
        if stored.package.name in host.layout.packages and store.is_intact(stored):
            extract_programs(store.path(stored), names, directory)
    return directory


def check_packaged_kubelet(host: Host, old: str, new: str) -> None:
    """Require that a packaged kubelet would start. Where kubeadm runs, its own checks do that."""
    if not is_kubelet(host) or host.layout.runs_kubeadm:
        return
    try:
        program = copy_programs(host, old, new, ["kubelet"]) / "kubelet"
        if program.is_file():
            check_kubelet(host, program)
    finally:
        host.files.remove_tree(programs_directory(host))

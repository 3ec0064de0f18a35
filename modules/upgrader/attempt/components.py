"""Requires that the components of a kubeadm control plane which ran before a reboot run again after it."""

import time

from msgspec import Struct

from beehive.errors import RejectedError
from modules.upgrader.attempt.executor import Part
from modules.upgrader.host.host import Host
from modules.upgrader.host.kubernetes import certificates, kubeadm

TIMEOUT = 300.0
"""Seconds for the static Pods after a boot."""
_POLL = 0.5


class ComponentsSection(Struct, frozen=True):
    """The part of the record that says which components ran."""

    used_files: tuple[str, ...] = ()
    """The names of the files with kubeadm's certificates that a component was running with."""


class Components(Part):
    """The control plane's components during one attempt. Each is known by the certificates that its process uses."""

    def note(self) -> None:
        """Add those that run now to the record."""
        if running := {user.file.name for user in _find_users(self.host)}:
            used = running.union(self.record.section(ComponentsSection).used_files)
            self.record = self.record.with_section(ComponentsSection, used_files=tuple(sorted(used)))

    def wait(self, *, are_renewed: bool = False) -> None:
        """Wait until each has a process again that stays up. Raises RejectedError.

        With `are_renewed`, that process must have started after its certificates were written.
        """
        used = self.record.section(ComponentsSection).used_files
        deadline = time.monotonic() + TIMEOUT
        while used:
            steady = (user for user in _find_users(self.host) if user.age >= self.host.config.soak)
            loaded = {user.file.name for user in steady if not (are_renewed and user.is_outdated)}
            missing = [name for name in used if name not in loaded]
            if not missing:
                return
            if time.monotonic() > deadline:
                manifests = _read_manifests(self.host)
                names = [name for name, text in manifests.items() if any(f"/{file}" in text for file in missing)]
                subject = ", ".join(names) or "a component of the control plane"
                files = f"{'the new ' if are_renewed else ''}{', '.join(missing)}"
                raise RejectedError(f"{subject} ran before the reboot, and does not stay up now with {files}")
            time.sleep(_POLL)


def max_wait(host: Host) -> float:
    """Return for how long a reboot of this host may wait for components."""
    return TIMEOUT if _read_manifests(host) else 0.0


def _read_manifests(host: Host) -> dict[str, str]:
    paths = {name: kubeadm.manifest_path(host.layout, name) for name in (*kubeadm.COMPONENTS, kubeadm.ETCD)}
    return {name: path.read_text(errors="replace") for name, path in paths.items() if path.is_file()}


def _find_users(host: Host) -> list[certificates.User]:
    """Only what a static Pod uses counts. An administrator's kubectl or etcdctl does not return after a reboot."""
    manifests = "".join(_read_manifests(host).values())
    if not manifests:
        return []
    files = (path for path in certificates.control_plane_files(host.layout) if f"/{path.name}" in manifests)
    return list(certificates.find_users(host, files))

"""Finds the Pods that would lose their data in a change, although the guard protects the start.

Neither check applies to a rollback, which the caller knows, nor to a program that is down.
"""

from beehive.api.values.version import numbers
from beehive.errors import RejectedError
from beehive.text import shortened
from modules.upgrader.host.health.obstacles import precedes_drain
from modules.upgrader.host.host import Host
from modules.upgrader.host.system.reboots import BlockedError
from modules.upgrader.pods.model import Desired
from modules.upgrader.pods.rules import name_pods
from modules.upgrader.pods.witness import Witness, find_witness

_MAX_NAME = 58


def _witness_of(host: Host) -> Witness | None:
    witness = find_witness(host) if host.config.target.pod_probe else None
    return witness if witness and witness.may_have_pods() and host.current_or_none().running else None


def check_held(host: Host) -> None:
    """Raise BlockedError if EdgeCore holds a Pod. After a restart, its release would end all other Pods."""
    witness = _witness_of(host)
    if witness is None or not witness.is_edgecore or precedes_drain():
        return
    if names := sorted(pod.name for pod in witness.desired().assigned or () if pod.is_held and pod.is_active):
        raise BlockedError(
            f"edge.kubeedge.io/hold-upgrade holds {name_pods(names)}, whose release after a restart of EdgeCore "
            "would end all other Pods; release or delete it first"
        )


def check_static(host: Host, installed: str, version: str) -> None:
    """Raise RejectedError if a static Pod may lose an emptyDir, since its UID is a hash that differs by minor version.

    Raises UnavailableError if the runtime does not say whether such a Pod runs.
    """
    witness = _witness_of(host)
    minors = {found[:2] for found in map(numbers, (installed, version)) if found}
    if witness is None or witness.node is not host or len(minors) <= 1:
        return
    manifests = Desired(None, witness.static())
    at_risk = {pod.name for pod in manifests.static or () if pod.spec.has_empty_dir and not pod.metadata.uid}
    for pod in witness.running().values() if at_risk else ():
        manifest = manifests.find(pod) if pod.is_static and pod.has_sandbox else None
        if manifest and manifest.name in at_risk:
            raise RejectedError(
                f"static Pod {shortened(pod.name, _MAX_NAME)} would get a new UID with {version} and lose its emptyDir",
                f"to keep both, add `uid: {pod.uid}` to the metadata in its manifest",
            )

"""Finds out whether a target runs Pods, and where on this host to ask about them."""

import contextlib
import socket
from functools import cached_property
from pathlib import Path
from typing import TypeVar

import msgspec

from beehive.documents import read_yaml
from beehive.errors import RejectedError, UnavailableError
from modules.clients.rancher import flag
from modules.upgrader import presets
from modules.upgrader.host import discovery
from modules.upgrader.host.health.probes import HTTP, http_get
from modules.upgrader.host.host import Host
from modules.upgrader.host.services.invocation import next_invocation
from modules.upgrader.pods import desired, rules
from modules.upgrader.pods.model import Desired, Pod, PodList, RuntimePod
from modules.upgrader.staging import endpoint

PROBE = "pods"
"""The probe's name in messages."""
_TIMEOUT = 5.0
_T = TypeVar("_T")


def is_probed(host: Host) -> bool:
    """Return whether the target's settings leave the probe on."""
    return host.config.target.pod_probe and host.config.target.probes != ()


def find_witness(host: Host) -> "Witness | None":
    """Return the witness of the Pods that depend on this target, or None if none do. Blocks."""
    if host.layout.is_simulated:  # A directory that simulates a host does not own this machine's containers.
        return None
    preset = presets.preset_of(host.config.target)
    if preset:
        return None if preset == presets.BEEHIVE else Witness(host)
    served = [path for path in map(Path, endpoint.USUAL_SOCKETS) if _is_served_by(path, host)]
    if not served:
        return None
    for _, node in endpoint.programs(host.config):
        witness = Witness(node)
        with contextlib.suppress(RejectedError, OSError):
            if node.status().active and any(map(witness.runtime.socket.samefile, served)):
                return witness
    return None


def _is_served_by(path: Path, host: Host) -> bool:
    """Return whether the target's process listens on this socket, and so is a container runtime."""
    with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX) as client:
        client.settimeout(_TIMEOUT)
        client.connect(str(path))
        listener = client.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED)
        return listener != 0 and listener == host.status().pid
    return False


class Witness:
    """Observes the Pods of `node`, which is the host's EdgeCore, kubelet, K3s or RKE2. All methods block."""

    def __init__(self, node: Host) -> None:
        self.node = node
        self._layout = node.layout
        self._preset = presets.preset_of(node.config.target)
        self.is_edgecore = self._preset == presets.EDGECORE

    @cached_property
    def _arguments(self) -> tuple[str, ...]:
        with contextlib.suppress(UnavailableError, OSError):
            return next_invocation(self.node).arguments
        return ()

    @cached_property
    def runtime(self) -> endpoint.Endpoint:
        """The runtime's socket. Raises RejectedError or OSError."""
        return endpoint.of_program(self._preset, self.node, self._arguments, for_images=False)

    @cached_property
    def directory(self) -> Path:
        """The directory that has a directory for each Pod."""
        if self.is_edgecore:
            return discovery.edgecore_pod_directory(self._layout)
        return self._layout.below(flag(self._arguments, "--root-dir") or "/var/lib/kubelet") / "pods"

    def may_have_pods(self) -> bool:
        """Return False for a host that has neither a runtime nor any file of a Pod."""
        with contextlib.suppress(RejectedError, OSError):
            return any(self.directory.glob("*")) or self.runtime.socket.exists()
        return True

    def running(self) -> dict[str, RuntimePod]:
        """Return the runtime's Pods. Raises UnavailableError."""
        from modules.upgrader.pods.runtime import read_running  # noqa: PLC0415 - an idle agent does not need gRPC

        try:
            return read_running(self.runtime)
        except (RejectedError, OSError) as error:
            raise UnavailableError(str(error)) from error

    def steady(self) -> dict[str, RuntimePod]:
        """Return the Pods that run steadily. Raises UnavailableError if they could not be judged later."""
        running = self.running()
        if not running:
            return {}
        try:
            return rules.find_steady(running, Desired(self._assigned(), self._static()))
        except RejectedError as error:
            raise UnavailableError(error.reason) from error

    def desired(self) -> Desired:
        """Return the Pods that should run."""
        with contextlib.suppress(RejectedError):
            return Desired(self._assigned(), self._static())
        return Desired(None, self._static())

    def _assigned(self) -> list[Pod] | None:
        layout = self._layout
        if self.is_edgecore:
            pods = desired.read_database(layout.database, self.directory) if layout.database else None
            if pods is None:
                raise RejectedError("EdgeCore's database is unreadable")
            return pods
        if self._preset in presets.KUBELETS:
            kubeconfig = flag(self._arguments, "--kubeconfig")
        else:
            kubeconfig = f"{self.node.config.target.data_dir}/agent/kubelet.kubeconfig"
        return desired.ask_api_server(layout.below(kubeconfig)) if kubeconfig else None

    def _static(self) -> list[Pod] | None:
        return desired.read_manifests(self._manifests) if self._manifests else None

    @cached_property
    def _manifests(self) -> Path | None:
        if self.is_edgecore:
            field = "modules.edged.tailoredKubeletConfig.staticPodPath"
            path = discovery.setting(read_yaml(self._layout.config), field, "/etc/kubeedge/manifests")
        elif self._preset in presets.KUBELETS:
            path = ""
            for file in discovery.kubelet_files(self._layout, self._arguments):
                path = discovery.setting(read_yaml(file), "staticPodPath", path)
            path = flag(self._arguments, "--pod-manifest-path") or path
        else:
            path = f"{self.node.config.target.data_dir}/agent/pod-manifests"
        return self._layout.below(path) if path else None

    def edgecore_labels(self) -> dict[str, str] | None:
        """Return the labels of the Node as EdgeCore last saw them, or None if they are unknown."""
        database = self._layout.database
        return desired.read_labels(database) if self.is_edgecore and database else None

    def kubelet_url(self) -> str | None:
        """Return the URL of the read-only port of EdgeCore's kubelet, unless that is off."""
        probes = discovery.edgecore_probes(self._layout)
        return next((probe.arguments[0].removesuffix("/healthz") for probe in probes if probe.kind == HTTP), None)

    def ask_kubelet(self, path: str, shape: type[_T]) -> _T | None:
        """Return the answer of EdgeCore's kubelet, or None if it gives none of this shape."""
        import http.client  # noqa: PLC0415 - an idle agent does not need it

        if url := self.kubelet_url():
            errors = (OSError, http.client.HTTPException, msgspec.MsgspecError)
            with contextlib.suppress(*errors), http_get(url + path, _TIMEOUT) as response:
                return msgspec.json.decode(response.read(desired.MAX_LIST_BYTES), type=shape)
        return None

    def loaded(self) -> set[str] | None:
        """Return the UIDs of the Pods that EdgeCore's kubelet has loaded, or None if it does not answer."""
        pods = self.ask_kubelet("/pods", PodList)
        return None if pods is None else {pod.metadata.uid for pod in pods.items or ()}

"""Finds the socket through which this host's EdgeCore, K3s, RKE2 or kubelet reaches its images."""

import contextlib
from collections.abc import Iterator, Sequence
from pathlib import Path

from msgspec import Struct
from msgspec.structs import replace

from beehive.errors import RejectedError, UnavailableError
from modules.clients.images.runtime.files import RuntimeFiles, load_yaml
from modules.clients.rancher import Options, flag, is_on, is_true
from modules.upgrader import presets
from modules.upgrader.config import Config, NamedTarget
from modules.upgrader.host.discovery import kubelet_files
from modules.upgrader.host.host import Host
from modules.upgrader.host.layout import Layout
from modules.upgrader.targets import Targets

_CONTAINERD = "/run/containerd/containerd.sock"
_K3S = "/run/k3s/containerd/containerd.sock"
_K3S_DOCKER = "/run/k3s/cri-dockerd/cri-dockerd.sock"
USUAL_SOCKETS = (_K3S, _CONTAINERD, "/run/crio/crio.sock", "/run/cri-dockerd.sock")
_FLAGS = ("image-service-endpoint", "container-runtime-endpoint")
_FIELDS = ("imageServiceEndpoint", "containerRuntimeEndpoint")
_OF_EDGECORE = (
    *(f"modules.edged.tailoredKubeletConfig.{name}" for name in _FIELDS),
    "modules.edged.remoteImageEndpoint",
    "modules.edged.remoteRuntimeEndpoint",
)


class Endpoint(Struct, frozen=True):
    """A runtime's socket."""

    socket: Path
    origin: str
    """Why this socket is used, for messages."""
    data_dir: str = ""
    """The data directory of K3s or RKE2."""


def find(config: Config) -> Endpoint:
    """Return the endpoint of the program that runs, or else of one that is installed. Blocks. Raises RejectedError.

    A program's own socket is returned even if it is missing, because the Pods would not see another runtime's images.
    """
    first_installed: Endpoint | None = None
    for kind, host in programs(config):
        if running := host.command_line(host.status()):
            with contextlib.suppress(OSError):
                return of_program(kind, host, running)
        if host.layout.executable.exists() and first_installed is None:
            first_installed = of_program(kind, host, ())
    layout = Layout(config)
    if first_installed is not None:
        return first_installed
    sockets = [socket for socket in map(layout.below, USUAL_SOCKETS) if socket.is_socket()]
    if not sockets:
        raise RejectedError(
            f"this host has no EdgeCore, kubelet, K3s or RKE2, and no socket at {', '.join(USUAL_SOCKETS)}"
        )
    return Endpoint(sockets[0], "a usual path")


def programs(config: Config) -> Iterator[tuple[str, Host]]:
    """Yield the preset and the host of each enabled target that runs Pods, and then of every other such preset."""
    enabled = Targets(config)
    others = {name: NamedTarget(enabled=True) for name in presets.PRESETS if name not in enabled.names()}
    targets = Targets(replace(config, targets=config.targets | others))
    for name in (*enabled.names(), *others):
        settings = targets.settings(name)
        kind = presets.preset_of(settings.target)
        if kind not in ("", presets.BEEHIVE):
            yield kind, Host(settings)


def of_program(kind: str, host: Host, running: Sequence[str], *, for_images: bool = True) -> Endpoint:
    """Return the endpoint that a program's flags and settings name. `running` is its process's command line.

    The unit's command line is read too, because K3s rewrites its own. Images may have a service of their own.
    """
    layout = host.layout
    argv = tuple(running)
    with contextlib.suppress(UnavailableError):
        argv = (*host.services.unit(host.service).argv, *running)
    if kind == presets.EDGECORE:
        given = [_setting(layout, [layout.config], path) for path in _OF_EDGECORE]
        default = _CONTAINERD
    elif kind in presets.KUBELETS:
        files = kubelet_files(layout, argv)
        pairs = zip(_FLAGS, _FIELDS, strict=True)
        given = [flag(argv, f"--{option}") or _setting(layout, files, key) for option, key in pairs]
        default = _CONTAINERD
    else:
        options = Options(layout.config, argv)
        has_docker = is_on(argv, "--docker") or is_true(options.get("docker"))
        given = [options.get(option) for option in _FLAGS]
        default = _K3S_DOCKER if has_docker else _K3S
    if not for_images:
        given = given[1::2]  # Each setting for images is followed by the one for containers.
    address = next(filter(None, given), default)
    name = host.service.name
    path = address.removeprefix("unix://")
    if not path.startswith("/"):
        raise RejectedError(f"{name} uses the runtime at {address[:100]}, but only a unix:// socket is supported")
    return Endpoint(layout.below(path), f"which {name} uses", host.config.target.data_dir)


def _setting(layout: Layout, files: Sequence[Path | None], path: str) -> str:
    """Return the text at a dotted path in the last of the files that has it."""
    setting = ""
    for file in filter(None, files):
        value = RuntimeFiles(layout.root).read(file, load_yaml)
        for key in path.split("."):
            value = value.get(key) if isinstance(value, dict) else None
        if isinstance(value, str):
            setting = value
    return setting

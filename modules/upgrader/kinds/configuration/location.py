"""Finds the file through which a target is configured, and the rules for editing it."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

from msgspec.structs import replace

from beehive.api.version import numbers
from beehive.errors import RejectedError
from modules.upgrader import presets
from modules.upgrader.host.host import Host
from modules.upgrader.host.rancher import flag
from modules.upgrader.kinds.configuration import edgecore_fields, schema, tree
from modules.upgrader.kinds.configuration.editing import Rules, covers, flag_names
from modules.upgrader.kinds.configuration.plan import Location
from modules.upgrader.kinds.configuration.tree import Tree

_DROP_IN = "99-beehive"
_OWN_DIRECTORIES = ("/etc/beehive", "/var/lib/beehive")
_MAX_SIZE = 1024 * 1024
_ROOTS = {presets.EDGECORE: schema.EDGECORE, presets.KUBELET: schema.KUBELET}
_RUN_PROGRAMS = {
    schema.EDGECORE: """
        modules.edged.tailoredKubeletConfig.staticPodPath modules.edged.tailoredKubeletConfig.volumePluginDir
        modules.edged.tailoredKubeletConfig.containerRuntimeEndpoint modules.edged.experimentalMounterPath
        modules.edged.tailoredKubeletConfig.imageServiceEndpoint modules.edged.podSandboxImage
        modules.edgeHub.websocket.server modules.edgeHub.quic.server modules.edgeHub.httpServer
        modules.edgeStream.server modules.taskManager.enable database.dataSource
    """,
    schema.KUBELET: """
        staticPodPath staticPodURL volumePluginDir containerRuntimeEndpoint imageServiceEndpoint
        authentication.anonymous.enabled authentication.x509.clientCAFile authorization.mode
    """,
    schema.ANY: """
        kubelet-arg server data-dir datastore-endpoint container-runtime-endpoint image-service-endpoint
        image-credential-provider-bin-dir private-registry system-default-registry kubelet-path pause-image
        runtime-image etcd-image kube-apiserver-image kube-controller-manager-image kube-scheduler-image
        kube-proxy-image cloud-controller-manager-image kube-apiserver-arg etcd-arg
    """,
}
"""The fields that choose what the host runs, or whom it obeys. The last ones are those of K3s and RKE2."""


def locate(host: Host) -> Location:
    """Return the target's drop-in for Beehive if it reads drop-ins, and otherwise its file. Raises RejectedError."""
    kind, layout = _kind(host), host.layout
    argv = host.command_line(host.services.status(host.service)) or host.services.unit(host.service).argv
    main = layout.config
    if kind == presets.KUBELET and (given := flag(argv, "--config")).startswith("/"):
        main = layout.below(given)
    if kind == presets.KUBELET and (directory := flag(argv, "--config-dir")).startswith("/"):
        found = Location(path=str(layout.below(directory) / f"{_DROP_IN}.conf"), is_drop_in=True, main=str(main or ""))
    elif main is None:
        raise RejectedError(f"{host.service.name} has no configuration file; name it in {host.layout.setting}.config")
    elif _is_rancher(kind):
        found = Location(path=f"{main}.d/{_DROP_IN}.yaml", is_drop_in=True, main=str(main))
    else:
        found = Location(path=str(main))
    own = (layout.state, *map(layout.below, _OWN_DIRECTORIES))
    is_own = any(Path(found.path).resolve().is_relative_to(one.resolve()) for one in own)
    if is_own or kind == presets.BEEHIVE or layout.control:
        raise RejectedError("a job cannot change Beehive's own settings; use the chart's agent.config")
    return replace(found, flags=flag_names(argv)) if kind == presets.KUBELET or _is_rancher(kind) else found


def read(location: Location) -> bytes:
    """Return the file's content. A drop-in that does not exist is empty. Raises OSError or RejectedError."""
    path = Path(location.path)
    if location.is_drop_in and not path.exists():
        return b""
    if path.stat().st_size > _MAX_SIZE or not path.is_file():
        raise RejectedError(f"{path} is not a file of at most 1 MiB")
    return path.read_bytes()


def rules_of(host: Host, location: Location, version: str) -> Rules:
    """Return the rules for the file of a target at this version. Raises OSError or RejectedError."""
    kind = _kind(host)
    is_edgecore = kind == presets.EDGECORE
    below: Tree = {}
    above: dict[str, Tree] = {}
    for path in _other_files(location):
        with name_file_in_errors(path):
            settings = tree.load(path.read_bytes())
        if str(path) != location.main and path > Path(location.path):
            above[str(path)] = settings
        else:
            below = tree.merge(below, settings)
    return Rules(
        root=_ROOTS.get(kind, schema.ANY),
        strict=is_edgecore,
        is_newer=(numbers(version) or ())[:2] > edgecore_fields.VERSION,
        allowed=_allowed(host),
        setting=f"{host.layout.setting}.configFields",
        is_drop_in=location.is_drop_in,
        below=below,
        above=above,
        flags=location.flags,
    )


def allowed_fields_that_run_programs(host: Host) -> list[str]:
    """Return the allowed fields through which a job could run any program. Only those of the presets are known."""
    kind = _kind(host)
    if not (kind in _ROOTS or _is_rancher(kind)):
        return []
    root, entries = _ROOTS.get(kind, schema.ANY), [entry.removesuffix("+") for entry in _allowed(host)]
    return [
        path
        for path in _RUN_PROGRAMS[root].split()
        if any(covers(entry, tuple(path.split(".")), root, any_item=True) for entry in entries)
    ]


def _allowed(host: Host) -> tuple[str, ...]:
    if host.config.target.config_fields is not None:
        return host.config.target.config_fields
    return ("*",) if _kind(host) == presets.EDGECORE else ()


@contextlib.contextmanager
def name_file_in_errors(path: Path | str) -> Iterator[None]:
    """Name the file in an error about its content."""
    try:
        yield
    except tree.UnusableError as error:
        raise RejectedError(f"{path} cannot be used: {error.reason}") from None


def _other_files(location: Location) -> list[Path]:
    """Return the other files that the program reads along with a drop-in, in the order in which it applies them."""
    own = Path(location.path)
    if not location.is_drop_in:
        return []
    found = own.parent.rglob("*.conf") if own.suffix == ".conf" else own.parent.glob("*.y*ml")
    return [path for path in (Path(location.main), *sorted(found)) if path != own and path.is_file()]


def _kind(host: Host) -> str:
    kind = presets.preset_of(host.config.target)
    return presets.KUBELET if kind in presets.KUBELETS else kind


def _is_rancher(kind: str) -> bool:
    return kind in presets.PRESETS and bool(presets.PRESETS[kind].data_dir)

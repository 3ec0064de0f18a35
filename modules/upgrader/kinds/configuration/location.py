"""Finds, reads and replaces the files through which a target is configured."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

from beehive.errors import RejectedError
from beehive.files import MAX_LARGE_BYTES, read_bytes
from modules.clients.file_digests import digest_of
from modules.upgrader import presets
from modules.upgrader.host.files import Files
from modules.upgrader.host.host import Host
from modules.upgrader.host.layout import JOBS_DROP_IN
from modules.upgrader.host.pathset.disk import Disk
from modules.upgrader.host.services.invocation import Invocation, next_invocation, path_of
from modules.upgrader.kinds.configuration import schema, tree
from modules.upgrader.kinds.configuration.edgecore import EdgeCore
from modules.upgrader.kinds.configuration.editing import Rules, covers
from modules.upgrader.kinds.configuration.effective import Program, Sources
from modules.upgrader.kinds.configuration.kubelet import Kubelet, flags_of
from modules.upgrader.kinds.configuration.plan import Location
from modules.upgrader.kinds.configuration.rancher import Rancher
from modules.upgrader.kinds.configuration.tree import Tree

_OWN_DIRECTORIES = ("/etc/beehive", "/var/lib/beehive")
_MAX_SIZE = 1024 * 1024
_ROOTS = {presets.EDGECORE: schema.EDGECORE, presets.KUBELET: schema.kubelet_root()}
_PROGRAMS: dict[str, type[Program]] = {presets.EDGECORE: EdgeCore, presets.KUBELET: Kubelet}
_RUN_PROGRAMS = {
    schema.EDGECORE: """
        modules.edged.tailoredKubeletConfig.staticPodPath modules.edged.tailoredKubeletConfig.volumePluginDir
        modules.edged.tailoredKubeletConfig.containerRuntimeEndpoint modules.edged.experimentalMounterPath
        modules.edged.tailoredKubeletConfig.imageServiceEndpoint modules.edged.podSandboxImage
        modules.edgeHub.websocket.server modules.edgeHub.quic.server modules.edgeHub.httpServer
        modules.edgeStream.server modules.taskManager.enable database.dataSource
    """,
    schema.kubelet_root(): """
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
    kind = _kind(host)
    layout = host.layout
    invocation = next_invocation(host)
    main, drop_in = _paths(host, invocation)
    path = drop_in or main
    if path is None:
        if kind == presets.KUBELET:
            raise RejectedError(f"{host.service.name} reads no configuration file; start it with --config")
        raise RejectedError(f"{host.service.name} has no configuration file; name it in {host.layout.setting}.config")
    beehive_directories = (layout.state, *map(layout.below, _OWN_DIRECTORIES))
    is_own = any(path.resolve().is_relative_to(directory.resolve()) for directory in beehive_directories)
    if is_own or kind == presets.BEEHIVE or layout.control:
        raise RejectedError("a job cannot change Beehive's own settings; use the chart's agent.config")
    return Location(path=str(path), is_drop_in=bool(drop_in), main=str(main) if main and drop_in else "")


def _paths(host: Host, invocation: Invocation) -> tuple[Path | None, Path | None]:
    """Return the main file that the program reads, and Beehive's drop-in if it reads those."""
    kind = _kind(host)
    flags = dict(flags_of(invocation.arguments))
    main = host.layout.config
    given = flags.get("config", "") if kind in _PROGRAMS else ""
    if _is_rancher(kind):
        named = (text for name, text in flags_of(invocation.arguments) if name in ("config", "c"))
        given = invocation.environment.get(f"{_name(host).upper()}_CONFIG_FILE") or next(named, "")
    if "://" in given:
        raise RejectedError(f"{host.service.name} reads its configuration from a URL; change it there")
    if given:
        main = path_of(host, given, invocation.directory)
    elif kind in presets.PRESETS and not invocation.doubt:
        # Without a flag, a kubelet reads no main file, and the other presets' programs read their default one.
        main = None if kind == presets.KUBELET else host.layout.below(presets.PRESETS[kind].target.config)
    if kind == presets.KUBELET and (directory := flags.get("config-dir")):
        return main, path_of(host, directory, invocation.directory) / f"{JOBS_DROP_IN}.conf"
    if main and _is_rancher(kind):
        return main, Path(f"{main}.d/{JOBS_DROP_IN}.yaml")
    return main, None


def read(location: Location) -> bytes:
    """Return the file's content. A drop-in that does not exist is empty. Raises OSError or RejectedError."""
    path = _checked_path(location)
    if location.is_drop_in and not path.exists():
        return b""
    if path.stat().st_size > _MAX_SIZE or not path.is_file():
        raise RejectedError(f"{path} is not a file of at most 1 MiB")
    return read_bytes(path, limit=MAX_LARGE_BYTES)


def _checked_path(location: Location) -> Path:
    """Return the file's path. Raises RejectedError if an ordinary user has pointed it at another user's file."""
    if link := Disk(Path("/")).untrusted_link(location.path):
        raise RejectedError(
            f"{link} is a symlink of a user who does not own what it leads to; if that is the file to edit, run: "
            f"chown -h root {link}"
        )
    return Path(location.path)


def install(files: Files, source: Path, location: Location) -> None:
    """Replace the file with a copy, and keep its mode, its owner and a symlink to it. An empty drop-in is removed."""
    path = _checked_path(location).resolve()
    if location.is_drop_in and not source.stat().st_size:
        if path.parent.is_dir():
            files.discard(path)
    elif digest_of(path) == digest_of(source):
        files.sync(path.parent)  # An earlier run may have been killed just before this.
    else:
        files.directory(path.parent)
        files.install(source, path, path if path.exists() else None)


def program_of(host: Host, own: str, invocation: Invocation, version: str) -> Program:
    """Return the target's program with all that it reads. A job edits `own`. Raises OSError or RejectedError."""
    kind = _kind(host)
    main, drop_in = _paths(host, invocation)
    files: dict[str, Tree] = {}
    for path in filter(None, (main, *_drop_ins(drop_in))):
        with name_file_in_errors(path):
            files[str(path)] = tree.load(read_bytes(path, limit=MAX_LARGE_BYTES)) if path.is_file() else {}
    sources = Sources(
        own=own, main=str(main or ""), files=files, invocation=invocation, name=_name(host), version=version
    )
    program_class = Rancher if _is_rancher(kind) else _PROGRAMS.get(kind, Program)
    return program_class(sources)


def rules_of(host: Host, program: Program) -> Rules:
    """Return the rules for editing the file of the target's program."""
    return Rules(program=program, allowed=_allowed(host), setting=f"{host.layout.setting}.configFields")


def is_known_to(host: Host, version: str, path: str) -> bool:
    """Return False if this version of the target certainly lacks the field."""
    try:
        if _kind(host) == presets.KUBELET:
            Kubelet(Sources(own="", main="", files={}, version=version)).resolve(path, {})
    except RejectedError:
        return False
    return True


def allowed_fields_that_run_programs(host: Host) -> list[str]:
    """Return the allowed fields through which a job could run any program. Only those of the presets are known."""
    kind = _kind(host)
    if not (kind in _ROOTS or _is_rancher(kind)):
        return []
    root = _ROOTS.get(kind, schema.ANY)
    entries = [entry.removesuffix("+") for entry in _allowed(host)]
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


def _drop_ins(own: Path | None) -> list[Path]:
    """Return Beehive's drop-in and the others, in the order in which the program applies them."""
    if own is None:
        return []
    if own.suffix == ".conf":
        candidates = list(own.parent.rglob("*.conf"))
    else:
        candidates = [path for path in own.parent.glob("*") if path.name.lower().endswith((".yaml", ".yml"))]
    return sorted({own, *filter(Path.is_file, candidates)})


def _name(host: Host) -> str:
    """Return the program's name, such as `rke2` for the preset `rke2-server`, or else the service's name."""
    program, _, _ = _kind(host).partition("-")
    return program or host.service.name


def _kind(host: Host) -> str:
    kind = presets.preset_of(host.config.target)
    return presets.KUBELET if kind in presets.KUBELETS else kind


def _is_rancher(kind: str) -> bool:
    return kind in presets.PRESETS and bool(presets.PRESETS[kind].data_dir)

"""Reads containerd's `config.toml` with the files that it imports."""

import os
from pathlib import Path
from typing import Any

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from modules.clients.images.runtime import hosts_directory
from modules.clients.images.runtime.files import RuntimeFiles, load_toml
from modules.clients.images.runtime.routes import (
    HostConfig,
    Mirror,
    Registries,
    Route,
    TlsFiles,
    is_localhost,
    origin_of,
    source_at,
    split,
)
from modules.clients.images.sources import RegistrySource
from modules.clients.oci.reference import Repository

CONFIG = "/etc/containerd/config.toml"
_DEFAULT_PATH = "/etc/containerd/certs.d:/etc/docker/certs.d"
_PLUGINS = ("cri", "io.containerd.grpc.v1.cri", "io.containerd.cri.v1.images")
"""The plugin that has the table `registry` in versions 1, 2 and 3 of the file."""


class _Grpc(Struct):
    address: str = ""


class _File(Struct):
    imports: tuple[str, ...] = ()
    root: str = ""
    grpc: _Grpc = msgspec.field(default_factory=_Grpc)
    plugins: dict[str, dict[str, Any]] = {}

    def socket(self) -> str:
        """Return the address, which version 4 of the file has in a plugin."""
        return str(self.plugins.get("io.containerd.server.v1.grpc", {}).get("address") or self.grpc.address)

    def registry(self) -> dict[str, Any]:
        tables = (self.plugins.get(name, {}).get("registry") for name in reversed(_PLUGINS))
        return next(filter(None, tables), {})


class Settings(Struct, frozen=True):
    """What Beehive needs of containerd's configuration."""

    root: str
    socket: str
    registries: Registries


def load(files: RuntimeFiles, main: Path) -> Settings:
    """Return the settings of a file and its imports. As in containerd 2, a later file replaces single values."""
    root = "/var/lib/containerd"
    socket = "/run/containerd/containerd.sock"
    registry: dict[str, Any] = {}
    queue = [main]
    for path in queue:  # The list grows, so the imports of imported files are read too.
        if parsed := files.read(path, _parse):
            root = parsed.root or root
            socket = parsed.socket() or socket
            registry = _merged(registry, parsed.registry())
            queue += [
                imported
                for name in parsed.imports
                for imported in _imported(files, path, name)
                if imported not in queue
            ]
    registries = msgspec.convert(registry, Registries)
    registries.tidy(files, main)
    return Settings(root, socket, registries)


def _parse(data: bytes) -> _File:
    parsed = msgspec.convert(load_toml(data), _File)
    msgspec.convert(parsed.registry(), Registries)  # An error then names the file that has it.
    return parsed


def _imported(files: RuntimeFiles, parent: Path, name: str) -> list[Path]:
    path = Path(os.path.normpath(files.below(name) if name.startswith("/") else parent.parent / name)).absolute()
    if "*" in name:
        return sorted(Path("/").glob(str(path.relative_to("/")).replace("**", "*")))
    if not os.path.exists(path):  # noqa: PTH110 - it never raises
        files.note(f"{parent} imports {name}, which does not exist.")
    return [path]


def _merged(earlier: dict[str, Any], later: dict[str, Any]) -> dict[str, Any]:
    tables = (key for key in later if isinstance(later[key], dict) and isinstance(earlier.get(key), dict))
    return earlier | later | {key: _merged(earlier[key], later[key]) for key in tables}


def route(files: RuntimeFiles, main: Path, repository: Repository) -> Route | None:
    """Return how the containerd with this configuration reaches a repository, or None if nothing is set for it."""
    settings = load(files, main).registries
    if settings.config_path or not settings.mirrors:
        roots = [files.below(path) for path in (settings.config_path or _DEFAULT_PATH).split(":") if path]
        if from_directory := hosts_directory.route(files, roots, repository, settings):
            return from_directory
    entry = settings.mirrors.get(repository.host) or settings.mirrors.get("*") or Mirror()
    mirrors = [_mirror(url, repository, settings) for url in entry.endpoint]
    registry_config = settings.config_of(repository.address)
    if not mirrors and registry_config == HostConfig() and not settings.headers:
        return None
    # containerd tries the registry itself last, unless an endpoint names it. Such a source has an empty `host`.
    is_registry_among_mirrors = any(source.host == "" for source in mirrors)
    if is_registry_among_mirrors:
        return Route(mirrors, origins=[])
    tls = (registry_config.tls or TlsFiles()).tls()
    return Route(mirrors, origins=[origin_of(repository, settings, tls)])


def _mirror(url: str, repository: Repository, settings: Registries) -> RegistrySource:
    """Return an endpoint of the table `mirrors`, which came before `hosts.toml`."""
    default_scheme = "http" if is_localhost(split(url, "https")) else "https"
    parts = split(url, default_scheme)
    api_path = parts.path.rstrip("/") if parts.path else "/v2"
    source = source_at(parts, api_path, repository, settings)
    return replace(source, tls=(settings.config_of(parts.netloc).tls or TlsFiles()).tls())

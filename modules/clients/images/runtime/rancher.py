"""Reads the `registries.yaml` of K3s and RKE2, from which they write the configuration of their own containerd."""

import os
from typing import Any

import msgspec
from msgspec.structs import replace

from modules.clients.images.runtime import containerd_config
from modules.clients.images.runtime.files import RuntimeFiles, load_yaml
from modules.clients.images.runtime.rewrite import rewritten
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
from modules.clients.rancher import BOOLEANS, Options, is_true

PROGRAMS = ("k3s", "rke2")


def data_directories(files: RuntimeFiles, program: str, of_target: str) -> list[str]:
    """Return where the program may keep its data. Only the target's directory is known from its unit."""
    configured = _options(files, program).get("data-dir") or f"/var/lib/rancher/{program}"
    is_installed = files.below(f"/etc/rancher/{program}").is_dir()
    if of_target and is_installed and of_target != configured:
        return [of_target, configured]
    return [configured]


def route(files: RuntimeFiles, program: str, repository: Repository, data_dir: str) -> Route | None:
    """Return how the program reaches a repository, or None if nothing is set for it."""
    options = _options(files, program)
    path = files.below(options.get("private-registry") or f"/etc/rancher/{program}/registries.yaml")
    settings = files.read(path, parse_registries) or Registries()
    settings.tidy(files, path)
    for name in (repository.host, "*"):
        if configured := _route(files, settings, name, repository):
            # With this option, a registry that has mirrors is never asked itself.
            if name in settings.mirrors and is_true(options.get("disable-default-registry-endpoint")):
                return replace(configured, origins=[])
            return configured
    # The generated files also have what was given by a flag, by a template or by hand.
    generated = (
        f"{directory}/agent/etc/containerd/config.toml" for directory in data_directories(files, program, data_dir)
    )
    config = next((path for path in map(files.below, generated) if os.path.exists(path)), None)  # noqa: PTH110
    return containerd_config.route(files, config, repository) if config else None


def _options(files: RuntimeFiles, program: str) -> Options:
    return Options(files.below(f"/etc/rancher/{program}/config.yaml"))


def _route(files: RuntimeFiles, settings: Registries, name: str, repository: Repository) -> Route | None:
    """Return the route that the entries for `name` give. As in K3s, a registry's own entries replace those of `*`."""
    mirror = settings.mirrors.get(name) or Mirror()
    config = settings.config_of(name)
    if not mirror.endpoint and config == HostConfig():
        return None
    path = rewritten(repository.path, mirror.rewrite, files.note)
    tls = (config.tls or TlsFiles()).tls()
    mirrors = [_endpoint(url, repository, settings) for url in mirror.endpoint]
    if name == "*":
        origin = origin_of(repository, settings, tls)
    else:
        origin = _endpoint(repository.address, repository, settings)
    is_origin_last_mirror = bool(mirrors) and mirrors[-1] == origin  # It is then not tried a second time.
    if mirror.rewrite:
        mirrors = [replace(source, path=path) for source in mirrors]
    return Route(mirrors, origins=[] if is_origin_last_mirror else [origin])


def _endpoint(url: str, repository: Repository, settings: Registries) -> RegistrySource:
    """Return the source at an endpoint. Without a scheme, K3s uses plain HTTP only for other ports on loopback."""
    parts = split(url, "https")
    if is_localhost(parts) and parts.port not in (None, 443):
        parts = split(url, "http")
    tls = settings.config_of(parts.netloc).tls
    source = source_at(parts, parts.path.rstrip("/") or "/v2", repository, settings)
    source = replace(source, tls=(tls or TlsFiles()).tls())
    if source.plain_http and tls and parts.port not in (None, 80):  # containerd then tries TLS first.
        return replace(source, plain_http=False, http_fallback=True)
    return source


def parse_registries(data: bytes) -> Registries:
    """Parse a `registries.yaml`. Raises ValueError, or an error of the parser."""
    document = msgspec.convert(load_yaml(data) or {}, dict[str, Any])
    return msgspec.convert(_typed({key: document.get(key) for key in ("mirrors", "configs")}), Registries)


def _typed(value: Any, key: str = "") -> Any:
    """Return parsed YAML without its empty values, and with `insecure_skip_verify` converted to a Boolean."""
    if isinstance(value, list):
        return [_typed(item) for item in value if item]
    if not isinstance(value, dict):
        is_boolean = key == "insecure_skip_verify" and value.lower() in BOOLEANS
        return is_true(value) if is_boolean else value
    if key == "rewrite":
        return {pattern: replacement or "" for pattern, replacement in value.items()}
    return {name: _typed(item, name) for name, item in value.items() if item is not None}

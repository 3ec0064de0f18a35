"""Use what the host's containerd, K3s or RKE2 already has: its mirrors, CAs and logins, and the images in its store.

The files are read for each download. One that cannot be used is logged and skipped, because it is not Beehive's.
"""

import logging
import re
import subprocess
import tomllib
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any, TypeVar
from urllib.parse import urlsplit

import msgspec
import yaml
from msgspec import Struct

from beehive.errors import RejectedError
from modules.net.credentials import Credentials, Login, canonical
from modules.net.reference import Repository
from modules.net.registry import ImageNotFoundError, Tls
from modules.upgrader.images.layout import DirectoryFiles, LayoutImages
from modules.upgrader.images.manifest import Descriptor
from modules.upgrader.images.request import Limits
from modules.upgrader.images.sources import RegistrySource, StoreSource

_CONFIG = "etc/containerd/config.toml"
_HOSTS = "/etc/containerd/certs.d"
_REGISTRIES = ("etc/rancher/k3s/registries.yaml", "etc/rancher/rke2/registries.yaml")
_CONTENT = "io.containerd.content.v1.content"
_K3S_SOCKET = "run/k3s/containerd/containerd.sock"
_CTR_TIMEOUT = 10.0
_T = TypeVar("_T")
_log = logging.getLogger(__name__)


class _Host(Struct):
    """A table of `hosts.toml`."""

    server: str = ""
    capabilities: tuple[str, ...] = ("pull", "resolve")
    ca: str | tuple[str, ...] = ()
    client: str | tuple[str | tuple[str, ...], ...] = ()
    skip_verify: bool = False
    override_path: bool = False
    header: dict[str, str | tuple[str, ...]] = {}
    host: "dict[str, _Host]" = {}


class _Mirror(Struct):
    endpoint: tuple[str, ...] | None = None
    rewrite: dict[str, str] | None = None


class _TlsFiles(Struct):
    ca_file: str = ""
    cert_file: str = ""
    key_file: str = ""
    insecure_skip_verify: bool = False


class _HostConfig(Struct):
    auth: Login | None = None
    tls: _TlsFiles | None = None


class _Registries(Struct):
    """K3s' `registries.yaml`, or the table `registry` of containerd's `config.toml`."""

    config_path: str = ""
    mirrors: dict[str, _Mirror | None] | None = None
    configs: dict[str, _HostConfig | None] | None = None

    def config_of(self, address: str) -> _HostConfig:
        configs = {canonical(host): config for host, config in (self.configs or {}).items()}
        return configs.get(canonical(address)) or configs.get("*") or _HostConfig()


def registry_sources(root: Path, repository: Repository) -> tuple[list[RegistrySource], RegistrySource]:
    """Return the repository's mirrors and its own registry, with the settings of this host's runtime. Blocks."""
    own = _read(root / _CONFIG, _registry_table) or _Registries()
    rancher = [found for path in _REGISTRIES if (found := _read(root / path, _registries_yaml))]
    mirrors: list[RegistrySource] = []
    origin = None
    for settings in (*rancher, own):
        listed = settings.mirrors or {}
        mirror = listed.get(repository.host) or listed.get("*") or _Mirror()
        mirrors += [_of_url(url, repository, settings, mirror.rewrite or {}) for url in mirror.endpoint or ()]
        if origin is None and settings.config_of(repository.address) != _HostConfig():
            origin = _of_url(repository.address, repository, settings, {})
    if directory := _hosts_directory(root, own.config_path or _HOSTS, repository.host):
        hosts = _read(directory / "hosts.toml", lambda text: msgspec.convert(tomllib.loads(text), _Host))
        hosts = hosts or _Host(ca=tuple(map(str, directory.glob("*.crt"))))  # Docker's layout
        mirrors += [
            _of_hosts_toml(url, host, directory, repository, own)
            for url, host in hosts.host.items()
            if "pull" in host.capabilities
        ]
        origin = _of_hosts_toml(hosts.server or repository.address, hosts, directory, repository, own)
    return mirrors, origin or RegistrySource()


def _read(path: Path, parse: Callable[[str], _T]) -> _T | None:
    try:
        return parse(path.read_text(encoding="utf-8-sig"))
    except (FileNotFoundError, NotADirectoryError):
        return None
    except (OSError, ValueError, RecursionError, yaml.YAMLError, msgspec.MsgspecError) as error:
        # A parser's message may quote a password.
        _log.warning("ignoring %s: %s", path, getattr(error, "strerror", None) or "it is not in the expected format")
        return None


def _registry_table(text: str) -> _Registries:
    plugins = msgspec.convert(tomllib.loads(text).get("plugins", {}), dict[str, dict[str, Any]])
    names = ("io.containerd.cri.v1.images", "io.containerd.grpc.v1.cri", "cri")
    return msgspec.convert(
        next(filter(None, (plugins.get(name, {}).get("registry") for name in names)), {}), _Registries
    )


def _registries_yaml(text: str) -> _Registries:
    # BaseLoader keeps a numeric password as text.
    return msgspec.convert(_without_blanks(yaml.load(text, yaml.BaseLoader)) or {}, _Registries, strict=False)  # noqa: S506


def _without_blanks(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _without_blanks(item) for key, item in value.items() if item != ""}
    return value


def _hosts_directory(root: Path, config_path: str, host: str) -> Path | None:
    names = (host, re.sub(r":(\d+)$", r"_\1_", host), "_default")
    candidates = (root / base.lstrip("/") / name for base in config_path.split(":") for name in names)
    return next((directory for directory in candidates if directory.is_dir()), None)


def _of_url(url: str, repository: Repository, settings: _Registries, rewrite: Mapping[str, str]) -> RegistrySource:
    parts = urlsplit(url if "://" in url else f"https://{url}")
    address = canonical(parts.netloc) if parts.scheme == "https" else parts.netloc
    config = settings.config_of(parts.netloc)
    files = config.tls or _TlsFiles()
    tls = Tls(
        ca_files=(Path(files.ca_file),) if files.ca_file else (),
        certificate=Path(files.cert_file) if files.cert_file else None,
        key=Path(files.key_file) if files.key_file else None,
        verify=not files.insecure_skip_verify,
    )
    return RegistrySource(
        host=address,
        plain_http=parts.scheme == "http",
        api_path=parts.path.rstrip("/") or "/v2",
        path=_rewritten(repository.path, rewrite),
        namespace="" if canonical(address) == canonical(repository.address) else repository.host,
        tls=tls,
        login=_credentials(config.auth),
    )


def _credentials(login: Login | None) -> Credentials | None:
    try:
        return login.credentials() if login else None
    except ValueError as error:
        raise RejectedError(f"A registry login of this host's containerd cannot be used: {error}.") from None


def _rewritten(path: str, rules: Mapping[str, str]) -> str:
    """Apply the first of K3s' rewrite rules that matches. Its replacement refers to groups as `$1`."""
    for pattern, replacement in rules.items():
        try:
            if re.search(pattern, path):
                return re.sub(pattern, re.sub(r"\$\{?(\w+)\}?", r"\\g<\1>", replacement), path)
        except (re.error, IndexError):
            _log.warning("ignoring the invalid rewrite rule %r", pattern)
    return path


def _of_hosts_toml(url: str, host: _Host, directory: Path, repository: Repository, own: _Registries) -> RegistrySource:
    source = _of_url(url, repository, own, {})
    pair = _as_tuple(next(iter(_as_tuple(host.client)), ()))
    files = [directory / name for name in pair if name]
    tls = Tls(
        ca_files=tuple(directory / name for name in _as_tuple(host.ca)),
        certificate=files[0] if files else None,
        key=files[1] if files[1:] else None,
        verify=not host.skip_verify,
    )
    exact = host.override_path or source.api_path.endswith("/v2")
    return msgspec.structs.replace(
        source,
        api_path=source.api_path if exact else f"{source.api_path}/v2",
        tls=tls,
        headers={name: ", ".join(_as_tuple(value)) for name, value in host.header.items()},
        resolves="resolve" in host.capabilities,
    )


def _as_tuple(value: Any) -> tuple[Any, ...]:
    return (value,) if isinstance(value, str) else value


def stores(root: Path) -> Iterator[StoreSource]:
    """Yield the content store of each runtime that is installed. Blocks."""
    config: dict[str, Any] = _read(root / _CONFIG, tomllib.loads) or {}
    socket = str(config.get("grpc", {}).get("address") or "run/containerd/containerd.sock")
    for data, command, address in (
        (str(config.get("root") or "var/lib/containerd"), ("ctr",), socket),
        ("var/lib/rancher/k3s/agent/containerd", ("k3s", "ctr"), _K3S_SOCKET),
        ("var/lib/rancher/rke2/agent/containerd", (str(root / "var/lib/rancher/rke2/bin/ctr"),), _K3S_SOCKET),
    ):
        directory = root / data.lstrip("/") / _CONTENT
        try:
            if directory.is_dir():
                yield StoreSource(directory=directory, ctr=(*command, "--address", str(root / address.lstrip("/"))))
        except PermissionError:
            _log.debug("cannot read containerd's store %s", directory)


class StoreImages(LayoutImages):
    """One repository in containerd's content store. The store is laid out like an OCI layout without an index."""

    def __init__(self, source: StoreSource, repository: Repository, limits: Limits) -> None:
        super().__init__("containerd's store", DirectoryFiles(source.directory), repository, limits)
        self._ctr = source.ctr

    def _entry(self, tag: str) -> Descriptor:
        name = f"{self._repository.name}:{tag}"
        command = [*self._ctr, "--namespace", "k8s.io", "images", "list", f'name=="{name}"']
        try:
            done = subprocess.run(command, capture_output=True, text=True, timeout=_CTR_TIMEOUT, check=True)
        except (OSError, subprocess.SubprocessError):
            raise ImageNotFoundError(f"{self.name} cannot be listed with {self._ctr[0]}.") from None
        for line in done.stdout.splitlines():
            listed, media_type, digest, *_ = (*line.split(), "", "", "")
            if listed == name and digest.startswith("sha256:"):
                return Descriptor(media_type, digest, self._files.find(f"blobs/{digest.replace(':', '/')}").size)
        raise ImageNotFoundError(f"{self.name} has no {name}.")

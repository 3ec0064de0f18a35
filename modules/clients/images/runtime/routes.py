"""The settings that containerd's `config.toml` and K3s' `registries.yaml` share, and the sources that they give."""

import contextlib
import ipaddress
from pathlib import Path
from urllib.parse import SplitResult, urlsplit

from msgspec import Struct
from msgspec.structs import replace

from modules.clients.images.runtime.files import InvalidError, RuntimeFiles
from modules.clients.images.sources import RegistrySource
from modules.clients.oci.credentials import Credentials, Login, canonical
from modules.clients.oci.reference import Repository, address_of
from modules.clients.oci.registry import Tls


class Route(Struct, frozen=True):
    """The sources that one runtime tries for a repository: its mirrors, and then its registry."""

    mirrors: list[RegistrySource]
    origins: list[RegistrySource]


class Mirror(Struct):
    """An entry of `mirrors`."""

    endpoint: tuple[str, ...] = ()
    rewrite: dict[str, str] = {}


class TlsFiles(Struct):
    """The table `tls` of an entry of `configs`."""

    ca_file: str = ""
    cert_file: str = ""
    key_file: str = ""
    insecure_skip_verify: bool = False

    def tls(self) -> Tls:
        """Return the settings for the registry client."""
        return Tls(
            ca_files=(Path(self.ca_file),) if self.ca_file else (),
            certificate=Path(self.cert_file) if self.cert_file else None,
            key=Path(self.key_file) if self.key_file else None,
            verify=not self.insecure_skip_verify,
        )


class HostConfig(Struct):
    """An entry of `configs`."""

    auth: Login | None = None
    tls: TlsFiles | None = None

    def login(self) -> Credentials | None:
        """Return the credentials, if it has any. Raises ValueError if they are malformed."""
        credentials = self.auth.credentials() if self.auth else None
        return credentials if credentials and credentials.is_complete else None


class Registries(Struct):
    """K3s' `registries.yaml`, or the table `registry` of containerd's `config.toml`."""

    config_path: str = ""
    mirrors: dict[str, Mirror] = {}
    configs: dict[str, HostConfig] = {}
    auths: dict[str, Login] = {}
    """The oldest form of logins, by URL."""
    headers: dict[str, tuple[str, ...]] = {}

    def tidy(self, files: RuntimeFiles, path: Path) -> None:
        """Move `auths` to `configs`, and leave out each endpoint and login that is invalid, with a note."""
        for mirror in self.mirrors.values():
            for endpoint in mirror.endpoint:
                try:
                    split(endpoint, "https")
                except InvalidError as error:
                    files.note(f"{path}: {error}; it is ignored.")
                    mirror.endpoint = tuple(url for url in mirror.endpoint if url != endpoint)
        for url, login in self.auths.items():
            address = url.rpartition("://")[2].partition("/")[0]
            self.configs[address] = HostConfig(login, self.config_of(address).tls)
        for address, config in self.configs.items():
            try:
                config.login()
            except ValueError as error:
                files.note(f"{path}: the login for {address} is ignored: {error}.")
                config.auth = None

    def config_of(self, address: str) -> HostConfig:
        """Return the entry of `configs` for a `host[:port]`, or an empty one."""
        similar = (config for host, config in self.configs.items() if canonical(host) == canonical(address))
        return self.configs.get(address) or next(similar, HostConfig())


def split(url: str, scheme: str) -> SplitResult:
    """Parse an endpoint. `scheme` applies if it names none. Raises InvalidError."""
    with contextlib.suppress(ValueError):
        parts = urlsplit(url if "://" in url else f"{scheme}://{url}")
        if parts.scheme in ("http", "https") and parts.hostname and parts.port != 0:
            return parts._replace(netloc=parts.netloc.rpartition("@")[2])
    raise InvalidError(f"the endpoint {url.rpartition('@')[2]!r} is not a URL like https://registry.example:5000")


def is_localhost(parts: SplitResult) -> bool:
    """Return whether the endpoint is on loopback."""
    with contextlib.suppress(ValueError):
        return ipaddress.ip_address(parts.hostname or "").is_loopback
    return parts.hostname == "localhost"


def source_at(parts: SplitResult, api_path: str, repository: Repository, settings: Registries) -> RegistrySource:
    """Return the source at an endpoint, with the login that the settings have for it."""
    address = address_of(parts.netloc)
    is_own = canonical(address) == canonical(repository.address)
    return RegistrySource(
        host="" if address == repository.address else address,
        plain_http=parts.scheme == "http",
        api_path=api_path,
        namespace="" if is_own else repository.host,
        headers={name: ", ".join(values) for name, values in settings.headers.items()},
        login=settings.config_of(parts.netloc).login(),
    )


def origin_of(repository: Repository, settings: Registries | None = None, tls: Tls | None = None) -> RegistrySource:
    """Return the repository's own registry. On loopback, containerd verifies no certificate and accepts plain HTTP."""
    parts = split(repository.address, "https")
    tls = tls or Tls()
    source = source_at(parts, "/v2", repository, settings or Registries())
    if not is_localhost(parts):
        return replace(source, tls=tls)
    return replace(source, tls=replace(tls, verify=False), http_fallback=parts.port not in (None, 443))

"""The `rollout` settings: the Prometheus that answers the stages' checks, and the channels that rollouts follow."""

from collections.abc import Iterator
from urllib.parse import urlsplit

from msgspec import Struct, field

from beehive.config import Duration
from beehive.config import checked as validated

_KNOWN_CHANNELS = {
    "k3s": "https://update.k3s.io/v1-release/channels",
    "rke2": "https://update.rke2.io/v1-release/channels",
}


class Prometheus(Struct, frozen=True, kw_only=True, rename="camel"):
    """The server for the checks of all rollouts. A rollout cannot name another, so its author cannot direct this
    process's requests to arbitrary hosts.
    """

    url: str = ""
    """Base URL of a server with Prometheus' query API, such as `http://prometheus-operated.monitoring:9090`. If empty,
    a stage with checks never passes.
    """
    ca_file: str = ""
    """PEM file with the CAs to trust instead of the system's. It is read for each query."""
    token_file: str = ""
    """File with a bearer token. It is read for each query."""
    username_file: str = ""
    """File with the user name for basic authentication. It is read for each query."""
    password_file: str = ""
    """File with the password for basic authentication. It is read for each query."""
    cert_file: str = ""
    """PEM file with a client certificate. It is read for each query."""
    key_file: str = ""
    """PEM file with that certificate's key, unless `certFile` has it too."""
    headers_file: str = ""
    """File with request headers, one per line, such as `X-Scope-OrgID: edge` for Mimir. It is read for each query."""
    interval: Duration = Duration(30)
    """Interval at which each check of a soaking stage is queried."""
    timeout: Duration = Duration(10)
    """Timeout for one query."""

    def problems(self) -> Iterator[tuple[str, str]]:
        """Yield the key and error message of each invalid setting. The URL is not quoted, as it may hold a secret."""
        if self.url and not _is_base_url(self.url):
            yield "url", "must be a URL without a login or a query; write one like http://prometheus.monitoring:9090"
        if not self.url and any((self.ca_file, self.token_file, self.username_file, self.cert_file, self.headers_file)):
            yield "url", "the files for Prometheus need it; give the URL"
        if bool(self.username_file) != bool(self.password_file):
            yield "passwordFile" if self.username_file else "usernameFile", "give both usernameFile and passwordFile"
        elif self.username_file and self.token_file:
            yield "tokenFile", "give either it or usernameFile and passwordFile"
        if self.key_file and not self.cert_file:
            yield "certFile", "keyFile needs it; give the certificate"
        if self.cert_file and self.url.lower().startswith("http:"):
            yield "url", "a client certificate needs HTTPS; write https:// or remove certFile"
        for name in ("interval", "timeout"):
            if getattr(self, name) < 0.1:
                yield name, "must be at least 100ms"


class Config(Struct, frozen=True, kw_only=True, rename="camel"):
    """The NodeRollout controller. It does nothing while that CRD is not installed."""

    prometheus: Prometheus = Prometheus()
    channels: dict[str, str] = field(default_factory=dict)
    """The URLs of the channels that rollouts may follow, by name. A rollout that follows `NAME/stable` appends
    `/stable` to the URL. `k3s` and `rke2` are known, unless they are set here.
    """
    channels_ca_file: str = ""
    """PEM file with further CAs to trust for the channels. It is read for each request."""
    follow_interval: Duration = Duration(900)
    """Interval at which a channel or an image's tags are read while a rollout follows them."""

    def channel_url(self, name: str) -> str | None:
        """Return the URL of a channel, or None if it is not known."""
        urls = _KNOWN_CHANNELS | self.channels
        server, _, channel = name.partition("/")
        if name in urls:
            return urls[name]
        return f"{urls[server].rstrip('/')}/{channel}" if server in urls else None

    def problems(self) -> Iterator[tuple[str, str]]:
        """Yield the key and error message of each invalid setting."""
        for name, url in self.channels.items():
            if not _is_base_url(url):
                example = "https://releases.example.org/channels"
                yield "channels", f"{name[:60]!r} needs a URL without a login or a query; write one like {example}"
        if self.follow_interval < 0.1:
            yield "followInterval", "must be at least 100ms"


def _is_base_url(text: str) -> bool:
    try:
        parts = urlsplit(text)
        has_address = parts.scheme in ("http", "https") and bool(parts.hostname) and parts.port != 0
    except ValueError:
        return False
    return has_address and text.isprintable() and "@" not in parts.netloc and not set(text) & set("?# ")


def checked(config: Config) -> Config:
    """Return the validated settings. Raises ConfigError listing every problem."""
    return validated(config, "rollout")

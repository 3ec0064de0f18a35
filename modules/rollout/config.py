"""The `rollout` settings: the Prometheus that answers the stages' checks."""

from collections.abc import Iterator
from urllib.parse import urlsplit

from msgspec import Struct

from beehive.config import Duration
from beehive.config import checked as validated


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

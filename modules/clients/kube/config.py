"""How to reach kube-apiserver. Users write these settings in the section `informer`, which extends them."""

from collections.abc import Iterator
from urllib.parse import urlsplit

from beehive.config import Duration, Settings


class Config(Settings, frozen=True, kw_only=True):
    """The address of kube-apiserver, the credentials and the timeouts."""

    server: str = ""
    """URL of kube-apiserver, such as `https://10.0.0.1:6443`. Use it with `tokenFile` and `caFile`."""
    token_file: str = ""
    """File with a bearer token, which is reloaded when it changes. It requires `server`."""
    ca_file: str = ""
    """File with the CAs to trust for kube-apiserver's certificate. If empty, the system's are used."""
    kubeconfig: str = ""
    """Path of a kubeconfig file to use instead of `server`."""
    context: str = ""
    """Context in the kubeconfig. If empty, its current context is used."""
    namespace: str = "kubeedge"
    """Namespace of Beehive's Secrets and its Lease."""
    request_timeout: Duration = Duration(8)
    """Timeout for one request to kube-apiserver."""
    list_timeout: Duration = Duration(60)
    """Timeout for one page of a list."""
    watch_timeout: Duration = Duration(30)
    """A watch is restarted after this long. Its connection counts as dead after 1.5 times as long without data."""

    def problems(self) -> Iterator[tuple[str, str]]:
        """Yield the key and error message of each invalid setting."""
        if self.server and self.kubeconfig:
            yield "server", "give server or kubeconfig, not both"
        if self.server and not _is_url(self.server):
            yield "server", f'"{self.server}" is not the URL of an API server; write one like https://10.0.0.1:6443'
        if (self.token_file or self.ca_file) and not self.server:
            yield "server", "tokenFile and caFile need it; give the URL"
        for name in ("request_timeout", "list_timeout", "watch_timeout"):
            if getattr(self, name) < 0.1:
                first, _, second = name.partition("_")
                yield f"{first}{second.title()}", "must be at least 100ms"


def _is_url(text: str) -> bool:
    try:
        parts = urlsplit(text)
        return parts.scheme in ("http", "https") and bool(parts.hostname) and (parts.port is None or parts.port > 0)
    except ValueError:
        return False

"""The `informer` settings: the connection to kube-apiserver and leader election."""

from collections.abc import Iterator
from typing import ClassVar
from urllib.parse import urlsplit

from msgspec import Struct

from beehive.config import Duration, Settings
from beehive.config import checked as validated


class Lease(Struct, frozen=True, kw_only=True, rename="camel"):
    """The Lease that elects the one process which plans, dispatches and writes."""

    name: str = "beehive"
    """Name of the Lease in `informer.namespace`."""
    identity: str = ""
    """Holder identity of this process. If empty, it is the host name and a random ID."""
    duration: Duration = Duration(15)
    """Another process takes over if the holder does not renew for this long. It is at least 1s and is rounded up to
    whole seconds.
    """
    renew_deadline: Duration = Duration(10)
    """The holder stops writing if it cannot renew for this long. It must be less than `duration`."""
    retry_period: Duration = Duration(2)
    """Interval between attempts to acquire or renew the Lease."""

    def problems(self) -> Iterator[tuple[str, str]]:
        """Yield the key and error message of each invalid setting."""
        if not 0 < self.retry_period < self.renew_deadline < self.duration:
            yield "duration", "retryPeriod must be less than renewDeadline, and that less than duration"
        if self.duration < 1:
            yield "duration", "must be at least 1s"


class Config(Settings, frozen=True, kw_only=True):
    """The address of kube-apiserver, the credentials and the timeouts.

    Without `server` and `kubeconfig`, the informer uses what kubectl would: the files in `$KUBECONFIG` or else
    `~/.kube/config`, and the Pod's ServiceAccount if they select no context.
    """

    FORMER_NAMES: ClassVar = {"writes": "max_concurrent_writes"}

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
    pod: str = ""
    """Name of this process's Pod. If set, the Pod's label `beehive/role` shows whether it leads, and the hub's Service
    selects on that label. Leave it empty outside a cluster.
    """
    leader_election: bool = True
    """If false, this process leads without a Lease. Use that only where no second process can exist."""
    nodes_only: bool = False
    """If true, jobs and Secrets are not read. Use it in a process that runs only `informer` and `etcdmanager`."""
    pull_secret_namespaces: tuple[str, ...] = ()
    """The namespaces whose labelled pull Secrets an ImagePrePullJob may use; see docs/image-pulls.md."""
    lease: Lease = Lease()
    request_timeout: Duration = Duration(8)
    """Timeout for one request to kube-apiserver."""
    list_timeout: Duration = Duration(60)
    """Timeout for one page of a list."""
    watch_timeout: Duration = Duration(30)
    """A watch is restarted after this long. Its connection counts as dead after 1.5 times as long without data."""
    max_concurrent_writes: int = 32
    """Maximum number of concurrent writes to Nodes."""

    def problems(self) -> Iterator[tuple[str, str]]:
        """Yield the key and error message of each invalid setting."""
        if self.server and self.kubeconfig:
            yield "server", "give server or kubeconfig, not both"
        if self.server and not _is_url(self.server):
            yield "server", f'"{self.server}" is not the URL of an API server; write one like https://10.0.0.1:6443'
        if (self.token_file or self.ca_file) and not self.server:
            yield "server", "tokenFile and caFile need it; give the URL"
        if self.max_concurrent_writes < 1:
            yield "maxConcurrentWrites", "must be at least 1"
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


def checked(config: Config) -> Config:
    """Return the validated settings. Raises ConfigError listing every problem."""
    return validated(config, "informer")

"""The `informer` settings: the connection to kube-apiserver and leader election."""

from collections.abc import Iterator
from typing import ClassVar

from msgspec import Struct

from beehive.config import Duration
from beehive.config import checked as validated
from modules.clients.kube.config import Config as ApiConfig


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


class Config(ApiConfig, frozen=True, kw_only=True):
    """The address of kube-apiserver, the credentials and the timeouts.

    Without `server` and `kubeconfig`, the informer uses what kubectl would: the files in `$KUBECONFIG` or else
    `~/.kube/config`, and the Pod's ServiceAccount if they select no context.
    """

    FORMER_NAMES: ClassVar = {"writes": "max_concurrent_writes"}

    pod: str = ""
    """Name of this process's Pod. If set, the Pod's label `beehive/role` shows whether it leads, and the hub's Service
    selects on that label. Leave it empty outside a cluster.
    """
    leader_election: bool = True
    """If false, this process leads without a Lease. Use that only where no second process can exist."""
    nodes_only: bool = False
    """If true, jobs and Secrets are not read. Use it in a process that runs only `informer` and `etcdmanager`."""
    pull_secret_namespaces: tuple[str, ...] = ()
    """The namespaces whose labelled pull Secrets an ImagePrePullJob may use; see docs/tasks/image-pulls.md."""
    wait_for_resources: tuple[str, ...] = ()
    """The resources that a job's `waitFor` may read, such as `[pods, cephclusters.ceph.rook.io]`. The chart value
    `waitForResources` sets it, and grants the permission."""
    lease: Lease = Lease()
    max_concurrent_writes: int = 32
    """Maximum number of concurrent writes to Nodes."""

    def problems(self) -> Iterator[tuple[str, str]]:
        """Yield the key and error message of each invalid setting."""
        yield from super().problems()
        if self.max_concurrent_writes < 1:
            yield "maxConcurrentWrites", "must be at least 1"


def checked(config: Config) -> Config:
    """Return the validated settings. Raises ConfigError listing every problem."""
    return validated(config, "informer")

"""The `etcdmanager` settings: the etcd endpoints, their certificates, and the probe and promotion policy."""

import re
from collections.abc import Iterator
from typing import ClassVar
from urllib.parse import urlsplit

from beehive.config import Duration, Settings
from beehive.config import checked as validated


class Config(Settings, frozen=True, kw_only=True):
    """The etcd cluster to manage. Without `endpoints`, the module is disabled.

    Inside a cluster, only the holder of the Lease changes anything. On K3s, where each server's etcd listens on its own
    address, run one process per server with `informer.leaderElection` false; a process then acts while the member at
    its `localEndpoint` is the etcd leader.
    """

    FORMER_NAMES: ClassVar = {"stall": "learner_stall_timeout"}

    endpoints: tuple[str, ...] = ()
    """Client URLs, such as `https://10.0.0.1:2379` or `https://[fd00::1]:2379`. Each is asked for the member list."""
    local_endpoint: str = ""
    """Client URL of the member on this server. If set, this process acts only while that member is the etcd leader."""
    ca_file: str = ""
    """PEM file with the CA of the members' certificates. On K3s:
    `/var/lib/rancher/k3s/server/tls/etcd/server-ca.crt`.
    """
    cert_file: str = ""
    """PEM file with the client certificate, which is reloaded when it changes. On K3s: `…/tls/etcd/client.crt`."""
    key_file: str = ""
    """PEM file with the client certificate's key. On K3s: `…/tls/etcd/client.key`."""
    http_url: str = ""
    """URL that serves the leader's `/debug/vars`, if its client URL does not. `{host}` is replaced by the leader's
    host. K3s serves it on loopback only, so use `https://127.0.0.1:2382` with `localEndpoint`.
    """
    annotations: str = "etcd.k3s.cattle.io"
    """Prefix of the Node annotations: `…/node-name` names the member, and `…/remove` requests its removal. On RKE2:
    `etcd.rke2.cattle.io`.
    """
    name_annotation: str = ""
    """Annotation that names the member, instead of `node-name` under that prefix. `metadata.name` selects the Node's
    own name, which is how kubeadm names members.
    """
    progress_key: str = "k3s/etcd/learnerProgress"
    """Key of the learner progress record that K3s reads and writes. On RKE2: `rke2/etcd/learnerProgress`."""
    observe_only: bool = False
    """If true, the module only reports. It never promotes or removes a member, or writes a Node condition."""
    report: str = "kubeedge/beehive-etcd"
    """Namespace and name of the ConfigMap with the report that `beehive etcd status` reads. If empty, none is
    written.
    """
    period: Duration = Duration(15)
    """Interval between the starts of two probe cycles."""
    probe_timeout: Duration = Duration(2)
    """Timeout for one member's response."""
    heartbeat: Duration = Duration(300)
    """An unchanged Node condition is rewritten when it is this old."""
    learner_stall_timeout: Duration = Duration(300)
    """A learner that makes no progress for longer than this is removed."""
    promotion_lag: int = 1000
    """Maximum number of log entries by which a learner may lag and still be promoted."""

    @property
    def member_annotation(self) -> str:
        """The annotation that names a Node's member."""
        return self.name_annotation or f"{self.annotations}/node-name"

    def problems(self) -> Iterator[tuple[str, str]]:
        """Yield the key and error message of each invalid setting."""
        for url in (*self.endpoints, *((self.local_endpoint,) if self.local_endpoint else ())):
            if not url.startswith(("https://", "http://")):
                yield "endpoints", f'"{url}" is not a client URL of etcd; write one like https://10.0.0.1:2379'
        if self.http_url and not _is_http(self.http_url.replace("{host}", "127.0.0.1")):
            yield "httpUrl", f'"{self.http_url}" is not a URL with a port; write one like https://127.0.0.1:2382'
        if bool(self.cert_file) != bool(self.key_file):
            yield "certFile", "certFile and keyFile are used together; give both or neither"
        if self.cert_file and not self.ca_file:
            yield "caFile", "is required with a client certificate; give the CA of the members' certificates"
        if self.local_endpoint and not self.endpoints:
            yield "localEndpoint", "requires endpoints; list this URL there too"
        if not 0.05 <= self.probe_timeout <= 5:
            yield "probeTimeout", "must be from 50ms to 5s, below etcd's own limit of 7s"
        if self.period < 0.1:
            yield "period", "must be at least 100ms"
        if self.heartbeat < self.period:
            yield "heartbeat", "must not be less than period"
        if self.learner_stall_timeout < self.period:
            yield "learnerStallTimeout", "must not be less than period"
        if self.promotion_lag < 1:
            yield "promotionLag", "must be at least 1"
        if self.report and self.report.count("/") != 1:
            yield "report", f'"{self.report}" is not NAMESPACE/NAME; write one like kubeedge/beehive-etcd'


def _is_http(url: str) -> bool:
    try:
        parts = urlsplit(url)
        return parts.scheme in ("http", "https") and bool(_HOST.fullmatch(parts.hostname or "")) and bool(parts.port)
    except ValueError:
        return False


_HOST = re.compile(r"[A-Za-z0-9._:-]+")
OWN_NAME = "metadata.name"


def checked(config: Config) -> Config:
    """Return the validated settings. Raises ConfigError listing every problem."""
    return validated(config, "etcdmanager")

"""The `etcdmanager` settings: the etcd endpoints, their certificates, and the probe and promotion policy."""

import re
from collections.abc import Iterator
from typing import ClassVar, Literal
from urllib.parse import urlsplit

import msgspec

from beehive.config import Duration, Settings
from beehive.config import checked as validated
from modules.etcdmanager.distributions import DISTRIBUTIONS, ETCD_ROLE, OWN_NAME


class Config(Settings, frozen=True, kw_only=True):
    """The etcd cluster to observe or manage. Without `endpoints`, the process reads the report that another one stores.

    Every replica probes the members, and only the holder of the Lease changes anything. With one process per server,
    set `informer.leaderElection` to false; a process then acts while the member at its `localEndpoint` is the etcd
    leader.
    """

    FORMER_NAMES: ClassVar = {"stall": "learner_stall_timeout"}

    distribution: Literal["", "k3s", "rke2", "kubeadm"] = ""
    """`k3s`, `rke2` or `kubeadm` sets the defaults of `nodeSelector`, `annotations`, `nameAnnotation` and
    `progressKey`.
    """
    node_selector: dict[str, str] = msgspec.field(default_factory=dict)
    """Labels of the Nodes that run a member. If empty, it is `node-role.kubernetes.io/etcd: "true"`, or on kubeadm
    `node-role.kubernetes.io/control-plane: ""`.
    """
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
    peer_ca_file: str = ""
    """PEM file with the CA of the peer ports, if they have their own. The three files for peers default to those that
    K3s and RKE2 keep beside `caFile`, and otherwise to those for clients.
    """
    peer_cert_file: str = ""
    """PEM file with a certificate that the peer ports accept."""
    peer_key_file: str = ""
    """PEM file with that certificate's key."""
    metrics_url: str = ""
    """URL that serves a member's `/metrics`, if its client URL does not. `{host}` is replaced by the member's host.
    Without `{host}` it stands for the member at `localEndpoint`; on K3s and RKE2, `http://127.0.0.1:2381` is assumed.
    """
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
    take_over: bool = False
    """K3s and RKE2 manage their members themselves, so Beehive only observes there. If true, Beehive manages them
    once their own manager has not written the Node condition for 10 minutes.
    """
    promote_learners: bool | None = None
    """Whether learners are promoted, and removed when they stall. By default they are, except on kubeadm (or with
    `nameAnnotation: metadata.name`), where `kubeadm join` promotes its own learner.
    """
    report: str = "kubeedge/beehive-etcd"
    """Namespace and name of the ConfigMap with the report that the quorum gate and `beehive etcd status` read. If
    empty, none is written or read.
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
        yield from self._connection_problems()
        yield from self._inspection_problems()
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
        if self.take_over and self.observe_only:
            yield "takeOver", "contradicts observeOnly; set only one of them"
        for key, value in self.node_selector.items():
            if not _LABEL_KEY.fullmatch(key) or not _LABEL_VALUE.fullmatch(value):
                yield "nodeSelector", f'"{key}: {value}" is not a label; write one like example.org/etcd: "true"'
        if self.report and not _CONFIG_MAP.fullmatch(self.report):
            yield "report", f'"{self.report}" is not NAMESPACE/NAME; write one like kubeedge/beehive-etcd'

    def _inspection_problems(self) -> Iterator[tuple[str, str]]:
        if self.metrics_url and not _is_http(self.metrics_url.replace("{host}", "127.0.0.1")):
            yield "metricsUrl", f'"{self.metrics_url}" is not a URL with a port; write one like http://{{host}}:2381'
        elif self.metrics_url and "{host}" not in self.metrics_url and not self.local_endpoint:
            yield "metricsUrl", "must contain {host}, unless localEndpoint is set"
        files = (self.peer_ca_file, self.peer_cert_file, self.peer_key_file)
        if any(files) and not all(files):
            yield "peerCaFile", "peerCaFile, peerCertFile and peerKeyFile are used together; give all or none"

    def _connection_problems(self) -> Iterator[tuple[str, str]]:
        urls = (*self.endpoints, self.local_endpoint) if self.local_endpoint else self.endpoints
        for url in urls:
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


def _is_http(url: str) -> bool:
    try:
        parts = urlsplit(url)
        return parts.scheme in ("http", "https") and bool(_HOST.fullmatch(parts.hostname or "")) and bool(parts.port)
    except ValueError:
        return False


_CONFIG_MAP = re.compile(r"[^/]+/[^/]+")
_LABEL_KEY = re.compile(r"([a-z0-9.-]+/)?[A-Za-z0-9._-]+")
_LABEL_VALUE = re.compile(r"[A-Za-z0-9._-]*")
_HOST = re.compile(r"[A-Za-z0-9._:-]+")


def checked(config: Config) -> Config:
    """Return the validated settings. Raises ConfigError listing every problem."""
    return validated(config, "etcdmanager")


def effective(config: Config) -> Config:
    """Return the validated settings, with those that were left at their defaults set for the distribution."""
    config = checked(config)
    defaults = Config()
    preset = DISTRIBUTIONS.get(config.distribution)
    node_selector = config.node_selector
    name_annotation = config.name_annotation
    if preset:
        node_selector = node_selector or preset.node_selector
        name_annotation = name_annotation or preset.name_annotation
    annotations = config.annotations
    progress_key = config.progress_key
    if preset and preset.program:
        if annotations == defaults.annotations:
            annotations = f"etcd.{preset.program}.cattle.io"
        if progress_key == defaults.progress_key:
            progress_key = f"{preset.program}/etcd/learnerProgress"
    promote_learners = config.promote_learners
    if promote_learners is None:  # `kubeadm join` promotes its own learner.
        promote_learners = config.distribution != "kubeadm" and name_annotation != OWN_NAME
    return msgspec.structs.replace(
        config,
        node_selector=node_selector or ETCD_ROLE,
        annotations=annotations,
        progress_key=progress_key,
        name_annotation=name_annotation,
        promote_learners=promote_learners,
    )

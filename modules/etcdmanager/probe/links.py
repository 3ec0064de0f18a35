"""Read each voter's metrics and flags wherever this observer can reach them, and count the heartbeats on its links."""

from collections.abc import Mapping

import anyio
from msgspec import Struct
from msgspec.structs import replace

from beehive.errors import UnavailableError
from modules.etcdmanager.config import Config
from modules.etcdmanager.distributions import DISTRIBUTIONS, LOCAL_ENDPOINT
from modules.etcdmanager.probe import debugvars
from modules.etcdmanager.probe.debugvars import Flags, Metrics, NotServedError
from modules.etcdmanager.probe.heartbeats import HeartbeatCounter, Link, heartbeat_size
from modules.etcdmanager.probe.snapshot import ClusterSnapshot, Links, probe_problem


class Reading(Struct, frozen=True):
    """What one member has shown over HTTP."""

    metrics: Metrics | None = None
    flags: Flags | None = None
    problem: str = ""
    is_served: bool = True
    """False if this deployment has no access to the member's metrics, as opposed to a request that has failed."""
    is_local: bool = False
    """Whether the member runs on this observer's server, and no other observer can read its metrics."""


_ON_LOOPBACK = Reading(problem="only an observer on the same server can read the metrics", is_served=False)


class LinkWatcher:
    """The readings of one cluster."""

    def __init__(self, config: Config) -> None:
        self._config = config
        preset = DISTRIBUTIONS.get(config.distribution)
        default_url = preset.metrics_url if preset else ""
        metrics_url = config.metrics_url or default_url
        self._only_local = bool(metrics_url) and "{host}" not in config.metrics_url
        """Whether the metrics are served on loopback, so that only those of this server's member can be read."""
        self._local_url = config.metrics_url
        """Where this server's member has its metrics if `_only_local` holds. It is empty if that is not known."""
        if not self._local_url and config.local_endpoint == LOCAL_ENDPOINT:
            self._local_url = default_url
        self._served: set[str] = set()
        """The URLs that have served metrics before, so that a failure there is an error."""
        self._local_member = 0
        """The member whose metrics were last read at the local URL. The other observers learn of a failure for it."""
        self._counters: dict[int, HeartbeatCounter] = {}

    async def read(self, urls: Mapping[int, str], seconds: float) -> dict[int, Reading]:
        """Return a reading for each of the members with these client URLs.

        Usually each member is asked for its own metrics. If they are served on loopback only, one request goes to the
        local URL, and the response says which member runs on this server. All others count as not served.
        """
        if not self._only_local:
            readings = await anyio.gather(
                *(self._of_member(member_id, url, seconds) for member_id, url in urls.items())
            )
            return dict(zip(urls, readings, strict=True))
        if not (self._local_url and urls):
            return dict.fromkeys(urls, _ON_LOOPBACK)
        try:
            own = await debugvars.metrics(self._local_url, self._config, seconds)
        except UnavailableError as error:
            failure = self._failure(self._local_url, error)
            return {member_id: replace(failure, is_local=member_id == self._local_member) for member_id in urls}
        self._local_member = own.member_id
        self._served.add(self._local_url)
        return {
            member_id: Reading(own, is_local=True) if member_id == own.member_id else _ON_LOOPBACK for member_id in urls
        }

    async def _of_member(self, member_id: int, client_url: str, seconds: float) -> Reading:
        """Read one member's metrics, and its flags if a URL serves them. Errors are returned in the reading."""
        config = self._config
        # The flags are at `httpUrl` if that applies to every host, and otherwise at the client URL. The metrics are at
        # `metricsUrl` if that is set, and otherwise beside the flags.
        http_url = debugvars.on_host(config.http_url, client_url) if "{host}" in config.http_url else client_url
        url = debugvars.on_host(config.metrics_url, client_url) or http_url
        try:
            metrics = await debugvars.metrics(url, config, seconds)
            self._served.add(url)
            if metrics.member_id != member_id:
                return Reading(problem=f"{url}/metrics belongs to another member")
            # A port for metrics alone shows no flags, and the client port beside it may speak only gRPC.
            has_flags = not config.metrics_url or http_url != client_url
            return Reading(metrics, await debugvars.flags(http_url, config, seconds) if has_flags else None)
        except UnavailableError as error:
            return self._failure(url, error)

    def _failure(self, url: str, error: UnavailableError) -> Reading:
        """Return the reading for a failed request of the metrics.

        If the default URL has never served metrics, the reading says that they are not served, instead of an error.
        """
        if isinstance(error, NotServedError) and url not in self._served and not self._config.metrics_url:
            return Reading(problem="the metrics are not at the usual URL; set etcdmanager.metricsUrl", is_served=False)
        return Reading(problem=error.reason)

    def count(self, observed: ClusterSnapshot, readings: Mapping[int, Reading]) -> dict[int, Links]:
        """Return the state of the links between these voters, all of which keep up with the leader."""
        self._counters = {member_id: self._counters.get(member_id) or HeartbeatCounter() for member_id in readings}
        return {member_id: self._count(member_id, observed, readings) for member_id in readings}

    def _count(self, member_id: int, observed: ClusterSnapshot, readings: Mapping[int, Reading]) -> Links:
        """Add a sample to the member's heartbeat counter, and return whether the heartbeats of all its peers arrive."""
        reading = readings[member_id]
        probes = observed.probes
        if (metrics := reading.metrics) is None:
            return Links(problem=reading.problem, is_served=reading.is_served)
        learners = {
            member.id for member in observed.members if member.is_learner and not probe_problem(member, observed)
        }
        # The heartbeats of a connected learner add to the same counter, so it must be counted as a peer too.
        peer_ids = (readings.keys() | (learners & metrics.active)) - {member_id}
        peers = {}
        for peer_id in peer_ids:
            # A learner has no reading, so it is taken to have this member's flags.
            flags = readings.get(peer_id, reading).flags or Flags()
            size = heartbeat_size(sender=probes[peer_id].version, receiver=probes[member_id].version)
            peers[peer_id] = Link(size, flags.heartbeat_interval)
        return self._counters[member_id].count(metrics.heartbeats, peers, metrics.active)

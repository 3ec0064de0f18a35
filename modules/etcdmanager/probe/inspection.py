"""Ask the voters what `Status` does not tell: whether they are up to date, hold the same data and can reconnect."""

from collections.abc import Mapping

import anyio
from aetcd import rpc
from msgspec.structs import replace

from modules.etcdmanager.config import Config
from modules.etcdmanager.distributions import DISTRIBUTIONS, ELECTION_TIMEOUT
from modules.etcdmanager.probe.channels import Channels, EtcdError
from modules.etcdmanager.probe.handshakes import as_peer, handshake, own_certificates
from modules.etcdmanager.probe.hashes import Databases, Hasher
from modules.etcdmanager.probe.links import LinkWatcher, Reading
from modules.etcdmanager.probe.snapshot import (
    ClusterSnapshot,
    Inspection,
    Member,
    Probe,
    facts,
    probe_problem,
    version_numbers,
)

_MAX_ELECTION_TIMEOUT = 5.0
"""Seconds. A longer one would not help, because etcd gives up a read after about as long."""
_CHECK_TIMEOUT = 6.0
"""Seconds for the metrics and for a hash. A busy member must not miss it, because the gate then waits."""
_READS = 3
"""How often a read is tried, so that one slow disk write does not close the gate."""
_RECONNECT_AFTER = 3.0
"""Seconds for which the results of new connections are reused. A membership change takes several probes."""


class Inspector:
    """The checks that follow the probes of one cluster."""

    def __init__(self, config: Config, channels: Channels) -> None:
        self._config = config
        self._channels = channels
        preset = DISTRIBUTIONS.get(config.distribution)
        self._election_timeout = preset.election_timeout if preset else ELECTION_TIMEOUT
        """A member that takes longer to catch up with the leader cannot stand in for another."""
        self._hasher = Hasher(channels, self._common_revision)
        self._links = LinkWatcher(config)
        self._connections: dict[int, Inspection] = {}
        """The results of the last handshakes, by member ID."""
        self._connected_to: tuple[list[Member], dict[int, str]] | None = None
        """The voters, and those that followed the leader, at that time. If they change, the results are not reused."""
        self._connect_at = 0.0
        """When the handshakes must be repeated in any case, on the event loop's clock."""

    @property
    def _seconds(self) -> float:
        """The timeout of a handshake. It is at least that with which etcd connects to a peer."""
        return max(1 + self._election_timeout, float(self._config.probe_timeout))

    async def inspect(self, observed: ClusterSnapshot, *, suspects_data: bool) -> ClusterSnapshot:
        """Return the snapshot with an inspection of each voter, except for those whose probe timed out.

        Each step applies to fewer members. New connections are opened to all of these voters. Those that follow the
        leader are asked for linearizable reads. Those that serve the reads have their links and hashes checked.
        """
        known = facts(observed)
        probes = observed.probes
        voters = [voter for voter in known.voters if voter.id in probes and not probes[voter.id].timed_out]
        following = {}  # The client URLs of the voters that follow the leader, by member ID.
        if observed.fenced and known.leader:
            responding = [voter for voter in voters if not probe_problem(voter, observed)]
            following = {
                voter.id: probes[voter.id].url for voter in responding if probes[voter.id].leader == known.leader
            }

        if (voters, following) != self._connected_to or anyio.current_time() >= self._connect_at:
            results = await anyio.gather(*(self._connect(voter, probes[voter.id]) for voter in voters))
            self._connections = {voter.id: result for voter, result in zip(voters, results, strict=True)}
            self._connected_to = (voters, following)
            self._connect_at = anyio.current_time() + _RECONNECT_AFTER

        inspections = dict(self._connections)
        reads = await self._read_twice(following)
        for member_id, read in reads.items():
            if isinstance(read, str):
                inspections[member_id] = replace(inspections[member_id], behind=read)
            else:
                inspections[member_id] = replace(inspections[member_id], revisions=read)
        up_to_date = {member_id: url for member_id, url in following.items() if inspections[member_id].revisions}

        own = own_certificates(self._config)
        has_peer_ca = as_peer(self._config) is not None
        observed = replace(observed, inspections=inspections, own_certificates=own, has_peer_ca=has_peer_ca)
        return await self._with_links_and_hashes(observed, up_to_date, suspects_data)

    async def _with_links_and_hashes(
        self, observed: ClusterSnapshot, urls: Mapping[int, str], suspects_data: bool
    ) -> ClusterSnapshot:
        """Complete the inspections of these voters, which keep up with the leader."""
        readings = await self._links.read(urls, _CHECK_TIMEOUT)
        # Later probes use the shortest election timeout that a member's flags show, within fixed limits.
        if timeouts := [reading.flags.election_timeout for reading in readings.values() if reading.flags]:
            self._election_timeout = min(max(ELECTION_TIMEOUT, min(timeouts)), _MAX_ELECTION_TIMEOUT)
        links = self._links.count(observed, readings)
        inspections = dict(observed.inspections)
        databases = _databases(observed, urls, readings)
        compared = await self._hasher.compare(databases, _CHECK_TIMEOUT, is_suspect=suspects_data)
        for member_id, reading in readings.items():
            inspections[member_id] = replace(
                inspections[member_id],
                hash=compared.hashes.get(member_id),
                connected=reading.metrics.active if reading.metrics else None,
                forces_new_cluster=reading.flags.forces_new_cluster if reading.flags else None,
                links=links[member_id],
                is_local=reading.is_local,
                is_learner=bool(reading.metrics and reading.metrics.is_learner),
                quota=reading.metrics.quota if reading.metrics else 0,
            )
        return replace(observed, inspections=inspections, why_not_compared=compared.problem)

    async def _connect(self, member: Member, probe: Probe) -> Inspection:
        """Connect to the member's ports."""
        ports = [(probe.url or member.client_urls[0], self._config)]
        ports += [(url, as_peer(self._config) or self._config) for url in member.peer_urls]
        finish = version_numbers(probe.version) < (3, 6)
        client, *peers = await anyio.gather(*(handshake(*port, self._seconds, finish=finish) for port in ports))
        # One working peer URL is enough.
        best_peer = min(peers, key=lambda peer: (bool(peer.unreachable), bool(peer.invalid)), default=None)
        return Inspection(client, best_peer)

    async def _read_twice(self, urls: Mapping[int, str]) -> dict[int, tuple[int, int] | str]:
        """Return two revisions of each member, or why it is behind.

        With the same data, no member's second read can show a lower revision than any member's first.

        That holds because the second round begins only when all members have answered the first. A member whose first
        read fails is not asked again.
        """
        outcomes: dict[int, tuple[int, int] | str] = {}
        first: dict[int, int] = {}
        for _ in range(2):
            asked = [member_id for member_id in urls if member_id not in outcomes]
            reads = await anyio.gather(*(self._read(urls[member_id]) for member_id in asked))
            for member_id, read in zip(asked, reads, strict=True):
                if isinstance(read, str):
                    outcomes[member_id] = read
                elif member_id in first:
                    outcomes[member_id] = (first[member_id], read)
                else:
                    first[member_id] = read
        return outcomes

    async def _read(self, url: str) -> int | str:
        """Return the revision of a linearizable read, or why the read fails.

        A member serves such a read only once it has caught up with the leader.
        """
        request = rpc.RangeRequest(key=self._config.progress_key.encode(), count_only=True)
        seconds = max(self._election_timeout, float(self._config.probe_timeout) / 2)
        why = ""
        for _ in range(_READS):
            try:
                return int((await self._channels.call(url, rpc.KVStub, "Range", request, seconds)).header.revision)
            except EtcdError as error:
                late = f"it does not catch up with the leader within {seconds:g} s"
                why = late if error.timed_out else f"it serves no read ({error.message})"
        return why

    async def _common_revision(self, urls: Mapping[int, str]) -> int:
        reads = await anyio.gather(*map(self._read, urls.values()))
        return min((read for read in reads if isinstance(read, int)), default=0)


def _databases(observed: ClusterSnapshot, urls: Mapping[int, str], readings: Mapping[int, Reading]) -> Databases:
    metrics = [reading.metrics for reading in readings.values() if reading.metrics]
    return Databases(
        urls,
        size=max((observed.probes[member_id].db_in_use for member_id in urls), default=0),
        compacted=min((member.compacted for member in metrics), default=0),
        epoch=(observed.cluster_id, facts(observed).term, {member.member_id: member.started for member in metrics}),
    )

"""Ask the voters what `Status` does not tell: whether they are up to date, hold the same data and can reconnect."""

from collections.abc import Mapping

import anyio
from aetcd import rpc
from msgspec.structs import replace

from modules.etcdmanager import debugvars
from modules.etcdmanager.channels import Channels, EtcdError
from modules.etcdmanager.config import Config
from modules.etcdmanager.handshakes import handshake, own_certificates
from modules.etcdmanager.snapshot import ClusterSnapshot, Inspection, Member, facts, probe_problem

_ELECTION_TIMEOUT = 1.0
"""etcd's default in seconds. A member that takes longer to catch up with the leader cannot stand in for another."""
_READS = 3
"""How often a read is tried, so that one slow disk write does not close the gate."""
_RECONNECT_AFTER = 3.0
"""Seconds for which the results of new connections are reused. A membership change takes several probes."""
_HASHED_PER_SECOND = 1e6
"""The average number of bytes per second that an observer has each member hash."""
_MAX_HASHED = 256e6
"""The size in bytes of the largest database that is hashed. A member applies no write while it hashes."""


class Inspector:
    """The checks that follow the probes of one cluster."""

    def __init__(self, config: Config, channels: Channels) -> None:
        self._config = config
        self._channels = channels
        self._seconds = max(2 * _ELECTION_TIMEOUT, float(config.probe_timeout))
        self._hashed: tuple[int, int, frozenset[int]] | None = None
        """The cluster ID, term and members of the last comparison of hashes, unless it found a difference."""
        self._hash_at = 0.0
        self._connections: dict[int, Inspection] = {}
        self._connected_to: tuple[list[Member], dict[int, str]] | None = None
        self._connect_at = 0.0

    async def inspect(self, observed: ClusterSnapshot) -> ClusterSnapshot:
        """Return the snapshot with an inspection of each voter, except for those whose probe timed out."""
        known, probes = facts(observed), observed.probes
        voters = [one for one in known.voters if one.id in probes and not probes[one.id].timed_out]
        following = {
            one.id: probes[one.id].url
            for one in voters
            if observed.fenced and known.leader and not probe_problem(one, observed)
            if probes[one.id].leader == known.leader
        }
        if (voters, following) != self._connected_to or anyio.current_time() >= self._connect_at:
            results = await anyio.gather(*(self._connect(one, following.get(one.id)) for one in voters))
            self._connections = {one.id: result for one, result in zip(voters, results, strict=True)}
            self._connected_to, self._connect_at = (voters, following), anyio.current_time() + _RECONNECT_AFTER
        found = dict(self._connections)
        for one, read in (await self._read_twice(following)).items():
            found[one] = (
                replace(found[one], behind=read) if isinstance(read, str) else replace(found[one], revisions=read)
            )
        current = {one: url for one, url in following.items() if found[one].revisions}
        common = min((one.revisions[0] for one in found.values() if one.revisions), default=0)
        for one, value in (await self._hashes(observed, current, common)).items():
            found[one] = replace(found[one], hash=value)
        return replace(observed, inspections=found, own_certificates=own_certificates(self._config))

    async def _connect(self, member: Member, url: str | None) -> Inspection:
        """Connect to the member's ports. If it follows the leader, also ask it at `url`."""
        urls = (url or member.client_urls[0], *member.peer_urls)
        client, *peers = await anyio.gather(*(handshake(one, self._config, self._seconds) for one in urls))
        peer = min(peers, key=lambda one: (bool(one.unreachable), bool(one.invalid)), default=None)
        if url is None or self._config.distribution in ("k3s", "rke2"):  # They serve HTTP on loopback only.
            return Inspection(client, peer)
        connected, forces = await debugvars.peers_and_flag(url, self._config, self._seconds)
        return Inspection(client, peer, connected=connected, forces_new_cluster=forces)

    async def _read_twice(self, urls: Mapping[int, str]) -> dict[int, tuple[int, int] | str]:
        """Return two revisions of each member, or why it is behind.

        With the same data, no member's second read can show a lower revision than any member's first.
        """
        found: dict[int, tuple[int, int] | str] = {}
        first: dict[int, int] = {}
        for _ in range(2):
            asked = [one for one in urls if one not in found]
            for one, read in zip(asked, await anyio.gather(*(self._read(urls[one]) for one in asked)), strict=True):
                if isinstance(read, str):
                    found[one] = read
                elif one in first:
                    found[one] = (first[one], read)
                else:
                    first[one] = read
        return found

    async def _read(self, url: str) -> int | str:
        """Return the revision of a linearizable read, or why it fails. The member must reach the leader's index."""
        request, seconds = rpc.RangeRequest(key=self._config.progress_key.encode(), count_only=True), self._seconds / 2
        why = ""
        for _ in range(_READS):
            try:
                return int((await self._channels.call(url, rpc.KVStub, "Range", request, seconds)).header.revision)
            except EtcdError as error:
                late = f"it does not catch up with the leader within {seconds:g} s"
                why = late if error.timed_out else f"it serves no read ({error.message})"
        return why

    async def _hashes(self, observed: ClusterSnapshot, urls: Mapping[int, str], revision: int) -> dict[int, int]:
        """Return the members' hashes at this revision, if a comparison is due and they can be compared."""
        size = max((observed.probes[one].db_in_use for one in urls), default=0)
        state = (observed.cluster_id, facts(observed).term, frozenset(urls))
        if state == self._hashed and anyio.current_time() < self._hash_at:
            return {}
        self._hashed, self._hash_at = state, anyio.current_time() + size / _HASHED_PER_SECOND
        if len(urls) < 2 or size > _MAX_HASHED:
            return {}
        request = rpc.HashKVRequest(revision=revision)
        try:
            responses = {  # one after another, so that the others keep applying writes
                one: await self._channels.call(url, rpc.MaintenanceStub, "HashKV", request, self._seconds)
                for one, url in urls.items()
            }
        except EtcdError:
            return {}
        if len({one.compact_revision for one in responses.values()}) > 1:
            return {}
        hashes = {one: int(response.hash) for one, response in responses.items()}
        if len(set(hashes.values())) > 1:
            self._hashed = None
        return hashes

"""Read the state of an etcd cluster: its member list and the status of each member.

A probe requests the member list from every endpoint and uses the first good response. It then queries all members
concurrently at their own client URLs. A `Status` call makes a member panic if its removal was just applied, so only
members in the current list are queried, and none whose removal is pending.
"""

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Any

import anyio
from aetcd import rpc
from anyio.abc import TaskGroup
from google.protobuf.unknown_fields import UnknownFieldSet  # type: ignore[import-untyped]
from msgspec import Struct
from msgspec.structs import replace

from beehive.errors import RejectedError, UnavailableError
from modules.etcdmanager.change.learner_records import PREFIX
from modules.etcdmanager.config import Config
from modules.etcdmanager.probe import debugvars
from modules.etcdmanager.probe.channels import Channels, EtcdError
from modules.etcdmanager.probe.errors import REFUSED, RETRY, RefusedError, is_from_learner, is_port_closed
from modules.etcdmanager.probe.inspection import Inspector
from modules.etcdmanager.probe.snapshot import (
    BUSY,
    SILENT,
    STARTING,
    ClusterSnapshot,
    Member,
    Probe,
    facts,
    probe_problem,
)
from modules.etcdmanager.probe.tls_diagnosis import OPEN_AND_SILENT, explain


class Listing(Struct, frozen=True):
    """A member list, with the progress records that were read together with it."""

    members: tuple[Member, ...]
    cluster_id: int
    fenced: bool
    """True if a majority confirmed the list: the same member served a linearizable read just before it."""
    k3s: bytes | None = None
    """The learner progress record in K3s's format, if there is one."""
    k3s_revision: int = 0
    """The revision at which the K3s record last changed, or 0 if there is no record."""
    own: Mapping[str, bytes] = {}
    """Beehive's own learner progress records, by their keys in etcd."""
    responder: int = 0
    """The ID of the member that returned a confirmed list."""


class ProbeResult(Struct, frozen=True):
    """The result of probing the cluster."""

    observed: ClusterSnapshot
    listing: Listing


class _Responses(Struct):
    """The responses of all endpoints to the request for a confirmed member list."""

    listings: dict[str, Listing] = {}
    """The confirmed member lists, by the URL that returned each."""
    problems: dict[str, str] = {}
    """Why no list was returned, by configured endpoint."""
    refusal: str = ""
    """Why etcd refuses Beehive's requests, if an endpoint has responded in that way."""

    def rivals(self, listing: Listing) -> list[str]:
        """Return the URLs whose member list is from another cluster than `listing`.

        The cluster ID alone does not show that, because a restored cluster may have the same one.
        """
        others = sorted(self.listings.items())
        return [url for url, other in others if not (_includes(listing, other) and _includes(other, listing))]

    def url_of_largest_cluster(self) -> str:
        """Return the endpoint that has listed the most members."""
        return max(sorted(self.listings), key=lambda url: len(self.listings[url].members))

    def error(self) -> UnavailableError:
        """Return the error for a probe in which no endpoint returned any list."""
        if self.refusal:
            return RefusedError(self.refusal)
        errors = "; ".join(f"{url}: {why}" for url, why in sorted(self.problems.items()))
        return UnavailableError(errors or "no endpoint is configured")


def _includes(listing: Listing, other: Listing) -> bool:
    """Return whether `listing` has the same cluster ID as `other`, and contains the member that returned `other`."""
    responder = {(member.id, member.client_urls) for member in other.members if member.id == other.responder}
    listed = {(member.id, member.client_urls) for member in listing.members}
    return listing.cluster_id == other.cluster_id and responder <= listed


class EtcdClient:
    """A read-only client for one etcd cluster."""

    def __init__(self, config: Config) -> None:
        self._config = config
        self._seconds = float(config.probe_timeout)
        self._learned_urls: tuple[str, ...] = ()
        """The client URLs that the previous probe learned. They are asked in addition to the configured endpoints."""
        self.channels = Channels(config)
        self._inspector = Inspector(config, self.channels)
        self.suspects_data = False
        """Whether a member's data has been found to differ, which only a scan can disprove."""

    async def close(self) -> None:
        """Close all channels."""
        await self.channels.close()

    async def probe_cluster(
        self, nodes: Mapping[str, str], removals: frozenset[str], leaving: frozenset[int]
    ) -> ProbeResult:
        """Probe the cluster. Raise UnavailableError with each endpoint's error if none returns a member list.

        A list that a majority confirms (`fenced`) is preferred. Without a quorum, a member's last known list is used.

        `nodes` has the member name of each etcd Node, and `removals` the Nodes that request their member's removal.
        Both are only passed on in the snapshot. `leaving` has the members whose removal may be under way.
        """
        await self.channels.refresh()
        urls = tuple(dict.fromkeys((*self._config.endpoints, *self._learned_urls)))
        responses = _Responses()
        async with anyio.create_task_group() as requests:  # Slower endpoints finish too, so that their errors show.
            listing = await _first(requests, urls, lambda url: self._listing(url, responses))
            listing = listing or await self._unconfirmed(urls)
            probes = await self._probe_all(listing, leaving) if listing else {}
        if listing is None:
            raise responses.error()

        why_unconfirmed = "" if listing.fenced else responses.refusal
        rivals = responses.rivals(listing)
        if rivals:
            # The endpoints belong to several clusters. Report the largest, as unconfirmed, so that nothing is changed.
            url = responses.url_of_largest_cluster()
            listing = replace(responses.listings[url], fenced=False)
            rivals = responses.rivals(listing)
            why_unconfirmed = f"{url} is not in the same cluster as {' and '.join(rivals)}"
            probes = await self._probe_all(listing, leaving)

        probed_members = [member for member in listing.members if member.id in probes]
        problems = responses.problems
        if not listing.fenced:
            # Without a quorum no endpoint can confirm a list, so do not report those that respond.
            responding = _urls(member for member in probed_members if not probes[member.id].problem)
            problems = {url: why for url, why in problems.items() if url not in responding}

        # The next probe asks these URLs too, in case the configured endpoints are down.
        voter_urls = _urls(member for member in probed_members if not member.is_learner)
        self._learned_urls = (*voter_urls, *rivals)
        await self.channels.keep_only(frozenset((*self._config.endpoints, *self._learned_urls, *_urls(probed_members))))

        observed = ClusterSnapshot(
            listing.members,
            probes,
            nodes,
            removals=removals,
            cluster_id=listing.cluster_id,
            endpoint_problems=problems,
            fenced=listing.fenced,
            why_unconfirmed=why_unconfirmed,
        )
        observed = await self._with_progress(observed)
        return ProbeResult(await self._inspector.inspect(observed, suspects_data=self.suspects_data), listing)

    # ---- the member list ---------------------------------------------------------------------------------------

    async def _listing(self, url: str, responses: _Responses) -> Listing | None:
        """Return a confirmed member list from this endpoint, or None. Record the list or the error."""
        try:
            responses.listings[url] = await self._confirmed(url)
        except EtcdError as error:
            if error.kind == REFUSED:
                responses.refusal = f"etcd refuses Beehive's requests: {error.message}"
            if url in self._config.endpoints:
                responses.problems[url] = await self._describe_problem(url, error)
        return responses.listings.get(url)

    async def _confirmed(self, url: str, again: bool = True) -> Listing:
        """Read the progress records and a member list that a majority confirms. Raise EtcdError.

        With `again`, try once more if the leader has just changed.
        """
        key = self._config.progress_key.encode()
        try:
            record = await self._call(url, rpc.KVStub, "Range", rpc.RangeRequest(key=key))
            own = await self._call(
                url,
                rpc.KVStub,
                "Range",
                rpc.RangeRequest(
                    key=PREFIX.encode(),
                    # "0" follows "/" in ASCII, so this selects every key with the prefix.
                    range_end=PREFIX[:-1].encode() + b"0",
                    limit=64,
                ),
            )
            response = await self._call(url, rpc.ClusterStub, "MemberList", rpc.MemberListRequest(linearizable=True))
        except EtcdError as error:
            if error.kind == RETRY and again:
                return await self._confirmed(url, again=False)
            raise
        k3s_record = record.kvs[0] if record.kvs else None
        return Listing(
            members=_members(response),
            cluster_id=response.header.cluster_id,
            fenced=True,
            k3s=k3s_record.value if k3s_record else None,
            k3s_revision=k3s_record.mod_revision if k3s_record else 0,
            own={pair.key.decode("utf-8", "replace"): pair.value for pair in own.kvs},
            responder=response.header.member_id,
        )

    async def _unconfirmed(self, urls: Sequence[str]) -> Listing | None:
        """Return a voter's last known member list, which is available even without a quorum."""
        async with anyio.create_task_group() as requests:
            listing = await _first(requests, urls, self._last_known)
            requests.cancel_scope.cancel()
        return listing

    async def _last_known(self, url: str) -> Listing | None:
        try:
            response = await self._call(url, rpc.ClusterStub, "MemberList", rpc.MemberListRequest(linearizable=False))
        except EtcdError:
            return None
        return Listing(_members(response), response.header.cluster_id, fenced=False)

    async def local_member(self) -> int:
        """Return the ID of the member at `localEndpoint`, or 0 if the call fails.

        `Status` is not used, because it would crash a member that has just been removed.
        """
        try:
            request = rpc.MemberListRequest(linearizable=False)
            response = await self._call(self._config.local_endpoint, rpc.ClusterStub, "MemberList", request)
        except EtcdError:
            return 0
        return int(response.header.member_id)

    # ---- probes ------------------------------------------------------------------------------------------------

    async def _probe_all(self, listing: Listing, leaving: frozenset[int]) -> dict[int, Probe]:
        # A confirmed list contains no removed member, so every member in it is safe to probe.
        members = [
            member for member in listing.members if member.client_urls and (listing.fenced or member.id not in leaving)
        ]
        results = await anyio.gather(*map(self.probe, members))
        return {member.id: result for member, result in zip(members, results, strict=True)}

    async def probe(self, member: Member) -> Probe:
        """Request the member's status at all its client URLs concurrently. Errors are returned in the Probe.

        The most informative result is returned. In order, that is a response from the member itself, a response from
        another member that now has its address, a failure that shows it to be busy or starting, or any failure.
        """
        responses = await anyio.gather(*(self._probe(member, url) for url in member.client_urls))
        successful = [probe for probe in responses if not probe.problem]
        own = [probe for probe in successful if probe.member_id == member.id]
        if own:
            return own[0]
        if successful:
            return successful[0]
        with_sign_of_life = [probe for probe in responses if probe.state != SILENT]
        return with_sign_of_life[0] if with_sign_of_life else responses[0]

    async def _probe(self, member: Member, url: str) -> Probe:
        """Request the member's status at one URL. If that takes long, also find out whether it is busy or starting."""
        diagnosis: tuple[str, str] | None = None
        diagnosing = False

        async def diagnose() -> None:
            """Run the fallback checks in the second half of the timeout, so that a hung member adds no delay."""
            nonlocal diagnosis, diagnosing
            await anyio.sleep(self._seconds / 2)
            diagnosing = True
            diagnosis = await self._diagnose_unresponsive(url)

        async with anyio.create_task_group() as fallback:
            fallback.start_soon(diagnose)
            result: Probe | EtcdError
            try:
                result = await self._status(url)
            except EtcdError as error:
                result = error
            # Wait for the diagnosis only if the call has failed and the diagnosis has already begun.
            if isinstance(result, Probe) or not diagnosing:
                fallback.cancel_scope.cancel()
        if isinstance(result, Probe):
            return result
        state, why = diagnosis or (SILENT, "")
        why = why or await self._describe_problem(url, result)
        return Probe(f"failed to check etcd member status: {url} {why}", state, timed_out=result.timed_out)

    async def _status(self, url: str) -> Probe:
        response = await self._call(url, rpc.MaintenanceStub, "Status", rpc.StatusRequest())
        return Probe(
            member_id=response.header.member_id,
            cluster_id=response.header.cluster_id,
            leader=response.leader,
            term=response.raftTerm,
            is_learner=response.isLearner,
            errors=tuple(response.errors),
            index=response.raftIndex,
            applied=response.raftAppliedIndex,
            db_size=response.dbSize,
            quota=_quota_in(response),
            db_in_use=response.dbSizeInUse,
            version=response.version,
            url=url,
        )

    async def _diagnose_unresponsive(self, url: str) -> tuple[str, str]:
        """Return the state and an explanation for a member that does not respond to `Status`.

        It is BUSY if it responds to `MemberList`, STARTING if its port is open but silent, and otherwise SILENT.
        """
        # Half of the probe's timeout is left. Both checks together must end within it.
        listing_timeout = self._seconds * 0.25
        handshake_timeout = self._seconds * 0.175
        late = f"did not respond in {self._seconds:g} s"
        busy = f"{late}, but it responds to other requests, so it is busy"
        try:
            await self.channels.call(url, rpc.ClusterStub, "MemberList", rpc.MemberListRequest(), listing_timeout)
        except EtcdError as error:
            if is_from_learner(error.details):  # A learner declines this call, which is a response too.
                return BUSY, busy
            if await explain(url, self._config, handshake_timeout) == OPEN_AND_SILENT:
                return STARTING, f"{late}; {OPEN_AND_SILENT}"
            return SILENT, late
        return BUSY, busy

    async def _describe_problem(self, url: str, error: EtcdError) -> str:
        """Describe the error. Use a TLS handshake to distinguish three causes that gRPC reports with the same text."""
        # A handshake adds nothing if our own settings are invalid, the call timed out or the port is closed.
        if error.ours or error.timed_out or is_port_closed(error.details):
            return error.message
        try:
            return await explain(url, self._config, self._seconds / 2) or error.message
        except RejectedError as refused:
            return refused.reason

    async def _with_progress(self, observed: ClusterSnapshot) -> ClusterSnapshot:
        """Add the followers' replication progress from the leader, if there is a learner or an unresponsive member."""
        leader_id = facts(observed).leader
        leader = next((member for member in observed.members if member.id == leader_id), None)
        is_needed = any(member.is_learner or probe_problem(member, observed) for member in observed.members)
        if leader is None or not is_needed:
            return observed
        progress, why = await debugvars.progress(leader, self._config)
        problems = observed.endpoint_problems
        if why and self._config.http_url:  # without httpUrl, /debug/vars is optional
            problems = {**problems, "etcdmanager.httpUrl": why}
        return replace(observed, progress=progress, endpoint_problems=problems)

    async def _call(self, url: str, stub: Callable[[Any], Any], method: str, request: Any) -> Any:
        return await self.channels.call(url, stub, method, request, self._seconds)


async def _first(
    group: TaskGroup, urls: Sequence[str], fetch: Callable[[str], Awaitable[Listing | None]]
) -> Listing | None:
    """Query all URLs concurrently and return the first member list. The other requests keep running in `group`."""
    results: list[Listing | None] = []
    decided = anyio.Event()

    async def query(url: str) -> None:
        results.append(await fetch(url))
        if results[-1] or len(results) == len(urls):
            decided.set()

    for url in urls:
        group.start_soon(query, url)
    if urls:
        await decided.wait()
    return next(filter(None, results), None)


def _members(response: Any) -> tuple[Member, ...]:
    return tuple(
        Member(member.ID, member.name, tuple(member.clientURLs), member.isLearner, tuple(member.peerURLs))
        for member in response.members
    )


def _urls(members: Iterable[Member]) -> list[str]:
    return [url for member in members for url in member.client_urls]


def _quota_in(response: rpc.StatusResponse) -> int:
    """Return `dbSizeQuota`, or 0. It is field 12, a signed number, and aetcd's definitions are older than that."""
    values = (field.data for field in UnknownFieldSet(response) if field.field_number == 12)
    return next((value for value in values if isinstance(value, int) and value < 2**63), 0)

"""Decide from a snapshot which voters etcd can rely on, and whether a member could rejoin. No I/O is performed.

A finding closes the quorum gate and prevents membership changes. It never causes one, and it does not change the Node
condition, on which other controllers may act. It stands until its check has been made again, by whichever observer.
"""

from collections.abc import Iterable, Iterator, Mapping
from itertools import combinations

from msgspec import Struct

from beehive.environment import rfc3339
from modules.etcdmanager.probe.snapshot import (
    ClusterSnapshot,
    Facts,
    Handshake,
    Inspection,
    Member,
    Validity,
    label,
    probe_problem,
)

_RESTART = 600.0
"""Seconds for which a certificate must stay valid for a restart, but at most a tenth of its lifetime."""
_WARNING = 30 * 86400.0
"""Seconds before a certificate's expiry from which the report warns."""

DATA = "data"
_LINKS = "links"
_FLAGS = "flags"
COUNTING = "the heartbeats between the members are still being counted"


class Finding(Struct, frozen=True):
    """Why a voter does not count towards the quorum, although it may respond."""

    text: str
    """It holds no changing figures, because it is copied to the status of jobs."""
    prevents_restarts: bool = False
    """Whether a member that restarts may be unable to rejoin. Any member may have to reach this one as its leader."""
    is_uncertain: bool = False
    """Whether the cause may lie with the observer."""
    figures: str = ""
    check: str = ""
    """The check that can clear it. Empty if a voter cannot count without passing that check in the same probe."""


class Standing(Struct, frozen=True, rename="camel"):
    """A finding as it is kept between probes and in the report."""

    id: str
    """The member ID in hexadecimal."""
    check: str
    text: str


def findings(
    observed: ClusterSnapshot, known: Facts, now: float, earlier: Iterable[Standing] = ()
) -> tuple[dict[int, Finding], tuple[Standing, ...]]:
    """Return the most serious finding of each voter by member ID, and the findings to keep for the next cycle.

    A finding in `earlier` still counts if its check could not be repeated in this cycle.

    Only a finding that names its `check` is kept. The others are established again in every probe.
    """
    differing = _different_data(observed.inspections)
    most_serious = {}
    kept: dict[tuple[int, str], Standing] = {}
    for member in known.voters:
        member_findings = [differing[member.id]] if member.id in differing else []
        member_findings += _of_member(member, observed, known, now)
        member_findings += _not_checked_again(member, earlier, _checks_made(member, observed, known))
        if member_findings:
            most_serious[member.id] = max(member_findings, key=_seriousness)
        for finding in member_findings:
            if finding.check:
                kept.setdefault((member.id, finding.check), Standing(f"{member.id:x}", finding.check, finding.text))
    return most_serious, tuple(kept.values())


def _seriousness(finding: Finding) -> tuple[bool, bool]:
    """Rank a finding that prevents restarts above others, and then a certain one above an uncertain one."""
    return finding.prevents_restarts, not finding.is_uncertain


def _not_checked_again(member: Member, earlier: Iterable[Standing], has_result: dict[str, bool]) -> Iterator[Finding]:
    """Yield the member's earlier findings whose checks have no result in this cycle."""
    for standing in earlier:
        if standing.id == f"{member.id:x}" and not has_result.get(standing.check, True):
            # A stored finding lacks this flag. Of the checks that are stored, only that of the links leaves it unset.
            prevents_restarts = standing.check != _LINKS
            yield Finding(standing.text, prevents_restarts, figures="as last checked", check=standing.check)


def _checks_made(member: Member, observed: ClusterSnapshot, known: Facts) -> dict[str, bool]:
    """Return whether each check of this member has produced a result, by the name of the check."""
    own = observed.inspections.get(member.id, Inspection())
    compared = sum(inspection.hash is not None for inspection in observed.inspections.values())
    return {
        # Agreeing hashes clear a finding only if a majority of the voters was compared.
        DATA: own.hash is not None and compared >= known.needed,
        _LINKS: bool(own.links and own.links.complete is not None),
        _FLAGS: own.forces_new_cluster is not None,
        "server": bool(own.client and not own.client.unreachable),
        "peer": bool(own.peer and not own.peer.unreachable),
    }


def unchecked(observed: ClusterSnapshot, known: Facts) -> str:
    """Return why the members' data or links could not be checked, or an empty string if these checks have results.

    A check without a result produces no finding, so the absence of findings alone does not show that all is well.
    """
    if observed.why_not_compared:
        return f"the members' data could not be compared ({observed.why_not_compared})"
    why = ""
    for member in known.voters:
        links = observed.inspections.get(member.id, Inspection()).links
        # This deployment can read the member's heartbeat counter, but it has given no result. An error is reported in
        # preference to a count that only needs more time.
        if links and links.is_served and links.complete is None:
            if links.problem:
                return f"the links of {label(member)} could not be checked ({links.problem})"
            why = COUNTING
    return why


def link_warnings(observed: ClusterSnapshot) -> tuple[str, ...]:
    """Name the members whose links this deployment cannot see."""
    names: dict[str, list[str]] = {}
    for member in sorted(observed.members, key=label):
        links = observed.inspections.get(member.id, Inspection()).links
        if links and not links.is_served and len(observed.members) > 2:
            names.setdefault(links.problem, []).append(label(member))
    return tuple(f"the links of {', '.join(members)} are not checked: {why}" for why, members in names.items())


def _of_member(member: Member, observed: ClusterSnapshot, known: Facts, now: float) -> Iterator[Finding]:
    """Yield the voter's findings about its certificates, ports, flags, lag and connections."""
    inspection = observed.inspections.get(member.id, Inspection())
    responds = not probe_problem(member, observed)
    follows = responds and known.leader != 0 and observed.probes[member.id].leader == known.leader
    for port, result in _ports(inspection):
        knows_ca = port == "server" or _knows_peer_ca(observed)
        if why := _why_unusable(result, now, knows_ca=knows_ca):
            yield Finding(f"its {port} certificate {why}", prevents_restarts=True, check=port)
        # The member works over its existing connections, so the obstacle may affect only this observer.
        if result.unreachable and follows:
            text = f"Beehive cannot open a new connection to {result.url} ({result.unreachable})"
            yield Finding(text, prevents_restarts=True, is_uncertain=True)
    if inspection.forces_new_cluster and len(known.voters) > 1:
        yield Finding("it still runs with --force-new-cluster", prevents_restarts=True, check=_FLAGS)
    if responds and known.leader and not follows:
        yield Finding("it does not follow the leader")
    if inspection.is_learner:
        yield Finding("it is listed as a voter, but its metrics show a learner; remove it and add it again")
    if inspection.behind:
        yield Finding(inspection.behind)
    yield from _missing_links(member, observed, known)


def _knows_peer_ca(observed: ClusterSnapshot) -> bool:
    """Return whether the peers' CA is known: it is configured, or the clients' CA has issued a peer certificate."""
    peers = [
        inspection.peer for inspection in observed.inspections.values() if inspection.peer and inspection.peer.validity
    ]
    return observed.has_peer_ca or not all(peer.has_other_ca for peer in peers)


def _ports(inspection: Inspection) -> list[tuple[str, Handshake]]:
    """Return the handshakes that were made, each with its name in findings. The client port's is `server`."""
    return [
        (port, handshake) for port, handshake in (("server", inspection.client), ("peer", inspection.peer)) if handshake
    ]


def _why_unusable(result: Handshake, now: float, *, knows_ca: bool) -> str | None:
    """Say why a port's certificate would fail a restarted member's connection, or return None.

    A certificate from another CA counts only with `knows_ca`, which says that the right CA is known.
    """
    if validity := result.validity:
        # A certificate that is about to expire counts as expired, because it must outlast the restart.
        if now >= validity.ends - min(_RESTART, (validity.ends - validity.begins) / 10):
            return _expiry(validity, now)
        if now < validity.begins:
            return f"is not valid before {rfc3339(validity.begins)}"
    if result.has_other_ca:
        return "is from another CA" if knows_ca else None
    return f"is not valid ({result.invalid})" if result.invalid else None


def _expiry(validity: Validity, now: float) -> str:
    return f"{'expired' if now >= validity.ends else 'expires'} at {rfc3339(validity.ends)}"


def _missing_links(member: Member, observed: ClusterSnapshot, known: Facts) -> Iterator[Finding]:
    """Yield a finding for each missing connection between this member and another voter.

    Followers that reach only the leader could not elect a new one. Counting heartbeats is reliable but slow. etcd's
    gauge of active peers reacts sooner and names the peer, so it counts too if both ends report the link as down.
    """
    # For each member whose gauge was read and that keeps up with the leader, the peers that either source shows as
    # connected.
    connected_peers = {
        member_id: inspection.connected | _peers_with_heartbeats(inspection)
        for member_id, inspection in observed.inspections.items()
        if inspection.connected is not None and not inspection.behind
    }
    for peer in known.voters:
        if peer.id == member.id or member.id not in connected_peers or peer.id not in connected_peers:
            continue
        if peer.id not in connected_peers[member.id] and member.id not in connected_peers[peer.id]:
            yield Finding(f"it is not connected to {label(peer)}", check=_LINKS)
    links = observed.inspections.get(member.id, Inspection()).links
    if links and links.complete is False:
        yield Finding("the heartbeats of another member do not reach it", check=_LINKS)


def _peers_with_heartbeats(inspection: Inspection) -> frozenset[int]:
    """Return the peers whose heartbeats are known to arrive.

    Return none if a further peer is connected, because its heartbeats could be mistaken for theirs.
    """
    links = inspection.links
    connected = inspection.connected or frozenset()
    if links is None or not links.complete:
        return frozenset()
    has_further_peer = not connected <= links.peers
    return frozenset() if has_further_peer else links.peers


def _different_data(inspections: Mapping[int, Inspection]) -> dict[int, Finding]:
    """Return a finding for each member whose data differs from that of the greatest number of other members.

    With etcd's initial corruption check, which kubeadm and K3s turn on, a member may refuse to start beside such a
    peer.

    For example, if A and B agree and C differs, C has two disagreements and the others have one each, so only C gets a
    finding. If all have equally many, all get one.
    """
    # Each member was read twice, and so has an earlier and a later revision.
    earlier: dict[int, int] = {}
    later: dict[int, int] = {}
    for member_id, inspection in inspections.items():
        if inspection.revisions:
            earlier[member_id], later[member_id] = inspection.revisions
    differs_from: dict[int, list[int]] = {}
    for first, second in combinations(earlier, 2):
        # With the same data, the two members' ranges of revisions overlap.
        overlap = earlier[first] <= later[second] and earlier[second] <= later[first]
        if not overlap or inspections[first].hash != inspections[second].hash:
            differs_from.setdefault(first, []).append(second)
            differs_from.setdefault(second, []).append(first)
    most_disagreements = max(map(len, differs_from.values()), default=0)
    return {
        member_id: Finding(
            "its data differs from that of the other members",
            prevents_restarts=True,
            figures=f"revision {later[member_id]} against {later[others[0]]}",
            check=DATA,
        )
        for member_id, others in differs_from.items()
        if len(others) == most_disagreements
    }


def certificates(observed: ClusterSnapshot) -> dict[str, Validity]:
    """Return the validity of every certificate that was seen, by description."""
    validities = dict(observed.own_certificates)
    for member in sorted(observed.members, key=label):
        for port, result in _ports(observed.inspections.get(member.id, Inspection())):
            if result.validity:
                validities[f"the {port} certificate of {label(member)}"] = result.validity
    return validities


def expiry_warnings(observed: ClusterSnapshot, now: float) -> tuple[str, ...]:
    """Describe each certificate that expires within 30 days."""
    seen = certificates(observed).items()
    return tuple(f"{title} {_expiry(validity, now)}" for title, validity in seen if now >= validity.ends - _WARNING)

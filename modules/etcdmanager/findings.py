"""Decide from a snapshot which voters etcd can rely on, and whether a member could rejoin. No I/O is performed.

A finding closes the quorum gate and prevents membership changes. It never causes one, and it does not change the Node
condition, on which other controllers may act.
"""

from collections.abc import Iterator, Mapping
from itertools import combinations

from msgspec import Struct

from beehive.environment import rfc3339
from modules.etcdmanager.snapshot import (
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


class Finding(Struct, frozen=True):
    """Why a voter does not count towards the quorum, although it may respond."""

    text: str
    """It holds no changing figures, because it is copied to the status of jobs."""
    prevents_restarts: bool = False
    """Whether a member that restarts may be unable to rejoin. Any member may have to reach this one as its leader."""
    is_uncertain: bool = False
    """Whether the cause may lie with the observer."""
    figures: str = ""


def findings(observed: ClusterSnapshot, known: Facts, now: float) -> dict[int, Finding]:
    """Return the most serious finding of each voter that has one, by member ID."""
    found = _different_data(observed.inspections)
    for member in known.voters:
        if member.id not in found and (finding := next(_of_member(member, observed, known, now), None)):
            found[member.id] = finding
    return found


def _of_member(member: Member, observed: ClusterSnapshot, known: Facts, now: float) -> Iterator[Finding]:
    inspection = observed.inspections.get(member.id, Inspection())
    responds = not probe_problem(member, observed)
    follows = responds and observed.probes[member.id].leader == known.leader != 0
    # K3s signs peer certificates with a CA of their own, which the observer does not have.
    peers = [one.peer for one in observed.inspections.values() if one.peer and one.peer.validity]
    knows_peer_ca = not all(one.has_other_ca for one in peers)
    for port, result in _ports(inspection):
        if why := _why_unusable(result, now, knows_ca=port != "peer" or knows_peer_ca):
            yield Finding(f"its {port} certificate {why}", prevents_restarts=True)
        if result.unreachable and follows:
            text = f"Beehive cannot open a new connection to {result.url} ({result.unreachable})"
            yield Finding(text, prevents_restarts=True, is_uncertain=True)
    if inspection.forces_new_cluster and len(known.voters) > 1:
        yield Finding("it still runs with --force-new-cluster", prevents_restarts=True)
    if responds and known.leader and not follows:
        yield Finding("it does not follow the leader")
    if inspection.behind:
        yield Finding(inspection.behind)
    yield from _missing_links(member, observed, known)


def _ports(inspection: Inspection) -> list[tuple[str, Handshake]]:
    return [(port, one) for port, one in (("server", inspection.client), ("peer", inspection.peer)) if one]


def _why_unusable(result: Handshake, now: float, *, knows_ca: bool) -> str:
    if validity := result.validity:
        if now >= validity.ends - min(_RESTART, (validity.ends - validity.begins) / 10):
            return _expiry(validity, now)
        if now < validity.begins:
            return f"is not valid before {rfc3339(validity.begins)}"
    if result.has_other_ca:
        return "is from another CA" if knows_ca else ""
    return result.invalid and f"is not valid ({result.invalid})"


def _expiry(validity: Validity, now: float) -> str:
    return f"{'expired' if now >= validity.ends else 'expires'} at {rfc3339(validity.ends)}"


def _missing_links(member: Member, observed: ClusterSnapshot, known: Facts) -> Iterator[Finding]:
    """Followers that reach only the leader could not elect another.

    Both ends must say so. After a reconnection, one end's gauge can stay at zero, because its old stream failed last.
    """
    views = {
        one: found.connected
        for one, found in observed.inspections.items()
        if found.connected is not None and not found.behind
    }
    for other in known.voters:
        both_known = other.id != member.id and {member.id, other.id} <= views.keys()
        if both_known and not (other.id in views[member.id] or member.id in views[other.id]):
            yield Finding(f"it is not connected to {label(other)}")


def _different_data(inspections: Mapping[int, Inspection]) -> dict[int, Finding]:
    """Name the members that differ from the most others.

    With etcd's initial corruption check, which kubeadm and K3s turn on, a member may not start beside such a peer.
    """
    revisions = {one: found.revisions for one, found in inspections.items() if found.revisions}
    differs: dict[int, list[int]] = {}
    for one, other in combinations(revisions, 2):
        overlap = revisions[one][0] <= revisions[other][1] and revisions[other][0] <= revisions[one][1]
        if not overlap or inspections[one].hash != inspections[other].hash:
            differs.setdefault(one, []).append(other)
            differs.setdefault(other, []).append(one)
    most = max(map(len, differs.values()), default=0)
    return {
        one: Finding(
            "its data differs from that of the other members",
            prevents_restarts=True,
            figures=f"revision {revisions[one][1]} against {revisions[others[0]][1]}",
        )
        for one, others in differs.items()
        if len(others) == most
    }


def certificates(observed: ClusterSnapshot) -> dict[str, Validity]:
    """Return the validity of every certificate that was seen, by description."""
    found = dict(observed.own_certificates)
    for member in sorted(observed.members, key=label):
        for port, result in _ports(observed.inspections.get(member.id, Inspection())):
            if result.validity:
                found[f"the {port} certificate of {label(member)}"] = result.validity
    return found


def expiry_warnings(observed: ClusterSnapshot, now: float) -> tuple[str, ...]:
    """Describe each certificate that expires within 30 days."""
    seen = certificates(observed).items()
    return tuple(f"{title} {_expiry(one, now)}" for title, one in seen if now >= one.ends - _WARNING)

"""Decide whether a member may be added or removed and whether a Node may go down. No I/O is performed.

The decisions rely on Beehive's own current probes, in which a hung member counts as dead. etcd's built-in check takes a
minute to notice a hung peer.
"""

from collections import Counter
from collections.abc import Mapping

from msgspec import Struct

from modules.etcdmanager.decide.voter_checks import Finding, unchecked
from modules.etcdmanager.probe.snapshot import (
    ClusterSnapshot,
    Facts,
    Member,
    alarms,
    label,
    majority,
    own_errors,
    probe_problem,
)

_TWO_VOTERS = (
    "neither can be removed safely, because the request would hang and take effect later; restore the dead one first"
)


class Quorum(Struct, frozen=True):
    """The state of the quorum."""

    voters: int
    responding: int
    needed: int
    spare: bool
    """Whether the quorum survives the loss of any one voter."""
    critical: tuple[str, ...]
    """The Nodes whose loss would break the quorum."""
    critical_members: frozenset[int]
    reason: str
    """A description of the state for users."""
    why_not_add: str
    """Why a member cannot be added now. Empty if one can."""
    unknown: str = ""
    """Why it cannot be established whether etcd survives a restart. All Nodes are critical then."""


def quorum(
    observed: ClusterSnapshot, known: Facts, findings: Mapping[int, Finding], silent_before: frozenset[int]
) -> Quorum:
    """Evaluate the quorum. `silent_before` holds the members that did not respond in the previous cycle.

    A member may go down only if the other voters that are certainly healthy form a majority, and nothing stands in the
    way of writes or of its return.

    A member that may not go down is *critical*. Two kinds of reason apply to the whole cluster. An `obstacle` is a
    known problem, such as an alarm, and gives the answer "No". `unknown` says that Beehive cannot tell, and gives the
    answer "Unknown", which makes every etcd Node wait.
    """
    healthy = {
        voter.id for voter in known.voters if voter.id not in findings and _is_certainly_healthy(voter, observed)
    }
    obstacle, unknown = _obstacle(observed, known, findings)
    why_none_may_be_added = unknown or why_not_add(observed, known, silent_before) or _listed(known, findings)
    critical = _critical(observed, known, findings, healthy, holds_all=bool(obstacle or unknown))

    # If a check has no result, no live member may go down, because the check might have found a problem.
    may_any_voter_go_down = any(voter.id in known.alive and voter not in critical for voter in known.voters)
    why_unchecked = unchecked(observed, known) if may_any_voter_go_down else None
    if why_unchecked:
        critical += [member for member in observed.members if member.id in known.alive and member not in critical]
        are_all_critical = len(critical) == len(observed.members)
        # The answer is "Unknown" only if every member is critical anyway. Otherwise it is "No", because "Unknown" would
        # also hold the Node of a silent member, which a job may repair.
        obstacle = "" if are_all_critical else why_unchecked
        unknown = why_unchecked if are_all_critical else ""

    state = _describe(known, healthy, spare=len(healthy) > known.needed)
    if listed_findings := _listed(known, findings):
        state += f"; {listed_findings}"
    return Quorum(
        voters=len(known.voters),
        responding=known.responding_voters,
        needed=known.needed,
        spare=not critical,
        critical=_critical_nodes(observed, critical),
        critical_members=frozenset(member.id for member in critical),
        reason=obstacle or unknown or state,
        why_not_add=why_none_may_be_added,
        unknown=unknown,
    )


def _critical(
    observed: ClusterSnapshot, known: Facts, findings: Mapping[int, Finding], healthy: set[int], *, holds_all: bool
) -> list[Member]:
    """Return the members that must not go down now. `holds_all` says that an obstacle applies to every member.

    A member is critical for either of two reasons. The other `healthy` voters would be no majority without it, or it is
    *held*, which means that it must stay up whatever that count says.
    """
    if holds_all or not known.has_quorum:
        held = {member.id for member in observed.members}
    else:
        # A running member with a finding stays up, because after a restart it serves no client until it has caught up.
        held = findings.keys() & known.alive
    takes_writes = known.has_quorum and observed.fenced and not alarms(observed)
    if takes_writes:
        # While etcd takes writes, a member that is down and has a finding is not held, even by an obstacle, so that a
        # job can repair it.
        held -= findings.keys() - known.alive

    def is_needed_for_quorum(member: Member) -> bool:
        return len(healthy - {member.id}) < known.needed

    return [member for member in observed.members if member.id in held or is_needed_for_quorum(member)]


def _obstacle(observed: ClusterSnapshot, known: Facts, findings: Mapping[int, Finding]) -> tuple[str, str]:
    """Return why no member may go down, and why it is unknown whether one may. At least one of the two is empty.

    An alarm, or a certain finding that prevents restarts, is a known obstacle. An unconfirmed member list, or such
    findings whose cause may lie with the observer, leave the answer unknown. Both texts are empty if none of this
    applies.
    """
    serious = {member_id: finding for member_id, finding in findings.items() if finding.prevents_restarts}
    if raised := alarms(observed):
        return f"etcd takes no writes while the alarm {raised[0].kind} is raised", ""
    if not all(finding.is_uncertain for finding in serious.values()):
        return f"a member that restarts might not rejoin; {_listed(known, serious)}", ""
    if known.has_quorum and not observed.fenced:
        return "", observed.why_unconfirmed or "no majority has confirmed the member list"
    return "", observed.why_unconfirmed or _listed(known, serious)


def _listed(known: Facts, findings: Mapping[int, Finding]) -> str:
    """Return the voters' findings as one line, each after the name of its voter."""
    return "; ".join(
        sorted(f"{label(voter)}: {findings[voter.id].text}" for voter in known.voters if voter.id in findings)
    )


def _critical_nodes(observed: ClusterSnapshot, critical: list[Member]) -> tuple[str, ...]:
    """Return the Nodes that may run a critical member.

    A Node that cannot be matched to exactly one member is included in two cases. If a critical member has no Node,
    this Node may be running it. If all members are critical, as the single member is after a faulty restore, this
    Node may be running another part of the cluster.
    """
    claims = nodes_of(observed)
    members_by_name = Counter(member.name for member in observed.members if member.name)
    critical_names = {member.name for member in critical if member.name}
    are_all_critical = len(critical) == len(observed.members)
    has_member_without_node = any(members_by_name[name] > len(claims.get(name, ())) for name in critical_names)
    if are_all_critical or has_member_without_node:
        unmatched = {name for name in observed.nodes.values() if name not in members_by_name or len(claims[name]) > 1}
        critical_names |= unmatched
    return tuple(node for node, name in sorted(observed.nodes.items()) if name in critical_names)


def _is_certainly_healthy(member: Member, observed: ClusterSnapshot) -> bool:
    """Return whether the member can be counted on for the quorum.

    It must respond as a voter, know a leader and have no errors. Its removal must not be requested, and its name
    must not be shared by another member or claimed by several Nodes.
    """
    if not member.name or probe_problem(member, observed):
        return False
    probe = observed.probes[member.id]
    namesakes = sum(listed.name == member.name for listed in observed.members)
    nodes = nodes_of(observed).get(member.name, ())
    # A removal waits while a job has the turn. If that job also waited for the removal, neither would go on.
    is_leaving = bool(observed.removals.intersection(nodes)) or member.id in observed.removal_ids
    if namesakes > 1 or len(nodes) > 1 or (is_leaving and not observed.nodes_in_jobs):
        return False
    return bool(probe.leader) and not (probe.is_learner or own_errors(member.id, probe.errors))


def _needed(count: int) -> str:
    return "1 is needed" if count == 1 else f"{count} are needed"


def _describe(known: Facts, healthy: set[int], *, spare: bool) -> str:
    state = f"{known.responding_voters} of {len(known.voters)} voters respond, {_needed(known.needed)}"
    if silent := ", ".join(sorted(label(voter) for voter in known.voters if voter.id not in known.alive)):
        state += f" (unresponsive: {silent})"
    if not known.leader:
        return f"{state}; no majority of them agrees on a leader"
    if known.leader not in known.alive:
        return f"{state}; their leader does not respond, and they have not elected another"
    if doubtful := ", ".join(sorted(label(voter) for voter in known.voters if voter.id in known.alive - healthy)):
        state += f" (not certainly healthy: {doubtful})"
    return state if spare else f"{state}: losing another one would lose the quorum"


def why_not_add(observed: ClusterSnapshot, known: Facts, silent_before: frozenset[int]) -> str | None:
    """Return why a member cannot be added now, or None if one can.

    This is stricter than etcd 3.6, which accepts a learner while one of five voters is dead.
    """
    if not known.has_quorum:
        return "the cluster has no live majority"
    learners = [label(member) for member in observed.members if member.is_learner]
    if learners:
        return f"{learners[0]} is still a learner; members join one at a time"
    silent = sorted(label(voter) for voter in known.voters if voter.id not in known.alive or voter.id in silent_before)
    if silent:
        return f"{', '.join(silent)} failed one of the last two probes; repair or remove it first"
    if raised := [alarm.kind for alarm in alarms(observed)]:
        return f"alarm {raised[0]} is raised"
    return None


def why_not_remove(member: Member, observed: ClusterSnapshot, known: Facts) -> str | None:
    """Return why the member cannot be removed now, or None if it can.

    A remaining voter without a Node counts as unhealthy even if it responds, because nothing manages it. So does one
    with a finding, and one that a job may be about to stop.
    """
    if not known.has_quorum:
        is_half_dead = len(known.voters) == 2 and known.responding_voters == 1
        return f"one of two voters is dead: {_TWO_VOTERS}" if is_half_dead else "the cluster has no live majority"
    if observed.why_unconfirmed:
        return observed.why_unconfirmed
    if member.is_learner:
        return None
    rest = [voter for voter in known.voters if voter.id != member.id]
    if not rest:
        return "it is the only voter"
    in_jobs = ", ".join(sorted(observed.nodes_in_jobs))
    if in_jobs and member.id in known.alive:
        return f"{in_jobs} has the turn to go down"
    named = {name for name, nodes in nodes_of(observed).items() if observed.nodes_in_jobs.isdisjoint(nodes)}
    healthy = sum(voter.id in known.alive and voter.id not in known.doubtful and voter.name in named for voter in rest)
    if healthy < majority(len(rest)):
        why = f"{healthy} of the {len(rest)} remaining voters would be healthy, and {_needed(majority(len(rest)))}"
        return f"{why}; {in_jobs} has the turn to go down" if in_jobs else why
    return None


def nodes_of(observed: ClusterSnapshot) -> Mapping[str, tuple[str, ...]]:
    """Return the Nodes that claim each member name."""
    claims: dict[str, tuple[str, ...]] = {}
    for node, name in sorted(observed.nodes.items()):
        if name:
            claims[name] = (*claims.get(name, ()), node)
    return claims


def orphans(observed: ClusterSnapshot) -> tuple[Member, ...]:
    """Return the orphan members, which have a name that no Node claims."""
    named = nodes_of(observed)
    return tuple(member for member in observed.members if member.name and member.name not in named)

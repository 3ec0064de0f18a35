"""Decide whether a member may be added or removed and whether a Node may go down. No I/O is performed.

The decisions rely on Beehive's own current probes, in which a hung member counts as dead. etcd's built-in check takes a
minute to notice a hung peer.
"""

from collections.abc import Mapping

from msgspec import Struct

from modules.etcdmanager.snapshot import ClusterSnapshot, Facts, Member, alarms, label, majority

_TWO = "neither can be removed safely, for the order would hang and come true later; bring it back first"


class Quorum(Struct, frozen=True):
    """The state of the quorum."""

    voters: int
    living: int
    needed: int
    critical: tuple[str, ...]
    """The Nodes whose loss would break the quorum."""
    reason: str
    """A description of the state for users."""
    why_not_add: str
    """Why a member cannot be added now. Empty if one can."""


def quorum(seen: ClusterSnapshot, known: Facts, silent_before: frozenset[int]) -> Quorum:
    """Evaluate the quorum. `silent_before` holds the members that did not respond in the previous cycle."""
    nodes = nodes_of(seen)
    spare = known.has_quorum and known.living_voters - 1 >= known.needed
    losable = [one for one in known.voters if one.id in known.alive or not known.has_quorum]
    critical = () if spare else sorted(node for one in losable for node in nodes.get(one.name, ()))
    return Quorum(
        len(known.voters), known.living_voters, known.needed, tuple(critical), _sentence(known, spare),
        why_not_add(seen, known, silent_before),
    )  # fmt: skip


def _sentence(known: Facts, spare: bool) -> str:
    state = f"{known.living_voters} of {len(known.voters)} voters answer, {known.needed} are needed"
    silent = ", ".join(sorted(label(one) for one in known.voters if one.id not in known.alive))
    with_silent = f" (silent: {silent})" if silent else ""
    if not known.leader:
        return f"{state}{with_silent}; no majority of them names one leader"
    if known.leader not in known.alive:
        return f"{state}{with_silent}; their leader is silent, and they have not elected another"
    return f"{state}{with_silent}" + ("" if spare else ": losing another one would lose the quorum")


def why_not_add(seen: ClusterSnapshot, known: Facts, silent_before: frozenset[int]) -> str:
    """Return why a member cannot be added now, or an empty string if one can.

    This is stricter than etcd 3.6, which accepts a learner while one of five voters is dead.
    """
    if not known.has_quorum:
        return "the cluster has no live majority"
    learners = [label(one) for one in seen.members if one.is_learner]
    if learners:
        return f"{learners[0]} is still a learner; members join one at a time"
    silent = sorted(label(one) for one in known.voters if one.id not in known.alive or one.id in silent_before)
    if silent:
        return f"{', '.join(silent)} did not answer in the last two passes; mend or remove it first"
    if raised := [one.kind for one in alarms(seen)]:
        return f"alarm {raised[0]} is raised"
    return ""


def why_not_remove(member: Member, seen: ClusterSnapshot, known: Facts) -> str:
    """Return why the member cannot be removed now, or an empty string if it can.

    A remaining voter without a Node counts as unhealthy even if it responds, because nothing manages it.
    """
    if not known.has_quorum:
        two = len(known.voters) == 2 and known.living_voters == 1
        return f"of two voters one is dead: {_TWO}" if two else "the cluster has no live majority"
    if member.is_learner:
        return ""
    rest = [one for one in known.voters if one.id != member.id]
    if not rest:
        return "it is the only voter"
    named = nodes_of(seen)
    healthy = sum(one.id in known.alive and one.name in named for one in rest)
    if healthy < majority(len(rest)):
        return f"of the {len(rest)} voters that would stay {healthy} are healthy, {majority(len(rest))} are needed"
    return ""


def nodes_of(seen: ClusterSnapshot) -> Mapping[str, tuple[str, ...]]:
    """Return the Nodes that claim each member name."""
    found: dict[str, tuple[str, ...]] = {}
    for node, name in sorted(seen.nodes.items()):
        if name:
            found[name] = (*found.get(name, ()), node)
    return found


def ghosts(seen: ClusterSnapshot) -> tuple[Member, ...]:
    """Return the orphan members, which have a name that no Node claims."""
    named = nodes_of(seen)
    return tuple(one for one in seen.members if one.name and one.name not in named)

"""Choose at most one membership change per cycle from the current snapshot. No I/O is performed.

When etcd receives concurrent changes, it responds to only one of them. No change is therefore chosen while the outcome
of an earlier removal is unknown.
"""

from typing import TypeAlias

from msgspec import Struct

from modules.etcdmanager.learners import Clock, Patience, why_not_evicted, why_not_promoted
from modules.etcdmanager.quorum import nodes_of, why_not_remove
from modules.etcdmanager.snapshot import ANSWERED, ClusterSnapshot, Facts, Member, label, state_of


class Promote(Struct, frozen=True, tag=True):
    """The action of promoting a learner to a voter."""

    id: int
    name: str


class Evict(Struct, frozen=True, tag=True):
    """The action of removing a learner that makes no progress."""

    id: int
    name: str


class Remove(Struct, frozen=True, tag=True):
    """The action of removing a member, as requested by an annotation on its Node."""

    id: int
    name: str
    node: str


class MoveLeader(Struct, frozen=True, tag=True):
    """The action of transferring leadership, so that the current leader can be removed in a later cycle."""

    id: int
    """The ID of the new leader."""
    name: str


Order: TypeAlias = Promote | Evict | Remove | MoveLeader


class Requested(Struct, frozen=True):
    """The evaluation of the removals that Node annotations request."""

    order: Order | None
    refused: dict[str, str]
    """Why the member is not removed now, by Node name."""
    fulfilled: dict[str, str]
    """The name of the member that has left the member list, by Node name."""


def order(
    seen: ClusterSnapshot,
    known: Facts,
    clocks: dict[int, Clock],
    leaving: frozenset[int],
    now: float,
    patience: Patience,
) -> tuple[Order | None, Requested]:
    """Choose this cycle's change and evaluate removal requests. Promotions come first, as they add a voter."""
    wished = wishes(seen, known)
    if leaving or not known.has_quorum:
        return None, wished
    learners = [one for one in seen.members if one.is_learner]
    unwanted = {seen.nodes[node] for node in seen.wishes & seen.nodes.keys()}
    for one in learners:
        if one.name not in unwanted and not why_not_promoted(one, seen, known, patience):
            return Promote(one.id, label(one)), wished
    for one in learners:
        if not why_not_evicted(one, seen, known, clocks[one.id], now, patience):
            return Evict(one.id, label(one)), wished
    return wished.order, wished


def wishes(seen: ClusterSnapshot, known: Facts) -> Requested:
    """Evaluate every requested removal, and choose an action for at most one of them."""
    refused: dict[str, str] = {}
    fulfilled: dict[str, str] = {}
    first: Order | None = None
    claims = nodes_of(seen)
    for node in sorted(seen.wishes & seen.nodes.keys()):
        name = seen.nodes[node]
        named = [one for one in seen.members if one.name == name]
        if not name:
            refused[node] = "no annotation of the Node says which member it is"
        elif len(claims[name]) > 1 or len(named) > 1:
            refused[node] = f"{name} is not one Node and one member: {', '.join(claims[name])} claim it"
        elif not named:
            # A list that no majority confirmed may be stale, so it does not prove that the member is gone.
            if known.has_quorum and seen.fenced:
                fulfilled[node] = name
        elif why := why_not_remove(named[0], seen, known):
            refused[node] = why
        elif first is None:
            first, why = _removal(named[0], node, seen, known)
            refused |= {node: why} if why else {}
    return Requested(first, refused, fulfilled)


def _removal(member: Member, node: str, seen: ClusterSnapshot, known: Facts) -> tuple[Order | None, str]:
    if member.id != known.leader:
        return Remove(member.id, member.name, node), ""
    able = [one for one in known.voters if one.id != member.id and state_of(one, seen) == ANSWERED]
    if not able:
        return None, "it leads, and no other voter answers that could lead"
    best = max(able, key=lambda one: (seen.probes[one.id].applied, one.id))
    return MoveLeader(best.id, label(best)), ""

"""Evaluate each member's state from a cluster snapshot and the previous cycle's state. No I/O is performed.

If no majority of the voters agrees on a leader, the membership is uncertain. Every condition then becomes `Unknown`
instead of remaining `True`, and no change is made. A member keeps its state after one failed probe. After the second
consecutive failure it is `Unhealthy`, with the probe's error as the message. A busy or starting member is distinguished
from a dead one. Every member reports all alarms of the cluster, so an alarm is attributed to the member that it names.
"""

from collections.abc import Mapping

from msgspec import Struct
from msgspec.structs import replace

from modules.etcdmanager.decide.learners import LearnerClock, LearnerLimits, clocks
from modules.etcdmanager.decide.next_change import Action, RemovalPlan, choose_action
from modules.etcdmanager.decide.quorum import Quorum, nodes_of, quorum
from modules.etcdmanager.decide.voter_checks import Finding, Standing, findings
from modules.etcdmanager.probe.snapshot import (
    ANSWERED,
    BUSY,
    STARTING,
    ClusterSnapshot,
    Facts,
    Member,
    facts,
    own_errors,
    probe_problem,
    state_of,
)


class MemberState(Struct, frozen=True):
    """The status, reason and message of one Node's condition."""

    status: str
    reason: str
    message: str


class Unresponsive(Struct, frozen=True):
    """The history of a member that does not respond."""

    passes: int
    """The number of consecutive cycles without a response."""
    last_seen: float = 0.0
    """The wall-clock time of the last response, or 0.0 if this process has not seen one."""


class Memory(Struct, frozen=True):
    """The state that carries over from one cycle to the next."""

    silent: Mapping[int, Unresponsive] = {}
    """The members that did not respond in the last cycle, by ID."""
    last_seen: Mapping[int, float] = {}
    """The wall-clock time of each member's last response, by ID."""
    clocks: Mapping[int, LearnerClock] = {}
    """The progress of each learner, by ID."""
    states: Mapping[str, MemberState] = {}
    """The last state of each etcd Node, by Node name."""
    leaving: frozenset[int] = frozenset()
    """Members whose removal was requested but is not yet confirmed. They are not probed, because a `Status` call could
    make them panic, and no other change is made.
    """
    term: int = 0
    """The Raft term in which a leader was last seen. A lower term means that the cluster was rebuilt."""
    findings: tuple[Standing, ...] = ()
    ids: Mapping[str, int] = {}
    """The ID that was last listed under each name whose removal is requested."""
    disputed: frozenset[int] = frozenset()
    """The members that disagreed with the member list about their role in the last cycle."""


class Evaluation(Struct, frozen=True):
    """The result of evaluating one snapshot."""

    states: Mapping[str, MemberState]
    """The state of each etcd Node, by Node name."""
    action: Action | None
    """The change that the acting process may apply now, if any."""
    memory: Memory
    quorum: Quorum
    facts: Facts
    removals: RemovalPlan
    rebuilt: bool = False
    """True if the term decreased, which means that a new cluster is running under the old names."""
    findings: Mapping[int, Finding] = {}


VOTER = MemberState("True", "MemberNotLearner", "Node is a voting member of the etcd cluster")
LEARNER = MemberState("False", "MemberIsLearner", "Node has not been promoted to voting member of the etcd cluster")
NOT_A_MEMBER = MemberState("False", "NotAMember", "Node is not a member of the etcd cluster")
MISMATCH = "MembershipMismatch"
UNSTARTED = MemberState("False", "Unhealthy", "etcd member ClientURLs list is empty")
LEADER_MISSING = MemberState("Unknown", "LeaderMissing", "no majority of the etcd voters agrees on a leader")
OBSERVER_STALE = MemberState("Unknown", "ObserverStale", "the etcd cluster has not been probed for three periods")


def evaluate(observed: ClusterSnapshot, memory: Memory, now: float, limits: LearnerLimits) -> Evaluation:
    """Evaluate a snapshot. `now` is wall-clock time."""
    known = facts(observed)
    voter_findings, standing = findings(observed, known, now, memory.findings)
    ids = _last_ids(observed, memory)
    listed = {member.id for member in observed.members}
    departed = frozenset(name for name, member_id in ids.items() if member_id not in listed)
    known = replace(known, doubtful=frozenset(voter_findings), departed=departed)

    # A term never decreases, so a lower one belongs to a new cluster, to which the memory does not apply.
    rebuilt = 0 < known.term < memory.term and bool(known.leader)
    before = Memory() if rebuilt else memory
    learner_clocks = clocks(observed, before.clocks, now)

    # A removal is pending until a confirmed member list shows whether it has taken effect. With an unconfirmed list,
    # the members that it still contains therefore remain `leaving`.
    leaving: frozenset[int] = frozenset()
    if not observed.fenced:
        leaving = before.leaving & listed
    chosen, plan = choose_action(observed, known, learner_clocks, leaving, now, limits)

    after = Memory(
        silent={
            member.id: _silence(member, before) for member in observed.members if state_of(member, observed) != ANSWERED
        },
        last_seen=_last_seen(observed, before, now),
        clocks=learner_clocks,
        leaving=leaving,
        states=_member_states(observed, known, before),
        term=known.term if known.leader else before.term,
        findings=standing,
        ids=ids,
        disputed=frozenset(member.id for member in observed.members if _disputes_role(member, observed)),
    )
    quorum_state = quorum(observed, known, voter_findings, frozenset(before.silent))
    return Evaluation(after.states, chosen, after, quorum_state, known, plan, rebuilt, voter_findings)


def _last_ids(observed: ClusterSnapshot, before: Memory) -> dict[str, int]:
    ids = {**before.ids, **{member.name: member.id for member in observed.members}}
    requested = {name for node, name in observed.nodes.items() if node in observed.removals}
    return {name: ids[name] for name in requested & ids.keys()}


def _silence(member: Member, before: Memory) -> Unresponsive:
    old = before.silent.get(member.id, Unresponsive(0))
    return Unresponsive(old.passes + 1, before.last_seen.get(member.id, 0.0))


def _last_seen(observed: ClusterSnapshot, before: Memory, now: float) -> dict[int, float]:
    """Return when each member last responded, by ID. Members that never have are left out."""
    times = {}
    for member in observed.members:
        if state_of(member, observed) == ANSWERED:
            times[member.id] = now
        elif member.id in before.last_seen:
            times[member.id] = before.last_seen[member.id]
    return times


def _member_states(observed: ClusterSnapshot, known: Facts, before: Memory) -> dict[str, MemberState]:
    claims = nodes_of(observed)
    states = {}
    for node, name in observed.nodes.items():
        members = [member for member in observed.members if name and member.name == name]
        if not known.leader:
            states[node] = LEADER_MISSING
        elif not members:
            states[node] = NOT_A_MEMBER
        elif len(members) > 1:
            states[node] = _mismatch(f"{len(members)} members are named {name}")
        elif len(claims[name]) > 1:
            states[node] = _mismatch(f"{' and '.join(claims[name])} both claim the member {name}")
        else:
            states[node] = _member_state(members[0], observed, before, before.states.get(node))
    return states


def _member_state(member: Member, observed: ClusterSnapshot, before: Memory, last: MemberState | None) -> MemberState:
    """Return the state for the condition of the member's Node. `last` is its state in the previous cycle."""
    if not member.client_urls:
        return UNSTARTED
    state = state_of(member, observed)
    problem = probe_problem(member, observed)
    role = LEARNER if member.is_learner else VOTER
    # A member that is defragmenting, or a learner that is still starting, has no fault and keeps its role.
    if state == BUSY or (state == STARTING and member.is_learner):
        return MemberState(role.status, role.reason, f"{role.message}; {problem}")
    if problem:
        # One failed probe keeps the last known state. The second in a row makes the member Unhealthy.
        is_first_failure = member.id not in before.silent
        if is_first_failure and last and last.status != "Unknown":
            return last
        return MemberState("False", "Unhealthy", problem)
    probe = observed.probes[member.id]
    if _disputes_role(member, observed):
        # The two are read one after the other, so a promotion in between looks like this once.
        if last and last.reason != MISMATCH and member.id not in before.disputed:
            return LEARNER
        listed, reported = ("learner", "voter") if member.is_learner else ("voter", "learner")
        return _mismatch(f"the member list shows a {listed}, but the member reports that it is a {reported}")
    errors = own_errors(member.id, probe.errors)
    return MemberState("False", "Unhealthy", f"etcd member has status errors: {','.join(errors)}") if errors else role


def _disputes_role(member: Member, observed: ClusterSnapshot) -> bool:
    return not probe_problem(member, observed) and observed.probes[member.id].is_learner != member.is_learner


def _mismatch(message: str) -> MemberState:
    return MemberState("Unknown", MISMATCH, message)


def mismatches(evaluation: Evaluation) -> dict[str, str]:
    """Return, by Node name, how its member, the member list and the Nodes contradict each other."""
    return {node: state.message for node, state in evaluation.states.items() if state.reason == MISMATCH}


def recall(memory: Memory, states: Mapping[str, MemberState]) -> Memory:
    """Add the states that an earlier process wrote to the Nodes. States already in `memory` take precedence."""
    return replace(memory, states={**states, **memory.states})

"""Build the cluster report, which is stored in a ConfigMap and shown by `beehive etcd status`."""

from msgspec import Struct, field

from beehive.environment import rfc3339
from modules.etcdmanager.decide.learners import LearnerLimits, lag, why_not_evicted, why_not_promoted
from modules.etcdmanager.decide.members import NOT_A_MEMBER, Evaluation
from modules.etcdmanager.decide.quorum import nodes_of, orphans, why_not_remove
from modules.etcdmanager.decide.voter_checks import Standing, expiry_warnings, link_warnings
from modules.etcdmanager.probe.snapshot import (
    ANSWERED,
    ClusterSnapshot,
    Member,
    alarms,
    label,
    probe_problem,
    quota_of,
    state_of,
)

KEY = "report.json"
"""The report's key in the ConfigMap's data."""


class MemberLine(Struct, frozen=True, rename="camel"):
    """A row of the report: one member, or one Node that has no member."""

    node: str
    member: str
    id: str
    """The member ID in hexadecimal, as etcdctl prints it."""
    role: str
    """`leader`, `voter`, `learner`, or `-`."""
    status: str
    """The condition's status (True, False or Unknown), or `-` for a member without a Node."""
    reason: str
    why: str
    lag: int | None = None
    db_size: int | None = None
    """The database size in bytes."""
    version: str = ""
    last_seen: str | None = None
    """The RFC 3339 time of the last response. It is set only for a member that does not respond."""
    may_be_removed: str = ""
    """`yes`, or the reason why the member cannot be removed."""
    may_go_down: str = ""
    is_doubtful: bool = False
    """Whether it does not count towards the quorum for the reason in `why`, whatever its condition says."""
    quota: int | None = None
    """The database size in bytes at which etcd takes no more writes."""
    is_leaving: bool = False
    """Whether its removal has been requested."""

    def is_unjoined_node(self) -> bool:
        """Return whether this line is about an etcd Node for which the cluster has no member."""
        return self.reason == NOT_A_MEMBER.reason


class Report(Struct, frozen=True, rename="camel"):
    """The state of the cluster in one cycle."""

    as_of: str
    """When the probe began, in RFC 3339 format."""
    observer: str
    healthy: bool
    """True if all members are healthy, there is a quorum, and there are no findings, alarms or orphan members."""
    voters: int
    learners: int
    responding: int = field(name="living")
    needed: int
    leader: str
    term: int
    members: tuple[MemberLine, ...]
    may_go_down: str
    """A sentence that says whether a node may go down now."""
    may_add: str
    """`yes`, or the reason why a member cannot be added."""
    alarms: tuple[str, ...] = ()
    problems: tuple[str, ...] = field(name="troubles", default=())
    """Other problems: failing endpoints, corrupt records or rejected changes."""
    heartbeat: float = 300.0
    """Seconds after which an unchanged report is written again."""
    period: float = 15.0
    """Seconds between cycles."""
    nodes: tuple[str, ...] | None = None
    """The etcd Nodes. None in a report of version 0.1.0, which was written only on a change or as a heartbeat."""
    critical_nodes: tuple[str, ...] = ()
    node_selector: dict[str, str] = {}
    observing: str = ""
    """Why Beehive writes no conditions and changes no membership. Empty if it does."""
    unknown: str = ""
    """Why it is not known whether a node may go down. All Nodes are then listed as critical, for older readers."""
    warnings: tuple[str, ...] = ()
    """The certificates that expire within 30 days."""
    unobserved: tuple[str, ...] = ()
    """The checks that this deployment cannot make."""
    findings: tuple[Standing, ...] = ()
    """The findings that the next observer must keep until it has made their checks."""
    first_seen: dict[str, str] = {}
    """When each of the concerns in `concerns.py` was first reported."""


class ReportContext(Struct, frozen=True):
    """The report's inputs that come from the module instead of the evaluation."""

    now: float
    observer: str
    problems: tuple[str, ...] = ()
    period: float = 15.0
    limits: LearnerLimits = LearnerLimits()
    node_selector: dict[str, str] = {}
    observing: str = ""
    unselected: dict[str, str] = {}
    """The member names of the Nodes that have the annotation but have lost the labels, by Node name."""
    removed: frozenset[str] = frozenset()
    """The Nodes whose member was removed on request, so that none is expected."""


def blind_report(
    why: str, nodes: tuple[str, ...], context: ReportContext, findings: tuple[Standing, ...] = ()
) -> Report:
    """Build the report for a cycle in which etcd did not list its members. It replaces what an older report claims."""
    return Report(
        rfc3339(context.now),
        context.observer,
        healthy=False,
        voters=0,
        learners=0,
        responding=0,
        needed=0,
        leader="",
        term=0,
        members=(),
        may_go_down=f"Unknown: {why}.",
        may_add=why,
        heartbeat=context.period,
        period=context.period,
        nodes=nodes,
        critical_nodes=nodes,
        node_selector=context.node_selector,
        unknown=why,
        findings=findings,
    )


def report(observed: ClusterSnapshot, evaluation: Evaluation, context: ReportContext) -> Report:
    """Build the report for a cycle whose probe succeeded."""
    lines = [_line(member, observed, evaluation, context) for member in observed.members]
    known = {member.name for member in observed.members}
    lines += [
        MemberLine(
            node,
            name if name and node not in context.removed else "-",
            "",
            "-",
            *_member_state(evaluation, node),
            is_leaving=node in observed.removals,
        )
        for node, name in observed.nodes.items()
        if not name or name not in known
    ]
    raised = tuple(_describe_alarm(alarm.kind, alarm.member_id, observed) for alarm in alarms(observed))
    lines.sort(key=lambda line: (line.node == "-", line.node, line.id))
    problems = (*context.problems, *(f"{url}: {why}" for url, why in sorted(observed.endpoint_problems.items())))
    if context.node_selector and not observed.nodes:
        labels = ", ".join(f"{key}={value}" for key, value in context.node_selector.items())
        problems = (*problems, f"no Node has the labels {labels}; set etcdmanager.distribution or nodeSelector")
    leader = next((label(member) for member in observed.members if member.id == evaluation.facts.leader), "")
    unselected = tuple(node for node, name in context.unselected.items() if name in known)
    # A Node that has lost its labels still runs its member, so it is protected whenever any member is.
    critical_unselected = () if evaluation.quorum.spare else unselected
    return Report(
        as_of=rfc3339(context.now),
        observer=context.observer,
        healthy=is_healthy(observed, evaluation),
        voters=evaluation.quorum.voters,
        learners=len(observed.members) - evaluation.quorum.voters,
        responding=evaluation.quorum.responding,
        needed=evaluation.quorum.needed,
        leader=leader,
        term=evaluation.facts.term,
        members=tuple(lines),
        may_go_down=may_go_down(evaluation),
        may_add=evaluation.quorum.why_not_add or "yes",
        alarms=raised,
        problems=problems,
        heartbeat=context.period,
        period=context.period,
        nodes=tuple(sorted((*observed.nodes, *unselected))),
        critical_nodes=evaluation.quorum.critical + critical_unselected,
        node_selector=context.node_selector,
        observing=context.observing,
        unknown=evaluation.quorum.unknown,
        warnings=expiry_warnings(observed, context.now),
        unobserved=link_warnings(observed),
        findings=evaluation.memory.findings,
    )


def may_go_down(evaluation: Evaluation) -> str:
    """Return a sentence that says whether a node may go down now.

    There are two kinds of "Yes". Either no member is critical, or some are, but none of the voters that respond and
    have no finding.
    """
    quorum = evaluation.quorum
    known = evaluation.facts
    if quorum.spare:
        return f"Yes, one of them: {quorum.reason}."
    reliable = {voter.id for voter in known.voters if voter.id in known.alive and voter.id not in known.doubtful}
    if reliable and reliable.isdisjoint(quorum.critical_members):
        return f"Yes, one that is certainly healthy: {quorum.reason}."
    answer = "Unknown" if quorum.unknown else "No"
    return f"{answer}: {quorum.reason}."


def is_healthy(observed: ClusterSnapshot, evaluation: Evaluation) -> bool:
    """Return whether nothing needs attention. A learner does not, even if it has not started yet."""
    if not evaluation.facts.has_quorum or evaluation.quorum.unknown:
        return False
    if alarms(observed) or evaluation.findings or orphans(observed):
        return False
    if not all(state.status == "True" or state.reason == "MemberIsLearner" for state in evaluation.states.values()):
        return False
    unresponsive = [member for member in observed.members if state_of(member, observed) != ANSWERED]
    return all(member.is_learner and not member.client_urls for member in unresponsive)


def _member_state(evaluation: Evaluation, node: str) -> tuple[str, str, str]:
    state = evaluation.states[node]
    return state.status, state.reason, evaluation.removals.refused.get(node, state.message)


def _line(member: Member, observed: ClusterSnapshot, evaluation: Evaluation, context: ReportContext) -> MemberLine:
    """Return the report's row of a member. `-` stands for the Node and the status of one that no Node claims."""
    claiming_nodes = nodes_of(observed).get(member.name)
    node = claiming_nodes[0] if claiming_nodes else "-"
    state = evaluation.states[node] if claiming_nodes else None
    role = "learner" if member.is_learner else "voter"
    response = observed.probes[member.id] if state_of(member, observed) == ANSWERED else None
    silent = evaluation.memory.silent.get(member.id)
    return MemberLine(
        node=node,
        member=label(member),
        id=f"{member.id:x}",
        role="leader" if member.id == evaluation.facts.leader else role,
        status=state.status if state else "-",
        reason=state.reason if state else "",
        why=_describe_problem(member, node, observed, evaluation, context),
        lag=lag(member, observed, evaluation.facts),
        db_size=response.db_size if response else None,
        version=response.version if response else "",
        last_seen=rfc3339(silent.last_seen) if silent and silent.last_seen else None,
        may_be_removed=why_not_remove(member, observed, evaluation.facts) or "yes",
        may_go_down="no" if member.id in evaluation.quorum.critical_members else "yes",
        is_doubtful=member.id in evaluation.findings,
        quota=quota_of(member, observed),
        is_leaving=node in observed.removals or member.id in observed.removal_ids,
    )


def _describe_problem(
    member: Member, node: str, observed: ClusterSnapshot, evaluation: Evaluation, context: ReportContext
) -> str:
    """Return the text that explains the member's row, or an empty string for a healthy voter.

    The first of these that applies is shown: a refused removal, a finding, a failed probe, what a learner is waiting
    for, the lack of a Node, and the message of the Node's condition.
    """
    if refused := evaluation.removals.refused.get(node) or evaluation.removals.refused_ids.get(member.id):
        return f"not removed: {refused}"
    if finding := evaluation.findings.get(member.id):
        return f"{finding.text} ({finding.figures})" if finding.figures else finding.text
    silent = evaluation.memory.silent.get(member.id)
    if silent and member.client_urls:
        passes = f" ({silent.passes} probes)" if silent.passes > 1 else ""
        return f"{probe_problem(member, observed)}{passes}"
    if member.is_learner and not context.limits.managed:
        return f"its promotion is not up to Beehive; if nothing else does it, run: etcdctl member promote {member.id:x}"
    if member.is_learner:
        promotion_text = why_not_promoted(member, observed, evaluation.facts, context.limits) or "about to be promoted"
        clock = evaluation.memory.clocks[member.id]
        why_it_stays = why_not_evicted(member, observed, evaluation.facts, clock, context.now, context.limits)
        # The stall time is mentioned only if the learner has made no progress in this cycle.
        return f"{promotion_text}; {why_it_stays or 'removed next'}" if clock.since < context.now else promotion_text
    if node == "-":
        return "orphan: no Node claims this member"
    state = evaluation.states[node]
    return "" if state.status == "True" and state.reason == "MemberNotLearner" else state.message


def _describe_alarm(kind: str, member_id: int, observed: ClusterSnapshot) -> str:
    if not member_id:
        return f"{kind}: etcd does not name the member"
    owner = next((label(member) for member in observed.members if member.id == member_id), None)
    return f"{kind} of {owner}" if owner else f"{kind} of {member_id:x}, a removed member; it remains until disarmed"
